//! The files of a node, which remember what isn't synced, and so what a crash may leave.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use fastrand::Rng;

use crate::contents::{Contents, Loss};
use crate::hash::{mix, mix_bytes};
use crate::pages::Pages;
use crate::random::AnyIndex;

pub(crate) type Inode = u64;
type Names = BTreeMap<Path, Inode>;

/// The place of a file. A name may contain `/`, so the two parts aren't joined.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Path {
    /// Empty for the data directory. Any other ends with `/`.
    pub(crate) directory: Arc<str>,
    pub(crate) name: Arc<str>,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.directory, self.name)
    }
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

/// An atomic change of one or two names in one directory. `None` removes one.
type Links = Vec<(Path, Option<Inode>)>;

fn directory_of(links: &Links) -> &str {
    &links[0].0.directory
}

fn link(names: &mut Names, links: &Links) {
    for (name, inode) in links {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

/// A node's directories. Clones share the contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    names: Arc<Names>,
    synced_names: Arc<Names>,
    unsynced_links: Vec<Arc<Links>>,
    /// Sorted by inode.
    contents: Vec<(Inode, Arc<Contents>)>,
    last_inode: Inode,
    /// The number of syncs. While it stays the same, so does the durable data.
    pub(crate) syncs: u64,
    /// That number when a background thread last changed the `Storage` without a sync.
    pub(crate) syncs_at_commit: Option<u64>,
}

impl Files {
    pub(crate) fn names(&self) -> &Names {
        &self.names
    }

    pub(crate) fn contents(&self, inode: Inode) -> &Contents {
        &self.contents[self.place(inode)].1
    }

    fn place(&self, inode: Inode) -> usize {
        self.contents.partition_point(|(it, _)| *it < inode)
    }

    /// Hashes everything that a process can find out about the files.
    pub(crate) fn digest(&self) -> u64 {
        let add = |hash, (path, inode): (&Path, &Inode)| {
            let hash = mix_bytes(mix(hash, self.contents(*inode).digest()), path.directory.as_bytes());
            mix_bytes(mix(hash, path.directory.len() as u64), path.name.as_bytes())
        };
        self.names.iter().fold(0, add)
    }

    pub(crate) fn has_unsynced_commit(&self) -> bool {
        self.syncs_at_commit == Some(self.syncs)
    }

    pub(crate) fn data(&self, inode: Inode) -> &Pages {
        &self.contents(inode).cache
    }

    pub(crate) fn file(&mut self, inode: Inode) -> &mut Contents {
        let at = self.place(inode);
        Arc::make_mut(&mut self.contents[at].1)
    }

    /// Returns whether any file with a name passes the test.
    pub(crate) fn any(&self, test: impl Fn(&Contents) -> bool) -> bool {
        self.names.values().any(|inode| test(self.contents(*inode)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.any(|file| file.cache.len() > 0)
    }

    /// Creates a file. The name of a store is durable at once, because a database sees to that.
    pub(crate) fn create(&mut self, name: &Path, is_store: bool) -> Inode {
        self.last_inode += 1;
        self.contents.push((self.last_inode, Arc::default()));
        self.file(self.last_inode).is_store = is_store;
        let links = vec![(name.clone(), Some(self.last_inode))];
        if is_store && self.unsynced_links.iter().all(|links| links.iter().all(|(it, _)| it != name)) {
            link(Arc::make_mut(&mut self.names), &links);
            link(Arc::make_mut(&mut self.synced_names), &links);
        } else {
            self.change_names(links);
        }
        self.last_inode
    }

    pub(crate) fn remove(&mut self, name: &Path) {
        self.change_names(vec![(name.clone(), None)]);
    }

    pub(crate) fn rename(&mut self, inode: Inode, from: &Path, to: &Path) {
        if from == to {
            return;
        }
        if let Some(old) = self.names.get(to).map(|old| self.contents(*old).clone()) {
            self.file(inode).succeed(&old);
        }
        self.file(inode).is_renamed = true;
        self.change_names(vec![(from.clone(), None), (to.clone(), Some(inode))]);
    }

    fn change_names(&mut self, links: Links) {
        link(Arc::make_mut(&mut self.names), &links);
        self.unsynced_links.push(Arc::new(links));
    }

    /// Syncs the names in one directory.
    pub(crate) fn sync_directory(&mut self, directory: &str, is_open: impl Fn(Inode) -> bool) {
        self.syncs += 1;
        for links in self.unsynced_links.extract_if(.., |links| directory_of(links) == directory) {
            link(Arc::make_mut(&mut self.synced_names), &links);
        }
        self.free(is_open);
    }

    /// Frees the files that aren't open, and that have no name now or after any crash.
    fn free(&mut self, is_open: impl Fn(Inode) -> bool) {
        let linked = self.unsynced_links.iter().flat_map(|links| links.iter().filter_map(|(_, it)| *it));
        let named = Vec::from_iter(self.synced_names.values().copied().chain(linked));
        self.contents.retain(|(inode, _)| is_open(*inode) || named.contains(inode));
    }

    pub(crate) fn has_unsynced_names(&self) -> bool {
        !self.unsynced_links.is_empty()
    }

    /// Names everything that isn't durable.
    pub(crate) fn unsynced(&self) -> Vec<String> {
        let files = self.names.iter().filter(|(_, inode)| !self.contents(**inode).is_durable());
        let directories = BTreeSet::from_iter(self.unsynced_links.iter().map(|links| directory_of(links)));
        let directories = directories.into_iter().map(|it| match it {
            "" => "the directory".to_owned(),
            _ => format!("the directory {it:?}"),
        });
        files.map(|(name, _)| format!("{name:?}")).chain(directories).collect()
    }

    /// Returns whether a file was renamed, although it was never synced.
    pub(crate) fn has_renamed_unsynced_file(&self) -> bool {
        self.any(|file| file.is_renamed && file.synced.len() == 0 && !file.is_durable())
    }

    /// Returns what a crash leaves.
    pub(crate) fn after(&self, loss: Loss) -> Files {
        let mut rng = Rng::with_seed(match loss {
            Loss::Nothing | Loss::All => 0,
            Loss::Some(seed) | Loss::Torn(seed) | Loss::Reordered(seed) => seed,
        });
        let mut left = self.clone();
        if !matches!(loss, Loss::Nothing) {
            left.names = self.names_after(loss, &mut rng);
            (left.synced_names, left.unsynced_links) = (Arc::clone(&left.names), Vec::new());
            left.syncs += 1;
            left.free(|_| false);
        }
        for (_, file) in left.contents.iter_mut().filter(|(_, file)| !file.is_durable()) {
            Arc::make_mut(file).crash(loss, &mut rng.fork());
        }
        left
    }

    fn names_after(&self, loss: Loss, rng: &mut Rng) -> Arc<Names> {
        let kept = if matches!(loss, Loss::All) { 0 } else { rng.index(0..=self.unsynced_links.len()) };
        let (mut names, mut lost) = (Arc::clone(&self.synced_names), BTreeSet::new());
        for (at, links) in self.unsynced_links.iter().enumerate() {
            let survives = at < kept || (matches!(loss, Loss::Reordered(_)) && rng.bool());
            if survives && links.iter().all(|(name, _)| !lost.contains(name)) {
                link(Arc::make_mut(&mut names), links);
            } else {
                lost.extend(links.iter().map(|(name, _)| name));
            }
        }
        names
    }

    /// Returns the synced files with a flipped bit, and its place. If `is_settled`, the damage can't be
    /// mistaken for a torn write.
    pub(crate) fn damaged(&self, is_settled: bool, rng: &mut Rng) -> Option<(Files, String)> {
        let end = |file: &Contents| if is_settled { file.settled() } else { file.synced.len() };
        let is_fit = |file: &Contents| !file.is_store && end(file) > 0;
        let names: Vec<_> = self.synced_names.iter().filter(|(_, it)| is_fit(self.contents(**it))).collect();
        let (name, inode) = *names.get(rng.index(0..names.len().max(1)))?;
        let offset = rng.index(0..end(self.contents(*inode)));
        let mut files = self.after(Loss::All);
        let byte = files.data(*inode).read(offset..offset + 1)[0];
        files.file(*inode).write(offset, &[byte ^ 1]);
        let place = format!("byte {offset} of {} in {name:?}", files.data(*inode).len());
        Some((files, place))
    }
}
