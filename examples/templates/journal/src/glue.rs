//! Connects the server to the test kit.

use std::collections::VecDeque;
use std::io::{Cursor, Read};

use raft_core::{Bytes, ConfState, Config, RawNode, SnapshotMetadata, SnapshotStatus};
use raft_disk::{DiskStorage, Options, Outgoing, SnapshotStream};
use raft_kit::{Command, EventLoop, Io, Reply, boxed};

use super::server::{Input, Output, Save, Server};
use super::state::Journal;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

pub struct Simulated {
    server: Server,
    io: Io,
    /// The work of the two background threads, and their results.
    save: Option<Box<Save>>,
    streams: VecDeque<Box<SnapshotStream>>,
    results: Vec<Input>,
}

impl EventLoop for Simulated {
    type Storage = DiskStorage;
    type State = String;

    const SESSIONS: bool = false;
    const THREADS: usize = 2;

    fn start(io: Io) -> Result<Self> {
        if io.is_new_cluster() {
            DiskStorage::bootstrap_simulated(&io, ConfState::of_voters(io.initial_voters()))?;
        }
        let mut disk = DiskStorage::simulated(&io, Options::default())?;
        let mut config = Config::new(io.id(), io.seed());
        // The other nodes send their snapshots in messages, as during an upgrade.
        if io.seed() % 3 != 1 {
            disk.set_streaming(true);
            config.snapshot_retry_ticks = 36_000;
        }
        config.commit_on_followers = io.seed().is_multiple_of(2);
        config.max_message_bytes = io.limit(config.max_message_bytes);
        config.max_committed_bytes = io.limit(config.max_committed_bytes);
        let server = Server::start(config, disk, Journal::new(Cursor::new(Vec::new())), 8).map_err(boxed)?;
        Ok(Simulated { server, io, save: None, streams: VecDeque::new(), results: Vec::new() })
    }

    fn handle(&mut self, input: raft_kit::Input) -> Result<()> {
        let input = match input {
            raft_kit::Input::Tick => Input::Tick,
            raft_kit::Input::Message(message) => Input::Message(message),
            raft_kit::Input::File(_, stream) => match self.node().storage().inbox().receive(&stream[..]) {
                Ok(message) => Input::Message(message),
                Err(_) => return Ok(()),
            },
            raft_kit::Input::Write(request, command) => Input::Write(request, command),
            raft_kit::Input::Read(request) => Input::Read(request),
            // The kit has no request 0, so it ignores the reply.
            raft_kit::Input::Change(change) => Input::Change(0, change),
            _ => return Ok(()),
        };
        self.server.handle(input).map_err(boxed)
    }

    fn work(&mut self) -> Result<()> {
        let Simulated { server, io, save, streams, results } = self;
        results.drain(..).try_for_each(|result| server.handle(result)).map_err(boxed)?;
        let dispatch = |output| match output {
            Output::Send(Outgoing::Message(message)) => io.send(message),
            Output::Send(Outgoing::Stream(stream)) => streams.push_back(stream),
            Output::Save(next) => *save = Some(next),
            Output::Written(request) => io.reply(request, Reply::Written),
            Output::Read(request, journal) => io.reply(request, Reply::Value(contents(&journal))),
            Output::Failed(request) => io.reply(request, Reply::Failed),
            Output::Unknown(request) => io.reply(request, Reply::Unknown),
            Output::Alarm(_) => {}
        };
        server.work(dispatch).map_err(boxed)
    }

    fn background(&mut self, thread: usize) -> Result<bool> {
        if thread == 0 {
            let Some(save) = self.save.take() else { return Ok(false) };
            self.results.push(save.run()?);
        } else {
            let Some(mut stream) = self.streams.pop_front() else { return Ok(false) };
            let (mut bytes, mut status) = (Vec::new(), SnapshotStatus::Failed);
            if stream.read_to_end(&mut bytes).is_ok() {
                self.io.send_file(stream.message().clone(), bytes.into());
                status = SnapshotStatus::Finished;
            }
            self.results.push(Input::Streamed(stream.message().to, status));
        }
        Ok(true)
    }

    fn node(&self) -> &RawNode<DiskStorage> {
        &self.server.node
    }

    fn state(&self) -> String {
        contents(&self.server.journal)
    }

    fn command(write: Command) -> Bytes {
        Self::padded(write, 0)
    }

    fn padded(write: Command, bytes: usize) -> Bytes {
        format!("{}.{}{};", write.client, write.sequence, " ".repeat(bytes)).into()
    }

    fn apply(journal: &mut String, command: &Bytes) {
        *journal += &String::from_utf8_lossy(command);
    }

    fn query(journal: &String) -> String {
        journal.clone()
    }

    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> {
        Some(Bytes::new())
    }
}

fn contents(journal: &Journal) -> String {
    let mut bytes = Vec::new();
    journal.write_to(&mut bytes).map_or_else(|it| it.to_string(), |()| String::from_utf8_lossy(&bytes).into())
}
