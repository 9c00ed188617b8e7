//! One program, compiled for each of the two libraries.

use std::collections::VecDeque;

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfChangeV2, Entry, EntryType, HardState, Message, MessageType, Snapshot,
};
use tikv_proto::ConfChangeI as _;

use super::checks::Checks;
use super::disk::{Disk, Fuse, Machine, Step, Stored, sorted};
use super::views::View;
use crate::decode;

/// The settings that a run varies.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub pre_vote: bool,
    pub check_quorum: bool,
    pub max_size_per_msg: u64,
    pub max_committed: u64,
    /// Only for our nodes. tikv's crate adds entries to an empty append without checking their position.
    pub batch_append: bool,
    /// Whether the program acknowledges writes by their number, instead of with `advance`. On our nodes, such
    /// writes take a while. tikv's crate must be able to read them at once.
    pub by_number: bool,
}

/// The part of a `Ready` that waits for the disk.
struct Write {
    number: u64,
    snapshot: Snapshot,
    entries: Vec<Entry>,
    hard_state: Option<HardState>,
    must_sync: bool,
    messages: Vec<Message>,
    committed: Vec<Entry>,
}

impl Write {
    /// Writes in the order that tikv's crate documents. Returns `None` if the node is killed.
    fn store(&self, disk: &mut Stored, checks: &mut Checks, fuse: &mut Fuse) -> Option<()> {
        if !self.snapshot.is_empty() {
            fuse.allow(Step::Snapshot)?;
            let state = Machine::restore(&self.snapshot);
            checks.on_restored(&state);
            (disk.base, disk.machine, disk.entries) = (state.clone(), state, Vec::new());
            disk.hard_state.commit = disk.base.index;
        }
        for entry in &self.entries {
            if entry.index <= disk.last() {
                fuse.allow(Step::Truncation)?;
                disk.truncate(entry.index);
            }
            fuse.allow(Step::Entry)?;
            assert_eq!(entry.index, disk.last() + 1);
            disk.entries.push(entry.clone());
            checks.on_appended(entry, disk);
        }
        if let Some(state) = &self.hard_state {
            fuse.allow(Step::HardState)?;
            checks.on_hard_state(&disk.hard_state, state, self.must_sync);
            disk.hard_state = state.clone();
        }
        Some(())
    }

    /// Returns whether it removes entries, or has entries of a term that isn't stored.
    fn is_delicate(&self, disk: &Stored) -> bool {
        !self.snapshot.is_empty()
            || self.entries.iter().any(|it| it.index <= disk.last() || it.term > disk.hard_state.term)
    }
}

/// Returns whether all nodes decline a membership change. They keep two voters, because a single one of
/// tikv's crate sends entries to its learners before its term is durable.
fn is_declined(entry: &Entry, machine: &Machine) -> bool {
    let change = match entry.get_entry_type() {
        EntryType::EntryConfChange => decode::<ConfChange>(&entry.data).unwrap().into_v2(),
        _ => decode::<ConfChangeV2>(&entry.data).unwrap(),
    };
    let leaving =
        change.changes.iter().filter(|step| step.get_change_type() != ConfChangeType::AddNode).count();
    entry.get_context() == b"decline" || leaving > 0 && machine.members.voters.len() < leaving + 2
}

#[derive(Clone, Debug)]
pub enum Input {
    Tick,
    Message(Vec<u8>),
    Propose { context: Vec<u8>, data: Vec<u8> },
    ChangeOne(ConfChange),
    Change(ConfChangeV2),
    Read(u64),
    Transfer(u64),
    RequestSnapshot,
    Unreachable(u64),
    SnapshotSent { to: u64, has_arrived: bool },
}

/// How far the disk gets during one turn.
#[derive(Clone, Copy, PartialEq)]
pub enum Pace {
    /// The program is killed after this many writes, or at the end of its turn.
    Crash(usize),
    /// Like `Crash` if a write is [delicate](Write::is_delicate), which is rare. Otherwise like `Quick`.
    Fragile(usize),
    /// Writes that may take a while go on.
    Slow,
    Quick,
}

pub trait Program {
    /// Returns whether the input is accepted.
    fn input(&mut self, input: Input) -> bool;
    fn has_ready(&self) -> bool;
    /// Handles a `Ready`, and adds the messages to `sent` as bytes. Returns `None` if it ends early.
    fn work(
        &mut self,
        checks: &mut Checks,
        pace: Pace,
        fuse: &mut Fuse,
        sent: &mut Vec<Vec<u8>>,
    ) -> Option<()>;
    fn view(&self) -> View;
}

