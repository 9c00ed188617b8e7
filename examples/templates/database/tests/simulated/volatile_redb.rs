//! redb keeps a commit without durability in memory, so the kit sees no write that lacks a sync.

use std::ops::Range;

use raft_example_database::database::{Batch, Database, Result};
use raft_kit::{Duty, Io, Plan};

use raft_example_database::glue::{Open, Simulated};

/// Only its first write, which has the initial voters, is durable.
struct Volatile {
    database: redb::Database,
    has_written: bool,
}

impl Open for Volatile {
    const CHECKSUMS: bool = false;

    fn open(io: &Io) -> Result<Self> {
        Ok(Volatile { database: Open::open(io)?, has_written: false })
    }
}

impl Database for Volatile {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.database.get(key)
    }

    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        self.database.scan(keys)
    }

    fn write(&mut self, batch: Batch, _sync: bool) -> Result<()> {
        self.database.write(batch, !std::mem::replace(&mut self.has_written, true))
    }
}

#[test]
fn a_commit_without_durability_is_named_as_a_missing_sync() {
    let finding = "seed 1, elect".parse::<Plan>().unwrap().run::<Simulated<Volatile>>().unwrap_err();
    assert_eq!(finding.duty(), Some(Duty::Sync), "{finding}");
}
