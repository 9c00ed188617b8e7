//! A directory that remembers what isn't synced, and so what a crash may leave.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;

use crate::simulation::random::AnyIndex;

/// The number of aligned bytes that are overwritten atomically.
const SECTOR: usize = 512;

pub(super) type Inode = u64;
type Names = BTreeMap<String, Inode>;

/// A synced value, and the values that it has had since.
#[derive(Clone, Debug, Default)]
struct Versions<T> {
    synced: T,
    later: Vec<T>,
}

impl<T: Clone> Versions<T> {
    fn of(synced: T) -> Versions<T> {
        Versions { synced, later: Vec::new() }
    }

    fn after(&self, changes: usize) -> &T {
        self.later[..changes].last().unwrap_or(&self.synced)
    }

    fn newest(&self) -> &T {
        self.after(self.later.len())
    }

    fn sync(&mut self) {
        *self = Versions::of(self.newest().clone());
    }
}

#[derive(Clone, Debug, Default)]
struct Contents {
    first_name: String,
    data: Versions<Bytes>,
    /// The length before the last synced append. Damage up to there can't be mistaken for a torn write.
    settled: usize,
    /// Whether an append was torn, and the file hasn't been truncated since.
    is_torn: bool,
    /// The number of earlier files of its name that were replaced by renaming.
    predecessors: usize,
    /// Whether this file or a predecessor has grown after a sync.
    is_log: bool,
}

impl Contents {
    /// Returns whether the loop evidently only replaces this file, so that no part of it can be torn.
    fn is_only_replaced(&self) -> bool {
        !self.is_log && self.predecessors >= 4
    }
}

/// The part of the unsynced changes that a crash loses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    Nothing,
    All,
    /// Each file, and the directory, keeps its changes up to a random one.
    Some(u64),
    /// Like `Some` with the same seed, and each file keeps a part of its next change.
    Torn(u64),
}

/// A node's directory. Clones share the contents.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    names: Arc<Versions<Names>>,
    contents: BTreeMap<Inode, Arc<Contents>>,
    last_inode: Inode,
    /// The number of syncs. While it stays the same, so does the durable data.
    pub(super) syncs: u64,
}

impl Files {
    pub(super) fn names(&self) -> &Names {
        self.names.newest()
    }

    pub(super) fn data(&self, inode: Inode) -> &Bytes {
        self.contents[&inode].data.newest()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names().values().all(|inode| self.data(*inode).is_empty())
    }

    pub(super) fn create(&mut self, name: &str) -> Inode {
        self.last_inode += 1;
        let inode = self.last_inode;
        self.contents
            .insert(inode, Arc::new(Contents { first_name: name.to_owned(), ..Contents::default() }));
        self.change_names(|names| names.insert(name.to_owned(), inode));
        inode
    }

    pub(super) fn change_names<T>(&mut self, change: impl FnOnce(&mut Names) -> T) {
        let mut names = self.names().clone();
        change(&mut names);
        Arc::make_mut(&mut self.names).later.push(names);
    }

    pub(super) fn rename(&mut self, inode: Inode, from: &str, to: &str) {
        if let Some(old) = self.names().get(to).filter(|old| **old != inode) {
            let Contents { predecessors, is_log, .. } = *self.contents[old];
            let new = self.file(inode);
            new.predecessors = predecessors + 1;
            new.is_log |= is_log;
        }
        self.change_names(|names| (names.remove(from), names.insert(to.to_owned(), inode)));
    }

    pub(super) fn change(&mut self, inode: Inode, change: impl FnOnce(&mut Vec<u8>)) {
        let file = self.file(inode);
        let mut data = file.data.newest().to_vec();
        change(&mut data);
        file.is_torn = file.is_torn && data.starts_with(file.data.newest());
        file.data.later.push(data.into());
    }

    pub(super) fn sync(&mut self, inode: Inode) {
        self.syncs += 1;
        let Contents { data, settled, is_log, .. } = self.file(inode);
        if *data.newest() != data.synced {
            let has_grown = data.later.iter().all(|later| later.starts_with(&data.synced));
            *settled = if has_grown { data.synced.len() } else { 0 };
            *is_log |= *settled > 0;
        }
        data.sync();
    }

