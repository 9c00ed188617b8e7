//! Reads the data directory of a stopped node, however damaged it is.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, fs};

use raft_proto::{HardState, LogPosition, Payload};

use super::log_scan::{Salvage, Salvaged};
use crate::address_book::{AddressBook, Uid};
use crate::data_dir::DataDir;
use crate::error::DiskError;
use crate::fs::files::{Files, shows_damage};
use crate::fs::names::{IDENTITY, RETIRED, SET_ASIDE_PREFIX};
use crate::group::GroupId;
use crate::identity::Identity;
use crate::inventory::Damage;
use crate::log::wal;
use crate::options::Options;
use crate::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotStore};

/// The intact entries and snapshots in a data directory, for [`Merged`](crate::Merged).
///
/// Reading changes no file, and needs no permission to write. No node can start with the directory until this
/// is dropped. It takes about 100 bytes of memory for each entry in the files.
#[derive(Debug)]
pub struct Remains {
    pub(crate) dir: Arc<DataDir>,
    pub(crate) salvage: Salvage,
    /// The intact snapshots of each group, including those that the log doesn't mention.
    pub(crate) snapshots: BTreeMap<GroupId, Vec<SnapshotDescriptor>>,
    /// The identities of the cluster and of its members' directories that occur in the data.
    pub(crate) mentioned: BTreeSet<Uid>,
    identity: Option<Identity>,
}

impl Remains {
    /// Reads and verifies all files of a data directory, or of one that a repair has set aside.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the directory is in use, has no node's data, has another format, or may not
    /// be read. Damage is no error.
    pub fn read(dir: impl AsRef<Path>) -> Result<Remains, DiskError> {
        Remains::read_with(dir.as_ref(), &mut |_| ())
    }

    /// Like [`read`](Remains::read), and reports the size in bytes of each part that it has read.
    ///
    /// # Errors
    /// Returns a [`DiskError`] in the same cases.
    pub fn read_with(dir: &Path, on_read: &mut dyn FnMut(u64)) -> Result<Remains, DiskError> {
        let (dir, identity) = DataDir::inspect(dir)?;
        let dir = Arc::new(dir);
        let files = Arc::clone(&dir) as Arc<dyn Files>;
        let salvage = Salvage::read(&dir, &files, Options::default().log_file_bytes, on_read)?;
        let mut remains =
            Remains { dir, salvage, snapshots: BTreeMap::new(), mentioned: BTreeSet::new(), identity };
        remains.read_snapshots(on_read)?;
        remains.read_changes(on_read)?;
        if remains.identity.is_none() {
            if remains.salvage.segments.is_empty() && remains.snapshots.is_empty() {
                return Err(DiskError::NoNode { dir: remains.path().to_path_buf() });
            }
            remains.dir.inventory.note(Damage::new(IDENTITY, "missing or damaged"));
        }
        Ok(remains)
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        self.dir.dir()
    }

    /// Returns the owner, unless the file `IDENTITY` is damaged.
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// Returns the identity of the directory, unless the file `IDENTITY` is damaged.
    pub fn uid(&self) -> Option<Uid> {
        self.identity.as_ref().map(|_| self.dir.uid())
    }

    /// Returns the damaged files.
    pub fn damage(&self) -> Vec<Damage> {
        self.dir.inventory.damage()
    }

    /// Returns the groups of which anything is left.
    pub fn groups(&self) -> BTreeSet<GroupId> {
        self.salvage.groups.keys().chain(self.snapshots.keys()).copied().collect()
    }

    /// Returns the highest position that is left of a group.
    pub fn last(&self, group: GroupId) -> LogPosition {
        let entries = self.log(group).into_iter().flat_map(Salvaged::fragments).filter_map(|it| it.last());
        let snapshots = self.snapshots.get(&group).into_iter().flatten().map(SnapshotDescriptor::position);
        entries.chain(snapshots).max().unwrap_or_default()
    }

    /// Returns a group's last intact hard state.
    pub fn hard_state(&self, group: GroupId) -> HardState {
        self.log(group).map(|log| log.state.hard_state).unwrap_or_default()
    }

    /// Returns whether a group's last write is intact, so that the end of its log is known.
    pub fn has_end(&self, group: GroupId) -> bool {
        self.log(group).is_some_and(|log| log.is_current)
    }

