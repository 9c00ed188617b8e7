//! Notices that the files with certificates and tokens have changed, and decides when to load them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::options::ServeOptions;

/// The number of further readings that must find a changed file the same.
const STABLE_READINGS: u64 = 1;
/// The same number for a file without a final line break. It may be half-written, and the start of a token
/// would pass for a token.
const UNTERMINATED_READINGS: u64 = 5;
/// The number of readings after which a change that isn't loaded is due again.
const RETRY_READINGS: u64 = 3;

/// Files that only work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Tokens,
    /// The node's certificate, its key and the nodes' CA.
    Node,
    /// The certificate and the key of etcd's port, and the CAs that decide on its clients.
    Etcd,
}

impl Part {
    pub(super) const ALL: [Part; 3] = [Part::Tokens, Part::Node, Part::Etcd];

    /// Returns the files of this part. Those of the node can also belong to etcd's port.
    pub(super) fn paths(self, options: &ServeOptions) -> Vec<&Path> {
        let (ca, client_ca) = (options.raft_ca.as_deref(), options.etcd_client_ca.as_deref());
        let paths = match (self, options.etcd_certificate()) {
            (Part::Tokens, _) => vec![options.tokens.as_deref()],
            (Part::Node, _) => vec![ca, options.raft_cert.as_deref(), options.raft_key.as_deref()],
            (Part::Etcd, Some((cert, key))) => vec![ca, client_ca, Some(cert), Some(key)],
            (Part::Etcd, None) => Vec::new(),
        };
        paths.into_iter().flatten().collect()
    }
}

/// Returns the files with certificates, keys and tokens.
pub(super) fn paths(options: &ServeOptions) -> impl Iterator<Item = &Path> {
    let files = [&options.raft_ca, &options.raft_cert, &options.raft_key, &options.tokens];
    let files = files.into_iter().chain([&options.etcd_cert, &options.etcd_key, &options.etcd_client_ca]);
    files.flatten().map(PathBuf::as_path)
}

/// The content of each file. It is `None` for one that can't be read, and for a pipe, which can be read only
/// once.
#[derive(Clone, Default)]
pub(super) struct Contents(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl Contents {
    pub(super) fn read<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Contents {
        let read = |path: &Path| path.is_file().then(|| fs::read(path).ok())?;
        Contents(paths.into_iter().map(|path| (path.to_owned(), read(path))).collect())
    }

    /// Returns whether all of the other files are here, with the same content.
    pub(super) fn includes(&self, other: &Contents) -> bool {
        other.0.iter().all(|(path, content)| self.0.get(path) == Some(content))
    }

    /// Takes newer contents, and forgets the files that the options no longer name.
    pub(super) fn update(&mut self, newer: Contents, options: &ServeOptions) {
        self.0.extend(newer.0);
        self.0.retain(|known, _| paths(options).any(|path| path == known));
    }
}

/// Changed files that are due to be loaded, all or none.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) parts: Vec<Part>,
    /// The names of the changed files, for the log.
    pub(super) files: String,
    /// Whether the same contents were due before.
    pub(super) is_repeated: bool,
}

/// Reports a change once its files have stopped changing, and again until it is loaded.
#[derive(Default)]
pub(super) struct Changes {
    last: Contents,
    /// For each file, the number of readings since the one that found it changed.
    ages: BTreeMap<PathBuf, u64>,
}

impl Changes {
    /// Takes the next reading.
    pub(super) fn on_read(&mut self, now: Contents) {
        let age = |(path, content): (&PathBuf, _)| {
            let before = self.ages.get(path).filter(|_| self.last.0.get(path) == Some(content));
            (path.clone(), before.map_or(0, |age| age + 1))
        };
        self.ages = now.0.iter().map(age).collect();
        self.last = now;
    }

    /// Returns whether the last reading of a file differs from the content that the server has `loaded`.
    pub(super) fn differs(&self, path: &Path, loaded: &Contents) -> bool {
        self.last.0.get(path) != loaded.0.get(path)
    }

