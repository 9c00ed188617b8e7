//! The kit accepts a loop that answers writes on any node, with `commit_on_followers`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{Config, Index, MemoryStorage, Pending, RawNode, ReadMode, Ready, RoleKind};
use raft_kit::{Command, EventLoop, Input, Io, Reply, Store};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

thread_local! {
    /// The commit index of the leader that worked last.
    static LEADERS_COMMIT: Cell<Index> = const { Cell::new(Index::ZERO) };
    /// The number of writes that a follower has answered beyond that index.
    static ANSWERED_FIRST: Cell<u32> = const { Cell::new(0) };
}

/// Its state is a set, because a forwarded command can arrive twice.
struct Forwarding {
    io: Io,
    store: Store,
    node: RawNode<MemoryStorage>,
    commands: BTreeSet<Bytes>,
    /// The command of each request that waits, and the ticks until it times out.
    writes: BTreeMap<u64, (Bytes, u32)>,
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

impl Forwarding {
    fn write(&mut self, ready: &Ready) -> Outcome {
        let replaced = ready.entries.first().map_or(Index::LIMIT, |entry| entry.index);
        let old = self.store.range(key(replaced)..key(Index::LIMIT)).into_iter().map(|(key, _)| (key, None));
        let new = ready.entries.iter().map(|entry| (key(entry.index), encoded(entry, wire::encode_entry)));
        let state = ready.hard_state.map(|it| (b"state".to_vec(), encoded(&it, wire::encode_hard_state)));
        self.store.write(old.chain(new).chain(state), ready.must_sync)?;
        Ok(self.node.storage_mut().persist(ready)?)
    }
}

impl EventLoop for Forwarding {
    type Storage = MemoryStorage;
    type State = BTreeSet<Bytes>;

    const CHECKSUMS: bool = false;
    const SNAPSHOTS: bool = false;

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
                self.writes.retain(|request, (_, ticks)| {
                    *ticks -= 1;
                    if *ticks == 0 {
                        self.io.reply(*request, Reply::Unknown);
                    }
                    *ticks > 0
                });
            }
            Input::Message(message) => {
                self.node.step(message).or_else(|it| if it.is_fatal() { Err(it) } else { Ok(()) })?;
            }
            Input::Write(request, command) => match self.node.propose(command.clone()) {
                Ok(_) => _ = self.writes.insert(request, (command, 30)),
                Err(_) => self.io.reply(request, Reply::Failed),
            },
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
            for entry in &ready.committed_entries {
                let Some(command) = entry.data() else { continue };
                self.commands.insert(command.clone());
                let done = self.writes.iter().filter(|(_, (it, _))| it == command);
                for request in Vec::from_iter(done.map(|(request, _)| *request)) {
                    self.writes.remove(&request);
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
