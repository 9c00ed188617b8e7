//! Connects the server to the test kit. Copy this file to fuzz your own loop.

use std::{error::Error, io};

use raft::{Config, LogState, eraftpb::Message, native};
use raft_core::{Bytes, RawNode};
use raft_sim::parts::Command;
use raft_sim::program::{self, EventLoop, Input, Io};

use crate::server::{Network, Reply, Server, insert};
use crate::store::{Batch, Database, Store};

struct Lent(Io, program::Store);

#[rustfmt::skip]
impl Database for Lent {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> { self.1.get(key) }
    fn write(&self, batch: Batch, sync: bool) -> io::Result<()> { self.1.write(batch, sync) }
}

#[rustfmt::skip]
impl Network for Lent {
    fn send(&self, message: Message) { self.0.send(native::message_to_core(message).unwrap()) }
    fn reply(&self, request: u64, reply: Reply) {
        self.0.reply(request, match reply {
            Reply::Written => program::Reply::Written,
            Reply::Read(lines) => program::Reply::Value(lines),
            Reply::Dropped => program::Reply::Failed,
            Reply::Timeout => program::Reply::Unknown,
        });
    }
}

/// The server, with a background writer if `ASYNC`.
pub struct Simulated<const ASYNC: bool>(Server<Lent>);

#[rustfmt::skip]
impl<const ASYNC: bool> EventLoop for Simulated<ASYNC> {
    type Storage = LogState<Store>;
    type State = String;
    const VOUCHES: bool = true;
    const THREADS: usize = ASYNC as usize;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        let config = Config {
            election_tick: 10,
            max_size_per_msg: io.limit(1 << 20),
            max_committed_size_per_ready: io.limit(1 << 20),
            ..Config::new(io.id().get())
        };
        let voters = io.initial_voters().iter().map(|id| id.get()).collect();
        let lent = Lent(io.clone(), io.database("database")?);
        lent.1.flush()?;
        Ok(Simulated(native::with_seed(io.seed(), || Server::start(config, voters, lent))?))
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        let node = &mut self.0.node;
        match input {
            Input::Tick => self.0.tick(),
            Input::Message(message) => _ = node.step(native::message_from_core(message)),
            Input::Write(request, command) => self.0.write(request, command.to_vec()),
            Input::Read(request) => self.0.read(request),
            Input::Change(change) => _ = node.propose_conf_change(vec![], native::change_from_core(&change)),
            _ => {}
        }
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> {
        Ok(if ASYNC { self.0.on_ready_async() } else { self.0.on_ready() }?)
    }
    fn background(&mut self, _: usize) -> Result<bool, Box<dyn Error>> { Ok(self.0.write_next()?) }
    fn node(&self) -> &RawNode<Self::Storage> { native::core(&self.0.node) }
    fn state(&self) -> String { self.0.lines() }
    fn command(write: Command) -> Bytes { format!("{}.{}", write.client, write.sequence).into() }
    fn unwrap(data: &Bytes) -> Vec<Bytes> { native::data_from_core(data).into_iter().collect() }
    fn apply(lines: &mut String, command: &Bytes) { insert(lines, command) }
    fn query(lines: &String) -> String { lines.clone() }
}
