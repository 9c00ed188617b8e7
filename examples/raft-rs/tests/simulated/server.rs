//! A replicated set of lines, with a loop in the style of raft-rs's examples. It uses only that crate's API.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

use raft::Result;
use raft::prelude::*;

use crate::mistakes::{self, Mistake};
use crate::store::{Batch, Database, Store, decode, empty_snapshot};

/// The ticks after which a request fails. raft-rs drops proposals and reads silently.
const REQUEST_TIMEOUT: u32 = 40;

pub enum Reply {
    Written,
    Read(String),
    Dropped,
    Timeout,
}

/// The peers and the clients. Request ids are unique across nodes and restarts.
pub trait Network {
    fn send(&self, message: Message);
    fn reply(&self, request: u64, reply: Reply);
}

/// The write of a `Ready`, and the messages that wait for it.
struct Write {
    number: u64,
    batch: Batch,
    must_sync: bool,
    messages: Vec<Message>,
}

pub struct Server<H> {
    pub node: RawNode<Store>,
    host: H,
    /// The ticks that each request has left.
    requests: BTreeMap<u64, u32>,
    reads: Vec<ReadState>,
    /// The channel to the background writer.
    writes: VecDeque<Write>,
    /// The channel from the background writer.
    written: Vec<Write>,
}

/// Adds a line to the set, unless it is there already.
pub fn insert(lines: &mut String, line: &[u8]) {
    let line = String::from_utf8_lossy(line);
    if !lines.lines().any(|it| it == line) {
        lines.extend([&line, "\n"]);
    }
}

impl<H: Database + Network> Server<H> {
    pub fn start(config: Config, initial_voters: Vec<u64>, host: H) -> Result<Self> {
        let mut store = Store::open(&host)?;
        if store.last_index()? == 0 && initial_voters.contains(&config.id) {
            // The log begins with a snapshot, so a joining node gets one, and with it the members.
            let mut first = empty_snapshot(1, 1);
            first.mut_metadata().mut_conf_state().voters = initial_voters;
            store.apply_snapshot(&first)?;
            host.write(store.take_batch(), true)?;
        }
        let config = Config { applied: store.applied.get_metadata().index, ..config };
        let node = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let (requests, reads, writes, written) = Default::default();
        Ok(Server { node, host, requests, reads, writes, written })
    }

    pub fn lines(&self) -> String {
        String::from_utf8_lossy(self.node.store().applied.get_data()).into_owned()
    }

    pub fn tick(&mut self) {
        self.node.tick();
        self.requests.retain(|request, ticks| {
            *ticks -= 1;
            if *ticks == 0 {
                self.host.reply(*request, Reply::Timeout);
            }
            *ticks > 0
        });
    }

    pub fn write(&mut self, request: u64, line: Vec<u8>) {
        match self.node.propose(request.to_be_bytes().to_vec(), line) {
            Ok(()) => _ = self.requests.insert(request, REQUEST_TIMEOUT),
            Err(_) => self.host.reply(request, Reply::Dropped),
        }
    }

    pub fn read(&mut self, request: u64) {
        self.requests.insert(request, REQUEST_TIMEOUT);
        self.node.read_index(request.to_be_bytes().to_vec());
    }

    /// Handles all `Ready`s, and waits for their writes.
    pub fn on_ready(&mut self) -> Result<()> {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            let write = self.prepare(&mut ready)?;
            mistakes::write(&self.host, write.batch, write.must_sync)?;
            self.send(write.messages);

            let mut light = self.node.advance(ready);
            if let Some(commit) = light.commit_index() {
                self.node.mut_store().set_commit(commit)?;
            }
            self.send(light.take_messages());
            self.apply(light.take_committed_entries())?;
            mistakes::write(&self.host, self.node.mut_store().take_batch(), false)?;
            self.node.advance_apply();
        }
        Ok(())
    }

    /// Handles all `Ready`s, and leaves their writes to [`write_next`](Server::write_next).
    pub fn on_ready_async(&mut self) -> Result<()> {
        for write in take(&mut self.written) {
            self.node.on_persist_ready(write.number);
            self.send(write.messages);
        }
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            let write = self.prepare(&mut ready)?;
            self.writes.push_back(write);
            self.node.advance_append_async(ready);
            self.node.advance_apply();
        }
        Ok(())
    }

    /// Runs one step of the background writer. Returns false if it is idle.
    pub fn write_next(&mut self) -> Result<bool> {
        let Some(mut write) = self.writes.pop_front() else { return Ok(false) };
        mistakes::write(&self.host, take(&mut write.batch), write.must_sync)?;
        self.written.push(write);
        Ok(true)
    }

    /// Handles the parts of a `Ready` that precede its write.
    fn prepare(&mut self, ready: &mut Ready) -> Result<Write> {
        self.send(ready.take_messages());
        if Mistake::ReplyFirst.is_planted() {
            self.send(ready.take_persisted_messages());
        }
        if !ready.snapshot().is_empty() {
            self.node.mut_store().apply_snapshot(ready.snapshot())?;
        }
        self.reads.extend(ready.take_read_states());
        self.apply(ready.take_committed_entries())?;
        let store = self.node.mut_store();
        store.append(ready.entries())?;
        if let Some(hard_state) = ready.hs() {
            store.set_hard_state(hard_state)?;
        }
        let (batch, messages) = (store.take_batch(), ready.take_persisted_messages());
        Ok(Write { number: ready.number(), batch, must_sync: ready.must_sync(), messages })
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let (to, kind) = (message.to, message.get_msg_type());
            self.host.send(message);
            if kind == MessageType::MsgSnapshot {
                self.node.report_snapshot(to, SnapshotStatus::Finish);
            }
        }
    }

    /// Applies entries, and replies to the requests that waited for them.
    fn apply(&mut self, entries: Vec<Entry>) -> Result<()> {
        for entry in entries {
            let (mut applied, mut lines) = (self.node.store().applied.clone(), self.lines());
            let metadata = applied.mut_metadata();
            (metadata.index, metadata.term) = (entry.index, entry.term);
            if entry.get_entry_type() == EntryType::EntryConfChangeV2 {
                metadata.set_conf_state(self.node.apply_conf_change(&decode::<ConfChangeV2>(&entry.data)?)?);
            } else if !entry.data.is_empty() {
                insert(&mut lines, &entry.data);
                applied.data = lines.into();
                self.reply(&entry.context, Reply::Written);
            }
            self.node.mut_store().set_applied(applied)?;
        }
        for read in take(&mut self.reads) {
            if read.index <= self.node.store().applied.get_metadata().index {
                self.reply(&read.request_ctx, Reply::Read(self.lines()));
            } else {
                self.reads.push(read);
            }
        }
        self.node.mut_store().compact_if_due()
    }

    fn reply(&mut self, context: &[u8], reply: Reply) {
        if let Ok(request) = context.try_into().map(u64::from_be_bytes)
            && self.requests.remove(&request).is_some()
        {
            self.host.reply(request, reply);
        }
    }
}
