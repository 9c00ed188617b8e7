//! Mistakes that need several rare events in a row on one node, to compare the fuzzer with random seeds.
//!
//! Each event on the way runs code of its own, as a flag that one branch sets and another one reads does. Any
//! other rare event, or a restart, clears the flags. After the last event, the counter counts once too often.

use std::cell::Cell;
use std::error::Error;
use std::hint::black_box;

use raft_core::{Body, Bytes, MemoryStorage, RawNode, RoleKind};
use raft_kit::{Command, EventLoop, Input, Io};

use crate::counter::counter::Counter;
use crate::counter::glue::Simulated as Correct;
use Event::{Changes, Leads, Restores, StartsEmpty, Truncates};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    StartsEmpty,
    Leads,
    Truncates,
    Restores,
    /// A learner is added or promoted.
    Changes,
}

pub(crate) const MISTAKES: [(&str, &[Event]); 6] = [
    ("rare/wiped-leader", &[StartsEmpty, Restores, Leads, Truncates, Restores]),
    ("rare/deposed-twice", &[Leads, Truncates, Leads, Truncates, Changes]),
    ("rare/snapshots-between-changes", &[Restores, Changes, Restores, Changes, Restores]),
    ("rare/leader-after-snapshots", &[Restores, Leads, Restores, Leads, Restores]),
    ("rare/changes-under-two-leaders", &[Changes, Leads, Truncates, Changes, Restores]),
    (
        "rare/ten-events",
        &[Leads, Truncates, Restores, Leads, Restores, Leads, Truncates, Leads, Truncates, Restores],
    ),
];

thread_local! {
    pub(crate) static EVENTS: Cell<&'static [Event]> = const { Cell::new(MISTAKES[0].1) };
}

pub(crate) struct Simulated {
    server: Correct,
    /// The number of the mistake's events that have just happened.
    stage: usize,
}

const STAGES: [fn() -> usize; 10] = [
    reach::<1>,
    reach::<2>,
    reach::<3>,
    reach::<4>,
    reach::<5>,
    reach::<6>,
    reach::<7>,
    reach::<8>,
    reach::<9>,
    reach::<10>,
];

#[inline(never)]
fn reach<const STAGE: usize>() -> usize {
    black_box(STAGE)
}

impl Simulated {
    fn note(&mut self, has_happened: bool, event: Event) {
        let events = EVENTS.get();
        if has_happened && self.stage < events.len() {
            let from = [self.stage, 0].into_iter().find(|stage| events[*stage] == event);
            self.stage = from.map_or(0, |it| STAGES[it]());
        }
    }
}

#[rustfmt::skip]
impl EventLoop for Simulated {
    type Storage = MemoryStorage;
    type State = Counter;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        let mut new = Simulated { server: Correct::start(io)?, stage: 0 };
        new.note(new.node().membership().is_empty(), StartsEmpty);
        Ok(new)
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        let is_snapshot = matches!(&input, Input::Message(it) if matches!(it.body, Body::InstallSnapshot(_)));
        let (role, last) = (self.node().role(), self.node().inspect().last_position());
        self.server.handle(input)?;
        self.note(role != RoleKind::Leader && self.node().role() == RoleKind::Leader, Leads);
        let is_replaced = self.node().inspect().term_at(last.index) != Some(last.term);
        self.note(is_replaced, if is_snapshot { Restores } else { Truncates });
        Ok(())
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> {
        let count = |it: &Self| it.node().membership().learners().len();
        let before = count(self);
        self.server.work()?;
        self.note(count(self) != before, Changes);
        Ok(())
    }
    fn node(&self) -> &RawNode<MemoryStorage> { self.server.node() }
    fn state(&self) -> Counter {
        let mut counter = self.server.state();
        counter.count += u64::from(self.stage == EVENTS.get().len());
        counter
    }
    fn command(write: Command) -> Bytes { Correct::command(write) }
    fn apply(counter: &mut Counter, command: &Bytes) { counter.apply(command) }
    fn query(counter: &Counter) -> String { Correct::query(counter) }
}
