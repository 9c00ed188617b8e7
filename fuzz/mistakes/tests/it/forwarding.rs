//! A loop that answers writes on any node, with `commit_on_followers` and an envelope of its own.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::mem::take;

use bytes::{Buf, Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{Config, Index, MemoryStorage, Pending, RawNode, ReadMode, Ready, RoleKind};
use raft_kit::{Command, Duty, EventLoop, Input, Io, Plan, Reply, Store};

use crate::short_report;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    None,
    NoTimeout,
    /// It takes any entry with the number of a waiting request for its own.
    NoOrigin,
    /// It also takes those of its earlier processes for its own.
    NodeAsOrigin,
}

thread_local! {
    static MISTAKE: Cell<Mistake> = const { Cell::new(Mistake::None) };
    /// The commit index of the leader that worked last.
    static LEADERS_COMMIT: Cell<Index> = const { Cell::new(Index::ZERO) };
    /// The number of writes that a follower has answered beyond that index.
    static ANSWERED_FIRST: Cell<u32> = const { Cell::new(0) };
}

/// Its state is a set, because a forwarded command can arrive twice.
struct Forwarding<const UNIQUE_REQUESTS: bool = false> {
    io: Io,
    store: Store,
    node: RawNode<MemoryStorage>,
    commands: BTreeSet<Bytes>,
    /// The ticks until each write times out.
    writes: BTreeMap<u64, u32>,
    reads: Pending<u64>,
}

fn key(index: Index) -> Vec<u8> {
    [&[0], &index.get().to_be_bytes()[..]].concat()
}

fn encoded<T>(value: &T, encode: fn(&T, &mut BytesMut)) -> Option<Vec<u8>> {
    let mut buffer = BytesMut::new();
    encode(value, &mut buffer);
    Some(buffer.into())
}

impl<const UNIQUE_REQUESTS: bool> Forwarding<UNIQUE_REQUESTS> {
    /// Returns the number by which this process recognises its entries.
    fn origin(&self) -> u64 {
        match MISTAKE.get() {
            Mistake::NoOrigin => 0,
            Mistake::NodeAsOrigin => self.io.id().get(),
            Mistake::None | Mistake::NoTimeout => self.io.seed(),
        }
    }

    fn write(&mut self, ready: &Ready) -> Outcome {
        let replaced = ready.entries.first().map_or(Index::LIMIT, |entry| entry.index);
        let old = self.store.range(key(replaced)..key(Index::LIMIT)).into_iter().map(|(key, _)| (key, None));
        let new = ready.entries.iter().map(|entry| (key(entry.index), encoded(entry, wire::encode_entry)));
        let state = ready.hard_state.map(|it| (b"state".to_vec(), encoded(&it, wire::encode_hard_state)));
        self.store.write(old.chain(new).chain(state), ready.must_sync)?;
        Ok(self.node.storage_mut().persist(ready)?)
    }
}

impl<const UNIQUE_REQUESTS: bool> EventLoop for Forwarding<UNIQUE_REQUESTS> {
    type Storage = MemoryStorage;
    type State = BTreeSet<Bytes>;

    const CHECKSUMS: bool = false;
    const SNAPSHOTS: bool = false;
    const UNIQUE_REQUESTS: bool = UNIQUE_REQUESTS;

    fn start(io: Io) -> Outcome<Self> {
        let store = io.database("log")?;
        store.flush()?;
        let mut log = MemoryStorage::new_cluster(io.initial_voters());
        log.set_hard_state(wire::decode_hard_state(store.get(b"state").unwrap_or_default().into())?);
        for (_, value) in store.range(..key(Index::LIMIT)) {
            log.append(&[wire::decode_entry(value.into())?].into())?;
        }
        let config = Config { forward_proposals: true, ..Config::new(io.id(), io.seed()) };
        let node = RawNode::builder(config).commit_on_followers(true).start(log)?;
        let (commands, writes, reads) = Default::default();
        Ok(Forwarding { io, store, node, commands, writes, reads })
    }

