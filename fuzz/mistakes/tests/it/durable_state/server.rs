//! A loop on `DiskStorage`, whose state is in a database that a crash can set back. It compacts with
//! checkpoints, and copies the state only for a peer.

use std::collections::VecDeque;
use std::error::Error;
use std::io::{Read, Write};

use raft_core::sessions::{Outcome, RequestId, Sessions};
use raft_core::{
    Bytes, ConfState, Config, Index, Pending, RawNode, ReadMode, SnapshotMetadata, SnapshotStatus,
};
use raft_disk::snapshot::SnapshotWriter;
use raft_disk::{DiskStorage, Options, Outgoing, SnapshotStream};
use raft_kit::{Command, EventLoop, Input, Io, Reply, Store, boxed};

use super::state::{Database, Export, Result, Rows, State, load_sessions};

#[rustfmt::skip]
impl Database for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> { Ok(Store::get(self, key)) }
    fn scan(&self, prefix: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        Ok(self.range(..).into_iter().filter(|(key, _)| key.starts_with(prefix)).collect())
    }
    fn write(&mut self, rows: Rows) -> Result<()> { Ok(Store::write(self, rows, false)?) }
    fn sync(&mut self) -> Result<()> { Ok(self.flush()?) }
    fn export(&self) -> Result<Export> {
        let parts = self.range(..).into_iter().flat_map(|(key, value)| [key, value]);
        let bytes = parts.map(|part| [&(part.len() as u32).to_be_bytes(), &part[..]].concat()).collect::<Vec<_>>();
        Ok(Box::new(move |to: &mut dyn Write| Ok(to.write_all(&bytes.concat())?)))
    }
    fn import(&mut self, mut export: impl Read, rows: Rows) -> Result<()> {
        let (mut bytes, mut batch) = (Vec::new(), Vec::new());
        export.read_to_end(&mut bytes)?;
        let mut rest = &bytes[..];
        let mut part = || {
            let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..length as usize).map(<[u8]>::to_vec)
        };
        batch.extend(self.range(..).into_iter().map(|(key, _)| (key, None)));
        batch.extend(std::iter::from_fn(|| Some((part()?, part()))));
        batch.extend(rows);
        Ok(Store::write(self, batch, false)?)
    }
}

pub struct Simulated {
    io: Io,
    node: RawNode<DiskStorage>,
    state: State<Store>,
    pending: Pending<u64>,
    /// The work of the two background threads.
    save: Option<(SnapshotWriter, Export)>,
    streams: VecDeque<Box<SnapshotStream>>,
}

impl Simulated {
    fn send(&mut self, messages: &mut Vec<raft_core::Message>) {
        for message in messages.drain(..) {
            match self.node.storage().outgoing(message) {
                Outgoing::Message(message) => self.io.send(message),
                Outgoing::Stream(stream) => self.streams.push_back(stream),
            }
        }
    }

    fn turn(&mut self) -> Result<()> {
        let mut needs_snapshot = false;
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            self.send(&mut ready.messages);
            self.node.storage_mut().persist(&ready)?;
            self.send(&mut ready.persisted_messages);
            let Simulated { io, node, state, pending, .. } = self;
            pending.on_ready(&ready);
            state.apply(node, &ready, |entry, outcome| {
                let Some(request) = pending.on_entry(entry.position()) else { return };
                let is_done = matches!(outcome, Some(Outcome::Applied(_) | Outcome::Repeated(_)));
                io.reply(request, if is_done { Reply::Written } else { Reply::Unknown });
            })?;
            needs_snapshot |= ready.snapshot_needed.is_some();
            node.advance(ready)?;
        }
        while let Some((request, failure)) = self.pending.next_failed_write() {
            self.io.reply(request, if failure.can_retry() { Reply::Failed } else { Reply::Unknown });
        }
        while let Some((request, result)) = self.pending.next_read(self.node.applied_index()) {
            self.io.reply(request, result.map_or(Reply::Failed, |()| Reply::Value(self.text())));
        }
        if needs_snapshot
            && self.save.is_none()
            && let Some(writer) = DiskStorage::begin_snapshot(&self.node)?
        {
            self.save = Some((writer, self.state.database.export()?));
        }
        self.state.checkpoint(&mut self.node, 1 + self.io.seed() % 8)
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.state.get(b"text").unwrap().unwrap_or_default()).into()
    }
}