macro_rules! program {
    ($name:ident, $raft:ident, is_ours: $is_ours:literal) => {
        pub struct $name {
            node: $raft::RawNode<Disk>,
            by_number: bool,
            writes: VecDeque<Write>,
            /// The last index at the last request for a snapshot.
            requested: u64,
        }

        impl $name {
            pub fn start(id: u64, disk: &Disk, timeout: usize, settings: Settings) -> Box<dyn Program> {
                let config = $raft::Config {
                    applied: disk.0.borrow().machine.index,
                    election_tick: 10,
                    heartbeat_tick: 1,
                    // Neither library takes a seed.
                    min_election_tick: timeout,
                    max_election_tick: timeout + 1,
                    pre_vote: settings.pre_vote,
                    check_quorum: settings.check_quorum,
                    max_size_per_msg: settings.max_size_per_msg,
                    max_committed_size_per_ready: settings.max_committed,
                    batch_append: settings.batch_append && $is_ours,
                    ..$raft::Config::new(id)
                };
                let logger = slog::Logger::root(slog::Discard, slog::o!());
                let node = $raft::RawNode::new(&config, disk.clone(), &logger).unwrap();
                Box::new($name { node, by_number: settings.by_number, writes: VecDeque::new(), requested: 0 })
            }

            fn apply(&mut self, entries: Vec<Entry>, checks: &mut Checks, fuse: &mut Fuse) -> Option<()> {
                let disk = self.node.store().0.clone();
                for entry in entries {
                    fuse.allow(Step::Apply)?;
                    let members = match entry.get_entry_type() {
                        EntryType::EntryNormal => None,
                        _ if is_declined(&entry, &disk.borrow().machine) => None,
                        EntryType::EntryConfChange => {
                            self.node.apply_conf_change(&decode::<ConfChange>(&entry.data).unwrap()).ok()
                        }
                        EntryType::EntryConfChangeV2 => {
                            self.node.apply_conf_change(&decode::<ConfChangeV2>(&entry.data).unwrap()).ok()
                        }
                    };
                    let machine = &mut disk.borrow_mut().machine;
                    machine.apply(&entry);
                    if let Some(members) = members {
                        machine.members = sorted(&members);
                    }
                    checks.on_applied(machine, self.node.raft.term);
                }
                Some(())
            }
        }

        impl Program for $name {
            fn input(&mut self, input: Input) -> bool {
                use $raft::{Error, SnapshotStatus};
                let node = &mut self.node;
                let mut result = Ok(());
                match input {
                    Input::Tick => _ = node.tick(),
                    Input::Message(bytes) => {
                        let message = decode::<Message>(&bytes).unwrap();
                        // tikv's crate takes any snapshot for the one that it has requested, even if it
                        // then loses entries that it has acknowledged.
                        let is_outdated = message.get_msg_type() == MessageType::MsgSnapshot
                            && message.get_snapshot().get_metadata().index < self.requested;
                        if $is_ours || !is_outdated {
                            result = node.step(message);
                        }
                    }
                    Input::Propose { context, data } => result = node.propose(context, data),
                    Input::ChangeOne(change) => {
                        result = node.propose_conf_change(b"address".to_vec(), change)
                    }
                    Input::Change(change) => {
                        result = node.propose_conf_change(change.context.to_vec(), change)
                    }
                    Input::Read(number) => node.read_index(number.to_be_bytes().to_vec()),
                    Input::Transfer(to) => node.transfer_leader(to),
                    Input::RequestSnapshot => {
                        result = node.request_snapshot();
                        if result.is_ok() {
                            self.requested = node.raft.raft_log.last_index();
                        }
                    }
                    Input::Unreachable(peer) => node.report_unreachable(peer),
                    Input::SnapshotSent { to, has_arrived: true } => {
                        node.report_snapshot(to, SnapshotStatus::Finish)
                    }
                    Input::SnapshotSent { to, .. } => node.report_snapshot(to, SnapshotStatus::Failure),
                }
                let usual = [Error::ProposalDropped, Error::StepPeerNotFound, Error::RequestSnapshotDropped];
                if let Some(error) = result.as_ref().err().filter(|error| !usual.contains(error)) {
                    panic!("node {} refuses an input: {error}", node.raft.id);
                }
                result.is_ok()
            }

            fn has_ready(&self) -> bool {
                self.node.has_ready()
            }

            fn work(
                &mut self,
                checks: &mut Checks,
                pace: Pace,
                fuse: &mut Fuse,
                sent: &mut Vec<Vec<u8>>,
            ) -> Option<()> {
                let (id, disk) = (self.node.raft.id, self.node.store().0.clone());
                let mut send = |messages: Vec<Message>, checks: &mut Checks| {
                    messages.iter().for_each(|message| checks.on_sent(id, message, &disk.borrow()));
                    sent.extend(messages.iter().map(|message| message.write_to_bytes().unwrap()));
                };
                let mut unfinished = None;
                if self.node.has_ready() {
                    let mut ready = self.node.ready();
                    assert!(ready.messages().is_empty() || self.node.raft.state == $raft::StateRole::Leader);
                    send(ready.take_messages(), checks);
                    for read in ready.take_read_states() {
                        checks.on_read(u64::from_be_bytes(read.request_ctx.try_into().unwrap()), read.index);
                    }
                    self.writes.push_back(Write {
                        number: ready.number(),
                        snapshot: ready.snapshot().clone(),
                        entries: ready.entries().clone(),
                        hard_state: ready.hs().cloned(),
                        must_sync: ready.must_sync(),
                        messages: ready.take_persisted_messages(),
                        committed: ready.take_committed_entries(),
                    });
                    if self.by_number && $is_ours {
                        self.node.advance_append_async(ready);
                    } else {
                        unfinished = Some(ready);
                    }
                }
                checks.overlapping_writes += usize::from(self.writes.len() > 1);
                let is_delicate = self.writes.iter().any(|write| write.is_delicate(&disk.borrow()));
                fuse.writes_left = match pace {
                    Pace::Crash(writes) => Some(writes),
                    Pace::Fragile(writes) if is_delicate => Some(writes),
                    Pace::Slow if unfinished.is_none() => return None,
                    _ => None,
                };
                let number = self.writes.back()?.number;
                while let Some(write) = self.writes.pop_front() {
                    write.store(&mut disk.borrow_mut(), checks, fuse)?;
                    send(write.messages, checks);
                    self.apply(write.committed, checks, fuse)?;
                }
                if self.node.raft.state == $raft::StateRole::Leader {
                    checks.on_leader(id, self.node.raft.term, &disk.borrow());
                    // tikv's crate would panic in `advance`.
                    if !$is_ours && !disk.borrow().machine.knows(id) {
                        return None;
                    }
                }
                match unfinished {
                    Some(ready) if !self.by_number => {
                        let mut light = self.node.advance(ready);
                        if let Some(commit) = light.commit_index() {
                            fuse.allow(Step::HardState)?;
                            disk.borrow_mut().hard_state.commit = commit;
                        }
                        send(light.take_messages(), checks);
                        self.apply(light.take_committed_entries(), checks, fuse)?;
                    }
                    unfinished => {
                        unfinished.into_iter().for_each(|ready| self.node.advance_append_async(ready));
                        self.node.on_persist_ready(number);
                    }
                }
                self.node.advance_apply();
                let disk = disk.borrow();
                let (range, commit) = (disk.machine.index..=disk.last(), disk.hard_state.commit);
                assert!(
                    range.contains(&commit),
                    "node {id} has stored the commit index {commit}, outside {range:?}"
                );
                assert_eq!(self.node.raft.raft_log.applied, disk.machine.index);
                Some(())
            }

            fn view(&self) -> View {
                let (raft, log) = (&self.node.raft, &self.node.raft.raft_log);
                let leads = raft.state == $raft::StateRole::Leader;
                View {
                    id: raft.id,
                    term: raft.term,
                    vote: raft.hard_state().vote,
                    leads,
                    last: (log.last_term(), log.last_index()),
                    commit: (log.term(log.committed).unwrap(), log.committed),
                    applied: log.applied,
                    members: raft.prs().conf().to_conf_state(),
                    matched: raft.prs().iter().filter(|_| leads).map(|(id, it)| (*id, it.matched)).collect(),
                }
            }
        }
    };
}

program!(Ours, raft, is_ours: true);
program!(Theirs, original, is_ours: false);
