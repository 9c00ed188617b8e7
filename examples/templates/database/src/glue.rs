//! Connects the server to the test kit, whose `Store` stands in for the database.

use std::{error::Error, ops::Range};

use raft_core::{Bytes, ConfState, Config, Message, RawNode, SnapshotMetadata};
use raft_kit::{Command, EventLoop, Input, Io, Store, boxed};

use crate::database::{Batch, Database, Result};
use crate::machine::{self, COUNT, Rows};
use crate::server::{Network, Reply, Server, open_envelope};
use crate::tables::Tables;

/// A database on the kit's files.
pub trait Open: Database + Sized {
    const CHECKSUMS: bool = true;
    fn open(io: &Io) -> Result<Self>;
}

#[derive(Debug)]
pub struct Lent<T>(pub T);

#[rustfmt::skip]
impl Open for Lent<Store> {
    fn open(io: &Io) -> Result<Self> {
        let store = io.database("raft")?;
        store.flush()?;
        Ok(Lent(store))
    }
}

#[rustfmt::skip]
impl Database for Lent<Store> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> { Ok(self.0.get(key)) }
    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        Ok(self.0.range(keys).into_iter().map(Ok))
    }
    fn write(&mut self, batch: Batch, sync: bool) -> Result<()> { Ok(self.0.write(batch, sync)?) }
}

#[rustfmt::skip]
impl Network for Lent<Io> {
    fn send(&self, message: Message) { self.0.send(message) }
    fn alarm(&self, _: String) {}
    fn reply(&self, request: u64, reply: Reply) {
        self.0.reply(request, match reply {
            Reply::Count(count) => raft_kit::Reply::Value(count.to_string()),
            Reply::Failed => raft_kit::Reply::Failed,
            Reply::Unknown => raft_kit::Reply::Unknown,
        });
    }
}

pub struct Simulated<D: Open = Lent<Store>>(Server<D, Lent<Io>>);

#[rustfmt::skip]
impl<D: Open> EventLoop for Simulated<D> {
    type Storage = Tables<D>;
    type State = Rows;
    const CHECKSUMS: bool = D::CHECKSUMS;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        let mut config = Config::new(io.id(), io.seed());
        config.max_message_bytes = io.limit(config.max_message_bytes);
        config.max_committed_bytes = io.limit(config.max_committed_bytes);
        let server = D::open(&io).and_then(|mut database| {
            if io.is_new_cluster() {
                Tables::bootstrap(&mut database, ConfState::of_voters(io.initial_voters()))?;
            }
            // A short log, so that each run has snapshots.
            Server::start(config, 3, database, Lent(io))
        });
        server.map(Simulated).map_err(boxed)
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        match input {
            Input::Tick => self.0.node.tick(),
            Input::Message(message) => return self.0.step(message).map_err(boxed),
            Input::Write(request, command) => self.0.write(request, &command),
            Input::Read(request) => self.0.read(request),
            Input::Change(change) => _ = self.0.node.propose_conf_change(change),
            _ => {}
        }
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> { self.0.work().map_err(boxed) }
    fn node(&self) -> &RawNode<Tables<D>> { &self.0.node }
    fn state(&self) -> Rows { self.0.node.storage().rows().unwrap() }
    fn command(write: Command) -> Bytes { machine::command(write.client.into(), write.sequence.into()) }
    fn padded(write: Command, bytes: usize) -> Bytes {
        [Self::command(write).to_vec(), vec![b'.'; bytes]].concat().into()
    }
    fn unwrap(data: &Bytes) -> Vec<Bytes> { Vec::from_iter(open_envelope(data)) }
    fn apply(rows: &mut Rows, command: &Bytes) { machine::apply(command, rows, |_| Ok(0)).unwrap(); }
    fn result(_: &Rows, after: &Rows, _: &Bytes) -> Option<String> { Some(Self::query(after)) }
    fn query(rows: &Rows) -> String { rows.get(&COUNT).unwrap_or(&0).to_string() }
    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> { Some(Bytes::new()) }
}
