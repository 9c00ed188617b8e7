//! The files of a machine: one for each group, in the format of `examples/templates/counter`.

use std::collections::{BTreeMap, btree_map};
use std::fs;
use std::path::{Path, PathBuf};

use raft_core::{HardState, MemoryStorage, Ready};
use raft_example_counter::log::LogFile;
use raft_example_split::{Failure, GroupId};

pub(crate) struct Files {
    directory: PathBuf,
    files: BTreeMap<GroupId, LogFile<PathBuf>>,
}

impl Files {
    /// Opens the files in a directory. Also returns what they contain.
    pub(crate) fn open(directory: &Path) -> Result<(Files, BTreeMap<GroupId, MemoryStorage>), Failure> {
        fs::create_dir_all(directory)?;
        let mut files = Files { directory: directory.to_owned(), files: BTreeMap::new() };
        let mut storages = BTreeMap::new();
        for file in fs::read_dir(directory)? {
            if let Some(Ok(group)) = file?.path().file_stem().and_then(|name| name.to_str()).map(str::parse) {
                files.file(group, storages.entry(group).or_insert_with(MemoryStorage::joining))?;
            }
        }
        // A crash can leave the empty file of a new group. The machine then repeats the split.
        storages.retain(|_, storage| storage.hard_state() != HardState::default());
        Ok((files, storages))
    }

    /// Makes a write durable.
    pub(crate) fn write(&mut self, group: GroupId, ready: &Ready) -> Result<(), Failure> {
        let mut storage = MemoryStorage::joining();
        let file = self.file(group, &mut storage)?;
        if let (Some(snapshot), Some(_)) = (&ready.snapshot, ready.hard_state) {
            // Nothing else in the file is needed any more.
            storage.persist(ready)?;
            return Ok(file.compact(snapshot, &storage)?);
        }
        Ok(file.write(ready)?)
    }

    /// Returns the file of a group. Reads it into `storage` if it isn't open yet.
    fn file(
        &mut self,
        group: GroupId,
        storage: &mut MemoryStorage,
    ) -> Result<&mut LogFile<PathBuf>, Failure> {
        match self.files.entry(group) {
            btree_map::Entry::Occupied(file) => Ok(file.into_mut()),
            btree_map::Entry::Vacant(free) => {
                let file = LogFile::open(self.directory.clone(), format!("{group}.log"), storage);
                Ok(free.insert(file.map_err(|error| error.to_string())?))
            }
        }
    }
}
