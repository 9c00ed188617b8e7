//! Connects the server to the test kit.

use std::{error::Error, io};

use raft_core::{Bytes, ConfChangeV2, ConfState, MemoryStorage, Message, RawNode, SnapshotMetadata};
use raft_kit::{Command, EventLoop, File, Input, Io};

use crate::server::{Network, Reply, Server, Settings, bootstrap};
use crate::{counter::Counter, files::Files};

struct Lent(Io);

#[rustfmt::skip]
impl Files for Lent {
    type File = File;
    fn open(&self, name: &str) -> io::Result<File> { self.0.open(name) }
    fn set_len(file: &File, length: u64) -> io::Result<()> { file.set_len(length) }
    fn sync(file: &File) -> io::Result<()> { file.sync_all() }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> { self.0.rename(from, to) }
    fn sync_directory(&self) -> io::Result<()> { self.0.sync_directory() }
}

#[rustfmt::skip]
impl Network for Lent {
    fn send(&self, message: Message) { self.0.send(message) }
    fn alarm(&self, _: String) {}
    fn reply(&self, request: u64, reply: Reply) {
        self.0.reply(request, match reply {
            Reply::Written(count) | Reply::Read(count) => raft_kit::Reply::Value(count.to_string()),
            Reply::NotLeader(_) => raft_kit::Reply::Failed,
            Reply::Unknown => raft_kit::Reply::Unknown,
        });
    }
}

pub struct Simulated(Server<Lent, Lent>);

#[rustfmt::skip]
impl EventLoop for Simulated {
    type Storage = MemoryStorage;
    type State = Counter;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        if io.is_new_cluster() {
            bootstrap(io.id(), io.initial_voters(), Lent(io.clone()))?;
        }
        // A short log, so that each run has snapshots.
        let settings = Settings { id: io.id(), seed: io.seed(), voters: io.initial_voters(), log_length: 8 };
        let mut server = Server::start(settings, Lent(io.clone()), Lent(io.clone()))?;
        server.node.reconfigure(|config| {
            config.max_message_bytes = io.limit(config.max_message_bytes);
            config.max_committed_bytes = io.limit(config.max_committed_bytes);
        })?;
        Ok(Simulated(server))
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        match input {
            Input::Tick => self.0.tick(),
            Input::Message(message) => self.0.step(message)?,
            Input::Write(request, command) => self.0.write(request, command),
            Input::Read(request) => self.0.read(request),
            Input::Change(change) => _ = self.0.change(change),
            _ => {}
        }
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> { self.0.work() }
    fn node(&self) -> &RawNode<MemoryStorage> { &self.0.node }
    fn state(&self) -> Counter { self.0.counter.clone() }
    fn command(write: Command) -> Bytes { Self::padded(write, 0) }
    fn padded(write: Command, bytes: usize) -> Bytes {
        format!("+1 {} {}{}", write.client, "0".repeat(bytes), write.sequence).into()
    }
    fn apply(counter: &mut Counter, command: &Bytes) { counter.apply(command) }
    fn context(change: &ConfChangeV2) -> Bytes {
        change.changes[0].node.map(|id| format!("{id} 127.0.0.1:740{id}").into()).unwrap_or_default()
    }
    fn apply_change(state: &mut Counter, change: &ConfChangeV2, _: &ConfState) { state.apply_change(change) }
    fn query(counter: &Counter) -> String { counter.count.to_string() }
    fn result(_: &Counter, after: &Counter, _: &Bytes) -> Option<String> { Some(Self::query(after)) }
    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> { Some(Counter::default().encode().into()) }
}
