//! Three machines with many groups and cold logs, in virtual microseconds. They follow the guide's recipes.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use raft_core::{
    Body, Bytes, Config, Entries, Index, InitialState, MemoryStorage, Message, NodeId, RawNode, RoleKind,
    Snapshot, Storage, StorageError, Term,
};

use super::catch_up::CatchUp;
use super::page_cache::{Fetch, PageCache};
use crate::helpers::id;

pub const MILLISECOND: u64 = 1_000;
pub const SECOND: u64 = 1_000 * MILLISECOND;
/// The speed of a link, which is 1 Gbit/s.
pub const BYTES_PER_MICROSECOND: u64 = 125;
pub const COMMAND: &[u8] = &[0; 64 << 10];
const TICK: u64 = 100 * MILLISECOND;
const DELAY: u64 = 250;

/// A log whose entries only a fetch can read.
pub struct ColdLog {
    pub disk: MemoryStorage,
    cache: PageCache,
    pub calls: Cell<u64>,
}

impl ColdLog {
    fn new(disk: MemoryStorage) -> ColdLog {
        ColdLog { disk, cache: PageCache::default(), calls: Cell::new(0) }
    }

    fn counted(&self) -> &impl Storage {
        self.calls.set(self.calls.get() + 1);
        &self.disk
    }
}

impl Storage for ColdLog {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.counted().initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.counted().first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.counted().last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.counted().term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        self.counted().term(range.start)?;
        self.cache.entries(range, max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.counted().snapshot(at_least, to)
    }
}

/// An ordered connection that loses nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    free_at: u64,
    pub sent_bytes: u64,
    pub most_queued_bytes: u64,
}

enum Event {
    Tick,
    Arrival(usize, Message),
    Loaded(usize, Fetch),
}

pub struct Machine {
    pub groups: Vec<RawNode<ColdLog>>,
    pub is_up: bool,
    /// Whether no group gets ticks.
    pub sleeps: bool,
    pub links: [Link; 3],
    catch_ups: BTreeMap<usize, CatchUp>,
}

pub struct Machines {
    pub now: u64,
    pub all: Vec<Machine>,
    pub pre_votes: u64,
    pub reports_fetches: bool,
    /// By time and order of creation, each with its machine.
    events: BTreeMap<(u64, u64), (usize, Event)>,
    created: u64,
}

pub fn id_of(machine: usize) -> NodeId {
    id(machine as u64 + 1)
}

impl Machines {
    /// Starts the groups. Machine 0 leads all of them.
    pub fn new(groups: usize, seed: u64) -> Machines {
        let machine = |at| {
            let start = |group| {
                let log = ColdLog::new(MemoryStorage::new_cluster((0..3).map(id_of)));
                RawNode::builder(Config::new(id_of(at), seed << 32 | group as u64)).start(log).unwrap()
            };
            let (groups, links, catch_ups) =
                ((0..groups).map(start).collect(), Default::default(), BTreeMap::new());
            Machine { groups, is_up: true, sleeps: false, links, catch_ups }
        };
        let all = (0..3).map(machine).collect();
        let mut machines = Machines {
            now: 0,
            all,
            pre_votes: 0,
            reports_fetches: true,
            events: BTreeMap::new(),
            created: 0,
        };
        (0..3).for_each(|at| machines.plan(at as u64 * TICK / 3, at, Event::Tick));
        machines.call_all(0, |_, node| node.campaign().unwrap());
        machines
            .time_until(|it| it.all.iter().flat_map(|it| &it.groups).all(|it| !it.applied_index().is_zero()));
        machines.run(3 * TICK);
        machines
    }

    pub fn call_all(&mut self, at: usize, call: impl Fn(usize, &mut RawNode<ColdLog>)) {
        for group in 0..self.all[at].groups.len() {
            call(group, &mut self.all[at].groups[group]);
            self.work(at, group);
        }
    }

    pub fn propose(&mut self, at: usize, group: usize, commands: usize) {
        self.all[at].groups[group].propose_batch(vec![Bytes::from_static(COMMAND); commands]).unwrap();
        self.work(at, group);
    }

    /// Lets the other machines pace this one, as they would when its connections break.
    pub fn pace(&mut self, peer: usize) {
        for machine in self.all.iter_mut().filter(|it| it.groups[0].id() != id_of(peer)) {
            machine.catch_ups.insert(peer, CatchUp::begin(id_of(peer), &mut machine.groups));
        }
    }

    /// Starts a machine with empty caches. Its state machines are durable.
    pub fn restart(&mut self, at: usize) {
        self.restart_from(at, Index::LIMIT);
    }