    /// Returns the changes that are due after the last reading. `parts` has the files of each part.
    ///
    /// Parts that share a changed file form one change. Otherwise the node could begin to trust a CA that
    /// etcd's port refuses because it has also signed the clients' certificates.
    pub(super) fn due(&self, parts: &[(Part, Vec<&Path>)], loaded: &Contents) -> Vec<Change> {
        let mut groups: Vec<(Vec<Part>, Vec<&Path>)> = Vec::new();
        for (part, paths) in parts {
            let shares =
                |others: &[&Path]| paths.iter().any(|it| others.contains(it) && self.differs(it, loaded));
            match groups.iter_mut().find(|(_, others)| shares(others)) {
                Some((parts, others)) => {
                    parts.push(*part);
                    others.extend(paths);
                }
                None => groups.push((vec![*part], paths.clone())),
            }
        }
        groups.into_iter().filter_map(|(parts, paths)| self.change(parts, paths, loaded)).collect()
    }

    fn change(&self, parts: Vec<Part>, mut paths: Vec<&Path>, loaded: &Contents) -> Option<Change> {
        paths.sort();
        paths.dedup();
        let (mut files, mut stable_for) = (Vec::new(), u64::MAX);
        for path in paths {
            let mut needed = STABLE_READINGS;
            if self.differs(path, loaded) {
                files.push(path.display().to_string());
                if self.last.0.get(path)?.as_ref().is_some_and(|content| !content.ends_with(b"\n")) {
                    needed = UNTERMINATED_READINGS;
                }
            }
            stable_for = stable_for.min(self.ages.get(path)?.checked_sub(needed)?);
        }
        let is_due = !files.is_empty() && stable_for.is_multiple_of(RETRY_READINGS);
        is_due.then(|| Change { parts, files: files.join(", "), is_repeated: stable_for > 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the contents in which only these files are new.
    fn contents(new: &[(&str, &str)]) -> Contents {
        let old = ["tokens", "ca", "cert", "etcd-cert"].map(|name| (name, "old\n"));
        Contents(
            old.iter().chain(new).map(|(name, text)| (name.into(), Some(text.as_bytes().into()))).collect(),
        )
    }

    fn read(changes: &mut Changes, new: &[(&str, &str)]) -> Vec<Change> {
        let files: [&[&'static str]; 3] = [&["tokens"], &["ca", "cert"], &["ca", "etcd-cert"]];
        let files = files.map(|names| names.iter().copied().map(Path::new).collect());
        changes.on_read(contents(new));
        changes.due(&Vec::from_iter(Part::ALL.into_iter().zip(files)), &contents(&[]))
    }

    /// Returns the readings after which the tokens are due, and whether they were due before.
    fn due_at(readings: &[&str]) -> Vec<(usize, bool)> {
        let mut changes = Changes::default();
        let due = |(at, text)| Some((at, read(&mut changes, &[("tokens", text)]).first()?.is_repeated));
        readings.iter().copied().enumerate().filter_map(due).collect()
    }

    #[test]
    fn a_change_is_due_once_it_has_come_to_rest_and_again_until_it_is_loaded() {
        assert_eq!(due_at(&["old\n", "old\n", "n", "ne", "ne", "ne", "new\n", "new\n"]), [(7, false)]);
        assert_eq!(due_at(&["new\n"; 8]), [(1, false), (4, true), (7, true)]);
        assert_eq!(due_at(&["new"; 9]), [(5, false), (8, true)]);
    }

    #[test]
    fn only_parts_that_share_a_changed_file_wait_for_each_other() {
        let parts = |new: &[(&str, &str)]| {
            let mut changes = Changes::default();
            read(&mut changes, new);
            Vec::from_iter(read(&mut changes, new).into_iter().map(|change| change.parts))
        };
        let all = [("tokens", "new\n"), ("cert", "new\n"), ("etcd-cert", "new\n")];
        assert_eq!(parts(&all), Part::ALL.map(|part| vec![part]));
        assert_eq!(parts(&[("ca", "new\n")]), [[Part::Node, Part::Etcd]]);
        assert_eq!(parts(&[("tokens", "new\n"), ("ca", "new\n"), ("etcd-cert", "ne")]), [[Part::Tokens]]);
    }
}
