use std::path::PathBuf;

use raft_core::{Index, NodeId, Storage};
use raft_sim::storage_suite::{StorageUnderTest, check};
use tempfile::TempDir;

use super::*;

/// A node's storage, as the server uses it: the log in memory, and its file.
struct Disk {
    directory: TempDir,
    first_members: ConfState,
    memory: MemoryStorage,
    log: LogFile<PathBuf>,
}

impl Disk {
    fn open(directory: TempDir, first_members: ConfState) -> Result<Disk, Box<dyn Error>> {
        let mut memory = MemoryStorage::with_conf_state(first_members.clone());
        let log = LogFile::open(directory.path().to_owned(), "log".to_owned(), &mut memory)?;
        Ok(Disk { directory, first_members, memory, log })
    }
}

impl StorageUnderTest for Disk {
    type Storage = MemoryStorage;
    type Error = Box<dyn Error>;

    fn storage(&self) -> &MemoryStorage {
        &self.memory
    }

    fn write(&mut self, ready: &Ready) -> Result<(), Self::Error> {
        self.log.write(ready)?;
        Ok(self.memory.persist(ready)?)
    }

    fn sync(&mut self) -> Result<(), Self::Error> {
        let mut ready = Ready::default();
        ready.must_sync = true;
        self.write(&ready)
    }

    /// Kills the process: the operating system keeps what was written.
    fn crash(&mut self) -> Result<(), Self::Error> {
        self.memory = MemoryStorage::with_conf_state(self.first_members.clone());
        self.log = LogFile::open(self.directory.path().to_owned(), "log".to_owned(), &mut self.memory)?;
        Ok(())
    }

    /// Cuts the file anywhere within the last write.
    fn crash_while_writing(&mut self, ready: &Ready) -> Result<(), Self::Error> {
        let file = self.directory.path().to_owned().open("log")?;
        let before = file.metadata()?.len();
        self.write(ready)?;
        let written = file.metadata()?.len() - before;
        file.set_len(before + ready.number * 7919 % (written + 1))?;
        self.crash()
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Self::Error> {
        self.memory.set_snapshot(snapshot.clone());
        Ok(self.log.compact(snapshot, &self.memory)?)
    }

    fn compact(&mut self, index: Index) -> Result<(), Self::Error> {
        self.memory.compact(index)?;
        let node = NodeId::new(1).ok_or("node ids start at 1")?;
        Ok(self.log.compact(&self.memory.snapshot(index, node)?, &self.memory)?)
    }
}

#[test]
fn the_file_honours_the_contract_of_a_storage() {
    let create = |members: &ConfState| Disk::open(tempfile::tempdir()?, members.clone());
    check(create).unwrap_or_else(|failure| panic!("{failure}"));
}

/// A single node of that version wrote the file, for the commands `+1 7 1` to `+1 7 3`.
#[test]
fn a_file_of_version_0_1_1_opens() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("log"), include_bytes!("0.1.1.frames")).unwrap();
    let memory = Disk::open(directory, ConfState::default()).unwrap().memory;
    assert_eq!((memory.hard_state().vote, memory.hard_state().commit), (NodeId::new(1), Index::new(4)));
    assert_eq!(memory.initial_state().unwrap().conf_state, ConfState::of_voters(NodeId::new(1)));
    assert_eq!(memory.all_entries().last().unwrap().payload, raft_core::Payload::Normal("+1 7 3".into()));
}