    /// Starts a machine whose states have stored the entries up to `applied` at most.
    pub fn restart_from(&mut self, at: usize, applied: Index) {
        self.events.retain(|_, (to, event)| *to != at || matches!(event, Event::Tick));
        let machine = &mut self.all[at];
        machine.is_up = true;
        machine.catch_ups.clear();
        self.call_all(at, |_, node| {
            let config = node.inspect().config().clone();
            let config = Config { seed: !config.seed, applied: node.applied_index().min(applied), ..config };
            *node = RawNode::builder(config).start(ColdLog::new(node.storage().disk.clone())).unwrap();
        });
    }

    /// Returns the time until the condition holds, in steps of 10 ms.
    pub fn time_until(&mut self, holds: impl Fn(&Machines) -> bool) -> u64 {
        let start = self.now;
        while !holds(self) {
            assert!(self.now - start < 60 * SECOND, "the condition doesn't hold within a minute");
            self.run(10 * MILLISECOND);
        }
        self.now - start
    }

    pub fn run(&mut self, time: u64) {
        let end = self.now + time;
        while let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) {
            self.now = next.key().0;
            let (at, event) = next.remove();
            if matches!(event, Event::Tick) {
                self.plan(self.now + TICK, at, Event::Tick);
            }
            if self.all[at].is_up {
                self.handle(at, event);
                self.resume_groups(at);
            }
        }
        self.now = end;
    }

    fn plan(&mut self, time: u64, at: usize, event: Event) {
        self.created += 1;
        self.events.insert((time, self.created), (at, event));
    }

    fn handle(&mut self, at: usize, event: Event) {
        match event {
            Event::Tick if self.all[at].sleeps => {}
            Event::Tick => self.call_all(at, |_, node| node.tick()),
            Event::Arrival(group, message) => {
                self.all[at].sleeps = false;
                self.all[at].groups[group].step(message).unwrap();
                self.work(at, group);
            }
            Event::Loaded(group, fetch) => {
                let node = &mut self.all[at].groups[group];
                let log = node.storage_mut();
                let page = log.disk.entries(fetch.range.clone(), fetch.max_bytes).unwrap_or_default();
                log.cache.on_loaded(&fetch, page);
                if self.reports_fetches {
                    node.on_entries_fetched();
                }
                self.work(at, group);
            }
        }
    }

    fn resume_groups(&mut self, at: usize) {
        for peer in 0..3 {
            while self.all[peer].is_up
                && let Machine { groups, links, catch_ups, .. } = &mut self.all[at]
                && let Some(catch_up) = catch_ups.get_mut(&peer)
                && let Some(group) = catch_up.resume_next(groups, links[peer].queued_bytes(self.now))
            {
                self.work(at, group);
            }
        }
    }

    fn work(&mut self, at: usize, group: usize) {
        while let Machine { groups, catch_ups, .. } = &mut self.all[at]
            && groups[group].has_ready()
        {
            let node = &mut groups[group];
            let ready = node.ready();
            let log = node.storage_mut();
            let last = Storage::last_index(&log.disk).unwrap();
            if ready.snapshot.is_some() || ready.entries.first().is_some_and(|first| first.index <= last) {
                log.cache.clear();
            }
            log.disk.persist(&ready).unwrap();
            node.advance(&ready).unwrap();
            if ready.soft_state.is_some_and(|state| state.role == RoleKind::Leader) {
                catch_ups.values_mut().for_each(|catch_up| catch_up.on_elected(group));
            }
            for message in ready.messages.into_iter().chain(ready.persisted_messages) {
                self.send(at, group, message);
            }
        }
        for fetch in self.all[at].groups[group].storage_mut().cache.take_fetches() {
            self.plan(self.now + MILLISECOND, at, Event::Loaded(group, fetch));
        }
    }

    fn send(&mut self, at: usize, group: usize, message: Message) {
        self.pre_votes += u64::from(matches!(message.body, Body::PreVote(_)));
        let to = message.to.get() as usize - 1;
        if !self.all[to].is_up {
            return;
        }
        let bytes =
            if let Body::AppendEntries(append) = &message.body { append.entries.encoded_len() } else { 0 };
        let link = &mut self.all[at].links[to];
        link.free_at = link.free_at.max(self.now) + bytes / BYTES_PER_MICROSECOND;
        link.sent_bytes += bytes;
        link.most_queued_bytes = link.most_queued_bytes.max(link.queued_bytes(self.now));
        let arrival = link.free_at + DELAY;
        self.plan(arrival, to, Event::Arrival(group, message));
    }
}

impl Link {
    fn queued_bytes(&self, now: u64) -> u64 {
        self.free_at.saturating_sub(now) * BYTES_PER_MICROSECOND
    }
}
