//! Checks the tables against the contract of `Storage`.

use std::{cell::RefCell, error::Error, ops::Range, rc::Rc};

use raft_core::{Bytes, ConfState, Index, Ready, Snapshot};
use raft_example_database::database::{Batch, Database, Result};
use raft_example_database::tables::Tables;
use raft_sim::storage_suite::{StorageUnderTest, check};

/// A database as it is now, and as a crash would leave it.
#[derive(Clone, Default)]
struct Memory {
    now: Rc<RefCell<Batch>>,
    durable: Rc<RefCell<Batch>>,
}

impl Database for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.now.borrow().get(key).cloned().flatten())
    }

    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        let now = self.now.borrow();
        let rows = now.range(keys).filter_map(|(key, value)| Some(Ok((key.clone(), value.clone()?))));
        Ok(Vec::from_iter(rows).into_iter())
    }

    fn write(&mut self, batch: Batch, sync: bool) -> Result<()> {
        self.now.borrow_mut().extend(batch);
        if sync {
            self.durable.replace(self.now.borrow().clone());
        }
        Ok(())
    }
}

struct Disk {
    tables: Tables<Memory>,
    database: Memory,
}

impl StorageUnderTest for Disk {
    type Storage = Tables<Memory>;
    type Error = Box<dyn Error + Send + Sync>;

    fn storage(&self) -> &Tables<Memory> {
        &self.tables
    }

    fn write(&mut self, ready: &Ready) -> Result<()> {
        self.tables.write(ready)
    }

    fn sync(&mut self) -> Result<()> {
        self.database.write(Batch::new(), true)
    }

    fn crash(&mut self) -> Result<()> {
        self.database.now.replace(self.database.durable.borrow().clone());
        self.tables = Tables::open(self.database.clone())?;
        Ok(())
    }

    /// Turns each byte of the suite's state into a row.
    fn receive_snapshot(&mut self, Snapshot { metadata, data }: Snapshot) -> Result<Snapshot> {
        let numbers = (0..).zip(data).flat_map(|(row, byte)| [row, byte.into()]);
        Ok(Snapshot { metadata, data: numbers.flat_map(u64::to_be_bytes).collect() })
    }

    fn snapshot_state(&self, snapshot: &Snapshot) -> Result<Bytes> {
        Ok(snapshot.data.chunks(16).map(|row| row[15]).collect())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<()> {
        let rows = (0..).zip(self.snapshot_state(snapshot)?.into_iter().map(u64::from)).collect();
        self.tables.apply(rows, snapshot.position(), snapshot.metadata.conf_state.clone())
    }

    fn compact(&mut self, index: Index) -> Result<()> {
        self.tables.compact(index)
    }
}

#[test]
fn the_tables_honour_the_contract_of_a_storage() {
    let create = |members: &ConfState| {
        let database = Memory::default();
        Tables::bootstrap(&mut database.clone(), members.clone())?;
        Ok(Disk { tables: Tables::open(database.clone())?, database })
    };
    check(create).unwrap_or_else(|failure| panic!("{failure}"));
}
