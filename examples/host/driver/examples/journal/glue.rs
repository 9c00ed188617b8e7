//! Connects the server to the test kit. The fuzz targets include this file too.

use raft_core::{Bytes, ConfState, Config, RawNode, SnapshotMetadata};
use raft_disk::{DiskStorage, Options};
use raft_kit::{Command, EventLoop, Io, Reply};

use super::server::{Input, Limits, Output, Result, Server};

pub(crate) struct Simulated(Server, Io);

impl EventLoop for Simulated {
    type Storage = DiskStorage;
    type State = String;

    const SESSIONS: bool = false;

    fn start(io: Io) -> Result<Self> {
        if io.is_new_cluster() {
            DiskStorage::bootstrap_simulated(&io, ConfState::of_voters(io.initial_voters()))?;
        }
        let disk = DiskStorage::simulated(&io, Options::default())?;
        let mut config = Config::new(io.id(), io.seed());
        config.max_message_bytes = io.limit(config.max_message_bytes);
        config.max_committed_bytes = io.limit(config.max_committed_bytes);
        // Only some nodes have a timeout, because it hides a request that the server has forgotten.
        let limits = Limits { snapshot_every: 8, timeout: if io.seed() % 4 == 1 { 5 } else { u64::MAX } };
        Ok(Simulated(Server::start(config, disk, limits)?, io))
    }

    fn handle(&mut self, input: raft_kit::Input) -> Result<()> {
        self.0.handle(match input {
            raft_kit::Input::Tick => Input::Tick,
            raft_kit::Input::Message(message) => Input::Message(message),
            raft_kit::Input::Write(request, command) => Input::Write(request, command),
            raft_kit::Input::Read(request) => Input::Read(request),
            // The kit has no request 0, so it ignores the reply.
            raft_kit::Input::Change(change) => Input::Change(0, change),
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