    /// Drops the changes of a file, as Linux may when a sync fails.
    pub(super) fn fail_sync(&mut self, inode: Inode) {
        self.file(inode).data.later.clear();
    }

    /// Syncs the names, and frees the files that have none and aren't open.
    pub(super) fn sync_directory(&mut self, is_open: impl Fn(Inode) -> bool) {
        self.syncs += 1;
        Arc::make_mut(&mut self.names).sync();
        self.contents.retain(|inode, _| is_open(*inode) || self.names.synced.values().any(|it| it == inode));
    }

    fn file(&mut self, inode: Inode) -> &mut Contents {
        Arc::make_mut(self.contents.entry(inode).or_default())
    }

    /// Names everything that isn't synced.
    pub(super) fn unsynced(&self) -> Vec<String> {
        let files = self.names().iter().filter(|(_, inode)| !self.contents[inode].data.later.is_empty());
        let directory = (!self.names.later.is_empty()).then(|| "the directory".to_owned());
        files.map(|(name, _)| format!("{name:?}")).chain(directory).collect()
    }

    /// Returns whether a file holds the remains of a torn append.
    pub(super) fn has_torn_append(&self) -> bool {
        self.names().values().any(|inode| self.contents[inode].is_torn)
    }

    /// Returns whether a file has another name than at first, although it was never synced.
    pub(super) fn has_renamed_unsynced_file(&self) -> bool {
        self.names().iter().any(|(name, inode)| {
            let Contents { first_name, data, .. } = &*self.contents[inode];
            first_name != name && data.synced.is_empty() && !data.later.is_empty()
        })
    }

    /// Returns what a crash leaves.
    pub(super) fn after(&self, loss: Loss) -> Files {
        let mut rng = match loss {
            Loss::Nothing => return self.clone(),
            Loss::All => None,
            Loss::Some(seed) | Loss::Torn(seed) => Some(Rng::with_seed(seed)),
        };
        let mut up_to = |most: usize| rng.as_mut().map_or(0, |rng| rng.index(0..=most));
        let names = self.names.after(up_to(self.names.later.len())).clone();
        let mut contents = BTreeMap::new();
        for inode in names.values() {
            let mut file = Arc::clone(&self.contents[inode]);
            if !file.data.later.is_empty() {
                let Contents { data, settled, is_torn, .. } = Arc::make_mut(&mut file);
                let (kept, random) = (up_to(data.later.len()), up_to(1 << 30));
                let old = data.after(kept);
                let left = match data.later.get(kept).filter(|_| matches!(loss, Loss::Torn(_))) {
                    Some(new) if new.len() > old.len() + 1 && new.starts_with(old) => {
                        let length = old.len() + 1 + random % (new.len() - old.len() - 1);
                        *is_torn = true;
                        new.slice(..length)
                    }
                    Some(new) => {
                        let end = random % (old.len().min(new.len()) + 1) / SECTOR * SECTOR;
                        [&new[..end], &old[end..]].concat().into()
                    }
                    None => old.clone(),
                };
                (*data, *settled) = (Versions::of(left), 0);
            }
            contents.insert(*inode, file);
        }
        Files { names: Arc::new(Versions::of(names)), contents, ..*self }
    }

    /// Returns the synced files with a flipped bit, and its place. If `is_settled`, the damage can't be
    /// mistaken for a torn write.
    pub(super) fn damaged(&self, is_settled: bool, rng: &mut Rng) -> Option<(Files, String)> {
        let end = |file: &Contents| {
            if is_settled && !file.is_only_replaced() { file.settled } else { file.data.synced.len() }
        };
        let names: Vec<_> = self.names.synced.iter().filter(|(_, it)| end(&self.contents[it]) > 0).collect();
        let (name, inode) = *names.get(rng.index(0..names.len().max(1)))?;
        let offset = rng.index(0..end(&self.contents[inode]));
        let mut files = self.after(Loss::All);
        files.change(*inode, |data| data[offset] ^= 1);
        let place = format!("byte {offset} of {} in {name:?}", files.data(*inode).len());
        Some((files, place))
    }
}
