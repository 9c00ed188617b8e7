//! Connects the server to the test kit. The fuzz target `disk` includes this file too.

use raft_core::{Bytes, ConfState, Config, RawNode, SnapshotMetadata};
use raft_driver::disk::{DiskStorage, Options};
use raft_sim::parts::Command;
use raft_sim::program::{self, EventLoop, Io, Reply};

use super::server::{Input, Output, Result, Server};

pub(crate) struct Simulated(Server, Io);

impl EventLoop for Simulated {
    type Storage = DiskStorage;
    type State = String;

    const SESSIONS: bool = false;

    fn start(io: Io) -> Result<Self> {
        let voters = if io.is_new_cluster() { io.initial_voters() } else { Vec::new() };
        let options = Options { bootstrap: ConfState::of_voters(voters), ..Options::default() };
        let mut config = Config::new(io.id(), io.seed());
        config.max_message_bytes = io.limit(config.max_message_bytes);
        config.max_committed_bytes = io.limit(config.max_committed_bytes);
        Ok(Simulated(Server::start(config, DiskStorage::simulated(&io, options)?, 8)?, io))
    }

    fn handle(&mut self, input: program::Input) -> Result<()> {
        self.0.handle(match input {
            program::Input::Tick => Input::Tick,
            program::Input::Message(message) => Input::Message(message),
            program::Input::Write(request, command) => Input::Write(request, command),
            program::Input::Read(request) => Input::Read(request),
            program::Input::Change(change) => Input::Change(change),
            _ => return Ok(()),
        })
    }

    fn work(&mut self) -> Result<()> {
        let Simulated(server, io) = self;
        server.work(|output| match output {
            Output::Message(message) => io.send(message),
            Output::Written(request) => io.reply(request, Reply::Written),
            Output::Read(request, journal) => io.reply(request, Reply::Value(text(&journal))),
            Output::Failed(request) => io.reply(request, Reply::Failed),
            Output::Unknown(request) => io.reply(request, Reply::Unknown),
        })
    }

    fn node(&self) -> &RawNode<DiskStorage> {
        &self.0.node
    }

    fn state(&self) -> String {
        text(&self.0.journal)
    }

    fn command(write: Command) -> Bytes {
        Self::padded(write, 0)
    }

    fn padded(write: Command, bytes: usize) -> Bytes {
        format!("{}.{}{};", write.client, write.sequence, " ".repeat(bytes)).into()
    }

    fn apply(journal: &mut String, command: &Bytes) {
        *journal += &text(command);
    }

    fn query(journal: &String) -> String {
        journal.clone()
    }

    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> {
        Some(Bytes::new())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