    /// Returns whether the directory was set aside, replaced, declared a restored copy, or has diverged. Its
    /// node may have acknowledged writes that it lacks.
    pub fn is_outdated(&self) -> bool {
        let (path, store) = (fs::canonicalize(self.path()).unwrap_or_default(), self.store(GroupId::FIRST));
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(SET_ASIDE_PREFIX))
            || store.marks().is_restored()
            || path.join(RETIRED).exists()
            || store.quarantine().check().is_err()
    }

    /// Returns whether anything is left of a group.
    #[doc(hidden)]
    pub fn has(&self, group: GroupId) -> bool {
        self.log(group).is_some() || self.snapshots.contains_key(&group)
    }

    /// Returns whether this is the identity of the directory, or of another member's.
    #[doc(hidden)]
    pub fn mentions(&self, directory: Uid) -> bool {
        self.uid() == Some(directory) || self.mentioned.contains(&directory)
    }

    pub(crate) fn log(&self, group: GroupId) -> Option<&Salvaged> {
        self.salvage.groups.get(&group)
    }

    pub(crate) fn store(&self, group: GroupId) -> SnapshotStore {
        SnapshotStore::new(Arc::clone(&self.dir)).group(group)
    }

    fn read_snapshots(&mut self, on_read: &mut dyn FnMut(u64)) -> Result<(), DiskError> {
        let names = self.dir.names().map_err(|error| self.dir.failed("listing", "", error))?;
        let recorded = self.salvage.groups.iter().filter_map(|(group, log)| {
            Some(SnapshotDescriptor::of(log.state.snapshot.as_ref()?).ok()?.name(*group))
        });
        for name in recorded.chain(names).collect::<BTreeSet<_>>() {
            let size = fs::metadata(self.dir.path(&name)).map_or(0, |file| file.len());
            let Some((group, file)) = SnapshotDescriptor::named(&name, size) else { continue };
            let verified = self.store(group).open(&file).and_then(|state| {
                self.mentioned.extend(identities(state.attachment()));
                state.verify_with(on_read)
            });
            match verified {
                Ok(()) => self.snapshots.entry(group).or_default().push(file),
                Err(SnapshotError::Io(error)) if !shows_damage(&error) => {
                    return Err(self.dir.failed("reading", &name, error));
                }
                Err(error @ SnapshotError::UnknownVersion(_)) => {
                    return Err(DiskError::Unreadable { path: self.dir.path(&name), why: error.to_string() });
                }
                Err(error) => self.dir.inventory.note(Damage::new(&name, error)),
            }
        }
        Ok(())
    }

    /// Collects the identities in the first group's membership changes.
    fn read_changes(&mut self, on_read: &mut dyn FnMut(u64)) -> Result<(), DiskError> {
        for fragment in self.salvage.groups.get(&GroupId::FIRST).into_iter().flat_map(Salvaged::fragments) {
            let copies =
                fragment.slots.iter().filter_map(|(index, slot)| Some((*index, &slot.copy.as_ref()?.1)));
            for run in copies.collect::<Vec<_>>().chunk_by(|a, b| a.0.next() == b.0) {
                let Some((first, _)) = run.first() else { continue };
                let places: Vec<_> = run.iter().map(|&(_, place)| place.clone()).collect();
                wal::read(&self.dir, *first, &places, |entry| {
                    on_read(entry.payload.len());
                    if let Payload::ConfChangeV2(change) = &entry.payload {
                        self.mentioned.extend(identities(&change.context));
                    }
                    Ok(())
                })?;
            }
        }
        Ok(())
    }
}

/// Describes the first group in one line, followed by a line for each problem.
impl fmt::Display for Remains {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (last, state) = (self.last(GroupId::FIRST), self.hard_state(GroupId::FIRST));
        let id = self.identity().map_or("?".to_owned(), |owner| owner.node.to_string());
        write!(f, "node {id}: position {}/{}", last.term, last.index)?;
        if last.index > state.commit {
            write!(f, ", the last {} entries unconfirmed", last.index.get() - state.commit.get())?;
        }
        if state.catching_up {
            f.write_str(", INCOMPLETE: it was receiving lost data again")?;
        }
        write!(f, " ({})", self.path().display())?;
        self.damage().iter().try_for_each(|damage| write!(f, "\n  {damage}"))?;
        if !self.has_end(GroupId::FIRST) {
            f.write_str("\n  its last writes are unreadable, and may have had more entries")?;
        }
        if self.store(GroupId::FIRST).marks().set_aside().count > 0 {
            f.write_str(
                "\n  its subdirectories set-aside-* have earlier data, which counts only if you name them",
            )?;
        }
        Ok(())
    }
}

fn identities(book: &[u8]) -> Vec<Uid> {
    let book = AddressBook::decode(book);
    book.directories.into_values().chain(book.retired).chain(book.cluster).collect()
}
