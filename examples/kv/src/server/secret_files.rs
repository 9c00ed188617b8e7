//! Notices that the files with certificates and tokens have changed.

use std::fs;
use std::path::{Path, PathBuf};

use crate::options::ServeOptions;

/// The content of each file. It is `None` for one that can't be read, and for a pipe, which can be read only
/// once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents(Vec<(PathBuf, Option<Vec<u8>>)>);

/// Returns the files with certificates, keys and tokens.
pub(super) fn paths(options: &ServeOptions) -> impl Iterator<Item = &Path> {
    let files = [&options.raft_ca, &options.raft_cert, &options.raft_key, &options.tokens];
    let files = files.into_iter().chain([&options.etcd_cert, &options.etcd_key, &options.etcd_client_ca]);
    files.flatten().map(PathBuf::as_path)
}

impl Contents {
    /// Reads the files that these options name.
    pub(super) fn read(options: &ServeOptions) -> Contents {
        let read = |path: &Path| path.is_file().then(|| fs::read(path).ok())?;
        Contents(paths(options).map(|path| (path.to_owned(), read(path))).collect())
    }
}

/// A change of the files that has come to rest.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// The names of the changed files, for the log.
    pub(super) files: String,
    /// A file that has lost its last line break. The start of a token would pass for a token.
    pub(super) truncated: Option<PathBuf>,
}

/// Reports each change once, and only after two readings in a row have found the same contents.
#[derive(Default)]
pub(super) struct Changes {
    last: Contents,
    is_reported: bool,
}

impl Changes {
    /// Takes the next reading, and compares it with the contents that the server has `loaded`.
    pub(super) fn on_read(&mut self, now: Contents, loaded: &Contents) -> Option<Change> {
        if now != self.last {
            *self = Changes { last: now, is_reported: false };
            return None;
        }
        if now == *loaded || self.is_reported {
            return None;
        }
        self.is_reported = true;
        let is_whole = |content: &Option<Vec<u8>>| content.as_ref().is_some_and(|it| it.ends_with(b"\n"));
        let (mut files, mut truncated) = (Vec::new(), None);
        for ((path, new), (_, old)) in now.0.iter().zip(&loaded.0).filter(|(new, old)| new != old) {
            files.push(path.display().to_string());
            if is_whole(old) && new.is_some() && !is_whole(new) {
                truncated = Some(path.clone());
            }
        }
        Some(Change { files: files.join(", "), truncated })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(tokens: &str) -> Contents {
        Contents(vec![("ca".into(), None), ("tokens".into(), Some(tokens.into()))])
    }

    #[test]
    fn a_change_is_reported_once_it_has_come_to_rest() {
        let (mut changes, loaded) = (Changes::default(), contents("old\n"));
        let readings = ["old\n", "old\n", "n", "ne", "ne", "ne", "new\n", "new\n", "new\n"];
        let reports = readings.map(|text| changes.on_read(contents(text), &loaded));
        let change = |truncated: Option<&str>| {
            Some(Change { files: "tokens".into(), truncated: truncated.map(PathBuf::from) })
        };
        assert_eq!(reports, [None, None, None, None, change(Some("tokens")), None, None, change(None), None]);
    }
}
