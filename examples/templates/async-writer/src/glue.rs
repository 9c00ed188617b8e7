//! Connects the server and its writer to the test kit. Lists stand in for the channels between them.

use std::{error::Error, io, mem::take};

use raft_core::{Bytes, ConfState, Config, MemoryStorage, RawNode, Ready, SnapshotMetadata};
use raft_example_counter::files::Files;
use raft_kit::{Command, EventLoop, File, Input, Io, Reply};

use crate::log::LogFile;
use crate::server::{Output, Server};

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

pub struct Simulated {
    io: Io,
    server: Server<u64>,
    log: LogFile<Lent>,
    queued: Vec<Ready>,
    writing: Vec<Ready>,
    written: Vec<Ready>,
}

#[rustfmt::skip]
impl EventLoop for Simulated {
    type Storage = MemoryStorage;
    type State = Vec<Bytes>;

    const SESSIONS: bool = false;
    const THREADS: usize = 1;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        let mut storage = MemoryStorage::joining();
        let mut log = LogFile::open(Lent(io.clone()), "log".to_owned(), &mut storage)?;
        if log.is_new && io.is_new_cluster() {
            log.initialize(ConfState::of_voters(io.initial_voters()), &mut storage)?;
        }
        let (max_message_bytes, max_committed_bytes) = (io.limit(1 << 20), io.limit(64 << 20));
        let config = Config { max_message_bytes, max_committed_bytes, ..Config::new(io.id(), io.seed()) };
        let (queued, writing, written) = Default::default();
        Ok(Simulated { io, server: Server::start(config, storage)?, log, queued, writing, written })
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        match input {
            Input::Tick => self.server.node.tick(),
            Input::Message(message) => self.server.step(message)?,
            Input::Write(request, command) => self.server.propose(command, request),
            Input::Read(request) => self.io.reply(request, Reply::Failed),
            Input::Change(change) => _ = self.server.node.propose_conf_change(change),
            _ => {}
        }
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> {
        let mut output = Output::default();
        self.server.on_written(take(&mut self.written), &mut output)?;
        self.server.work(&mut output)?;
        self.queued.extend(output.writes);
        output.messages.into_iter().for_each(|message| self.io.send(message));
        for (request, result) in output.results {
            self.io.reply(request, match result {
                Ok(_) => Reply::Written,
                Err(failure) if failure.can_retry() => Reply::Failed,
                Err(_) => Reply::Unknown,
            });
        }
        Ok(())
    }
    fn background(&mut self, _: usize) -> Result<bool, Box<dyn Error>> {
        if self.writing.is_empty() {
            self.writing = take(&mut self.queued);
            return Ok(!self.writing.is_empty());
        }
        self.log.write(&self.writing)?;
        self.written.append(&mut self.writing);
        Ok(true)
    }
    fn node(&self) -> &RawNode<MemoryStorage> { &self.server.node }
    fn state(&self) -> Vec<Bytes> { self.server.applied.clone() }
    fn command(write: Command) -> Bytes { format!("{} {}", write.client, write.sequence).into() }
    fn apply(state: &mut Vec<Bytes>, command: &Bytes) { state.push(command.clone()) }
    fn query(state: &Vec<Bytes>) -> String { state.len().to_string() }
    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> { Some(Bytes::new()) }
}