#[rustfmt::skip]
impl EventLoop for Simulated {
    type Storage = DiskStorage;
    type State = (String, Sessions);

    const THREADS: usize = 2;

    fn start(io: Io) -> std::result::Result<Self, Box<dyn Error>> {
        if io.is_new_cluster() {
            DiskStorage::bootstrap_simulated(&io, ConfState::of_voters(io.initial_voters()))?;
        }
        let mut disk = DiskStorage::simulated(&io, Options::default())?;
        disk.set_streaming(io.seed() % 3 != 1);
        let config = Config { forward_proposals: true, ..Config::new(io.id(), io.seed()) };
        let config = Config { max_committed_bytes: io.limit(config.max_committed_bytes), ..config };
        let (node, state) = State::start(config, disk, io.database("state")?).map_err(boxed)?;
        Ok(Simulated { io, node, state, pending: Pending::new(), save: None, streams: VecDeque::new() })
    }
    fn handle(&mut self, input: Input) -> std::result::Result<(), Box<dyn Error>> {
        let mut message = None;
        match input {
            Input::Tick => self.node.tick(),
            Input::Message(it) => message = Some(it),
            Input::File(_, stream) => message = self.node.storage().inbox().receive(&stream[..]).ok(),
            Input::Write(request, data) => self.pending.propose(&mut self.node, data, request),
            Input::Read(request) => self.pending.read(&mut self.node, ReadMode::Quorum, request),
            Input::Change(change) => _ = self.node.propose_conf_change(change),
            _ => {}
        }
        let error = message.and_then(|it| self.node.step(it).err());
        error.filter(|it| it.is_fatal()).map_or(Ok(()), |it| Err(it.into()))
    }
    fn work(&mut self) -> std::result::Result<(), Box<dyn Error>> { self.turn().map_err(boxed) }
    fn background(&mut self, thread: usize) -> std::result::Result<bool, Box<dyn Error>> {
        if let Some((mut writer, export)) = self.save.take_if(|_| thread == 0) {
            export(&mut writer).map_err(boxed)?;
            DiskStorage::finish_snapshot(&mut self.node, &writer.finish()?)?;
        } else if thread == 1 && let Some(mut stream) = self.streams.pop_front() {
            let (mut bytes, mut status) = (Vec::new(), SnapshotStatus::Failed);
            if stream.read_to_end(&mut bytes).is_ok() {
                self.io.send_file(stream.message().clone(), bytes.into());
                status = SnapshotStatus::Finished;
            }
            self.node.report_snapshot(stream.message().to, status);
        } else {
            return Ok(false);
        }
        Ok(true)
    }
    fn node(&self) -> &RawNode<DiskStorage> { &self.node }
    fn state(&self) -> Self::State { (self.text(), load_sessions(&self.state.database).unwrap()) }
    fn command(Command { client, sequence, .. }: Command) -> Bytes {
        let id = RequestId { client: client.into(), serial: sequence.into(), since: Index::ZERO };
        id.wrap(format!("{client}.{sequence};").as_bytes())
    }
    fn apply_at((text, sessions): &mut Self::State, index: Index, data: &Bytes) {
        sessions.apply(index, data, |command| {
            *text += &String::from_utf8_lossy(command);
            text.len().to_string().into_bytes()
        });
    }
    fn query((text, _): &Self::State) -> String { text.clone() }
    fn empty_snapshot(_: &SnapshotMetadata) -> Option<Bytes> { Some(Bytes::new()) }
}
