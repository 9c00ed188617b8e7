//! A thread writes batches to a database that keeps unsynced commits in memory, as redb does.

use std::error::Error;
use std::mem::take;
use std::ops::Range;

use raft_core::{Bytes, ConfState, Config, RawNode, Ready};
use raft_example_database::database::{Batch, Database, Result};
use raft_example_database::tables::Tables;
use raft_kit::{Command, Duty, EventLoop, Input, Io, Plan, Reply, Store};

use raft_example_database::glue::{Lent, Open};

struct Buffered {
    store: Lent<Store>,
    unsynced: Batch,
}

impl Database for Buffered {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.unsynced.get(key).cloned().map_or_else(|| self.store.get(key), Ok)
    }

    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        let mut all: Batch =
            self.store.0.range(keys.clone()).into_iter().map(|(key, it)| (key, Some(it))).collect();
        all.extend(self.unsynced.clone().into_iter().filter(|(key, _)| keys.contains(key)));
        Ok(all.into_iter().filter_map(|(key, value)| Some(Ok((key, value?)))))
    }

    fn write(&mut self, batch: Batch, sync: bool) -> Result<()> {
        self.unsynced.extend(batch);
        if sync { self.store.write(take(&mut self.unsynced), true) } else { Ok(()) }
    }
}

/// If `IS_WRONG`, a batch is synced only if its last write must be.
struct Server<const IS_WRONG: bool> {
    node: RawNode<Tables<Buffered>>,
    queued: Vec<Ready>,
    written: Vec<Ready>,
    io: Io,
}

#[rustfmt::skip]
impl<const IS_WRONG: bool> EventLoop for Server<IS_WRONG> {
    type Storage = Tables<Buffered>;
    type State = ();

    const SESSIONS: bool = false;
    const SNAPSHOTS: bool = false;
    const THREADS: usize = 1;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        let database = Lent::open(&io).map(|store| Buffered { store, unsynced: Batch::new() });
        let tables = database.and_then(|mut database| {
            if io.is_new_cluster() {
                Tables::bootstrap(&mut database, ConfState::of_voters(io.initial_voters()))?;
            }
            Tables::open(database)
        });
        let config = Config::new(io.id(), io.seed());
        let node = RawNode::builder(config).start(tables.map_err(|it| it.to_string())?)?;
        Ok(Server { node, queued: Vec::new(), written: Vec::new(), io })
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        if let Input::Write(request, _) | Input::Read(request) = input {
            self.io.reply(request, Reply::Unknown);
        }
        match input {
            Input::Tick => self.node.tick(),
            Input::Message(it) => self.node.step(it).err().filter(|it| it.is_fatal()).map_or(Ok(()), Err)?,
            Input::Write(_, command) => _ = self.node.propose(command),
            _ => {}
        }
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> {
        for write in take(&mut self.written) {
            write.persisted_messages.into_iter().for_each(|message| self.io.send(message));
            self.node.on_persisted(write.number)?;
        }
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            ready.messages.drain(..).for_each(|message| self.io.send(message));
            self.queued.extend(ready.take_write());
            ready.committed_entries.last().map_or(Ok(()), |last| self.node.on_applied(last.index))?;
        }
        Ok(())
    }
    fn background(&mut self, _: usize) -> Result<bool, Box<dyn Error>> {
        let Some(must_sync) = self.queued.last().map(|last| last.must_sync) else { return Ok(false) };
        for mut write in take(&mut self.queued) {
            write.must_sync &= must_sync || !IS_WRONG;
            self.node.storage_mut().write(&write).map_err(|it| it.to_string())?;
            self.written.push(write);
        }
        Ok(true)
    }
    fn node(&self) -> &RawNode<Tables<Buffered>> { &self.node }
    fn state(&self) {}
    fn command(command: Command) -> Bytes { command.value().to_string().into() }
    fn apply((): &mut (), _: &Bytes) {}
    fn query((): &()) -> String { String::new() }
}

#[test]
fn an_unsynced_batch_is_named_as_a_missing_sync() {
    (0..2).for_each(|seed| _ = raft_kit::Plan::from_seed(seed).run::<Server<false>>().unwrap());
    let findings: Vec<_> =
        (0..20).filter_map(|seed| Plan::from_seed(seed).run::<Server<true>>().err()).collect();
    assert!(findings.len() >= 10, "only {} runs fail", findings.len());
    for finding in findings {
        assert_eq!(finding.duty(), Some(Duty::Sync), "{finding}");
    }
}