    fn handle(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => {
                self.node.tick();
                self.writes.retain(|request, ticks| {
                    *ticks -= u32::from(MISTAKE.get() != Mistake::NoTimeout);
                    if *ticks == 0 {
                        self.io.reply(*request, Reply::Unknown);
                    }
                    *ticks > 0
                });
            }
            Input::Message(message) => {
                self.node.step(message).or_else(|it| if it.is_fatal() { Err(it) } else { Ok(()) })?;
            }
            Input::Write(request, command) => {
                let envelope = [&self.origin().to_be_bytes()[..], &request.to_be_bytes(), &command].concat();
                match self.node.propose(envelope.into()) {
                    Ok(_) => _ = self.writes.insert(request, 30),
                    Err(_) => self.io.reply(request, Reply::Failed),
                }
            }
            Input::Read(request) => self.reads.read(&mut self.node, ReadMode::Quorum, request),
            _ => {}
        }
        Ok(())
    }

    fn work(&mut self) -> Outcome {
        while self.node.has_ready() {
            if self.node.role() == RoleKind::Leader {
                LEADERS_COMMIT.set(self.node.commit_index());
            }
            let mut ready = self.node.ready();
            ready.messages.drain(..).for_each(|message| self.io.send(message));
            self.write(&ready)?;
            ready.persisted_messages.drain(..).for_each(|message| self.io.send(message));
            self.reads.on_ready(&ready);
            // So only a write that is lost while its leader stays needs the timeout.
            if ready.soft_state.is_some() {
                take(&mut self.writes).into_keys().for_each(|request| self.io.reply(request, Reply::Unknown));
            }
            for entry in &ready.committed_entries {
                let Some(mut data) = entry.data().cloned() else { continue };
                let (origin, request) = (data.try_get_u64()?, data.try_get_u64()?);
                self.commands.insert(data);
                if origin == self.origin() && self.writes.remove(&request).is_some() {
                    ANSWERED_FIRST.set(ANSWERED_FIRST.get() + u32::from(entry.index > LEADERS_COMMIT.get()));
                    self.io.reply(request, Reply::Written);
                }
            }
            self.node.advance(ready)?;
        }
        while let Some((request, result)) = self.reads.next_read(self.node.applied_index()) {
            let value = Reply::Value(Self::query(&self.commands));
            self.io.reply(request, result.map_or(Reply::Failed, |()| value));
        }
        Ok(())
    }

    fn node(&self) -> &RawNode<MemoryStorage> {
        &self.node
    }

    fn state(&self) -> BTreeSet<Bytes> {
        self.commands.clone()
    }

    fn command(command: Command) -> Bytes {
        command.value().to_string().into()
    }

    fn unwrap(data: &Bytes) -> Vec<Bytes> {
        vec![data.slice(16..)]
    }

    fn apply(commands: &mut BTreeSet<Bytes>, command: &Bytes) {
        commands.insert(command.clone());
    }

    fn query(commands: &BTreeSet<Bytes>) -> String {
        commands.len().to_string()
    }
}

#[test]
fn a_follower_may_answer_a_write_before_its_leader_has_committed_it() {
    raft_kit::test::<Forwarding>(0..20);
    assert!(ANSWERED_FIRST.get() > 0);
}

#[test]
fn the_short_runs_name_each_mistake_with_forwarded_writes() {
    for (mistake, duty, advice) in [
        (Mistake::NoTimeout, Duty::AnswerWrites, "give each node a timeout"),
        (Mistake::NoOrigin, Duty::MatchWrites, "may use the same number"),
        (Mistake::NodeAsOrigin, Duty::MatchWrites, "may use the same number"),
    ] {
        MISTAKE.set(mistake);
        let report = short_report::<Forwarding>();
        let is_named = report.starts_with(&format!("neglected duty `{duty}`"));
        assert!(is_named && report.contains(advice), "{mistake:?}: {report}");
    }
}

#[test]
fn a_server_with_unique_requests_needs_no_origin() {
    MISTAKE.set(Mistake::NoOrigin);
    raft_kit::test::<Forwarding<true>>(0..0);
}

#[test]
fn numbers_repeat_only_in_a_plan_that_says_so() {
    MISTAKE.set(Mistake::NoOrigin);
    let steps = "elect, wait 2, isolate follower, write follower, heal, write leader";
    let run = |start| format!("{start}, {steps}").parse::<Plan>().unwrap().run::<Forwarding>();
    run("seed 0 v5").unwrap();
    assert_eq!(run("seed 0 v5, reuse-numbers").unwrap_err().duty(), Some(Duty::MatchWrites));
}
