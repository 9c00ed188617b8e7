//! A state machine that keeps its state in a file, correctly or with a bug.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Buf;
use raft_host::{Batch, Codec, DurableMachine, OnDisk, Record, WriteSnapshot};
use raft_sim::hash::mix;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// Writes its file for each batch. This is correct.
    WritesEachBatch,
    /// Writes its file only in `sync`, so a crash forgets the later batches. This is correct too.
    WritesAtSync,
    /// Writes its file only when it is dropped.
    WritesAtDrop,
    /// Ignores the records of a batch.
    IgnoresRecords,
    /// Keeps its records in memory only.
    LosesRecords,
    /// Stores only the first record of each key.
    KeepsOldRecords,
    /// Leaves the count out of its snapshots.
    SnapshotLacksCount,
    /// Leaves the records out of its snapshots.
    SnapshotLacksRecords,
    /// Copies its state only when a snapshot is written.
    SnapshotIsLate,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Contents {
    count: u64,
    hash: u64,
    records: BTreeMap<u32, Vec<u8>>,
}

/// Counts and hashes its commands.
pub(super) struct Database {
    behaviour: Behaviour,
    file: PathBuf,
    contents: Arc<Mutex<Contents>>,
}

impl Database {
    pub(super) fn open(directory: &Path, behaviour: Behaviour) -> io::Result<OnDisk<Database>> {
        let file = directory.join("database");
        let contents =
            if file.try_exists()? { serde_json::from_slice(&fs::read(&file)?)? } else { Contents::default() };
        Ok(OnDisk::new(Database { behaviour, file, contents: Arc::new(Mutex::new(contents)) }))
    }

    pub(super) fn state(&self) -> (u64, u64) {
        let contents = self.contents.lock().unwrap();
        (contents.count, contents.hash)
    }

    fn copy(&self) -> Contents {
        self.contents.lock().unwrap().clone()
    }

    fn save(&self) -> io::Result<()> {
        let mut contents = self.copy();
        if self.behaviour == Behaviour::LosesRecords {
            contents.records.clear();
        }
        fs::write(&self.file, serde_json::to_vec(&contents)?)
    }

    fn commit(&mut self, contents: Contents) -> io::Result<()> {
        *self.contents.lock().unwrap() = contents;
        let is_lazy = matches!(self.behaviour, Behaviour::WritesAtSync | Behaviour::WritesAtDrop);
        if is_lazy { Ok(()) } else { self.save() }
    }
}

impl DurableMachine for Database {
    type Output = u64;

    const COMMAND_VERSION: u32 = 2;

    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn has_data(&mut self) -> io::Result<bool> {
        Ok(self.copy().count > 0)
    }

    fn records(&mut self) -> io::Result<Vec<Record>> {
        Ok(self.copy().records.into_iter().map(|(key, value)| Record { key, value }).collect())
    }

    fn apply(&mut self, batch: &mut Batch<'_, u64>) -> io::Result<()> {
        let mut next = self.copy();
        let records = batch.run(|_, command| {
            (next.count, next.hash) = (next.count + 1, mix(next.hash, command.clone().get_u64()));
            Ok(next.hash)
        })?;
        for Record { key, value } in records {
            match self.behaviour {
                Behaviour::IgnoresRecords => {}
                Behaviour::KeepsOldRecords if next.records.contains_key(&key) => {}
                _ => drop(next.records.insert(key, value)),
            }
        }
        self.commit(next)
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.behaviour == Behaviour::WritesAtSync { self.save() } else { Ok(()) }
    }

    fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
        let (behaviour, mut copy, live) = (self.behaviour, self.copy(), self.contents.clone());
        Ok(Box::new(move |to| {
            match behaviour {
                Behaviour::SnapshotLacksCount => copy.count = 0,
                Behaviour::SnapshotLacksRecords => copy.records.clear(),
                Behaviour::SnapshotIsLate => copy = live.lock().unwrap().clone(),
                _ => {}
            }
            Ok(serde_json::to_writer(to, &copy)?)
        }))
    }

    fn digest(&mut self) -> io::Result<Option<WriteSnapshot>> {
        let state = self.state();
        Ok(Some(Box::new(move |to| write!(to, "{state:?}"))))
    }

    fn install(&mut self, from: &mut dyn Read) -> io::Result<()> {
        // A real database might wait here until its snapshots are written or dropped.
        assert_eq!(Arc::strong_count(&self.contents), 1, "a snapshot is still open");
        self.commit(serde_json::from_reader(from)?)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if self.behaviour == Behaviour::WritesAtDrop {
            self.save().unwrap();
        }
    }
}
