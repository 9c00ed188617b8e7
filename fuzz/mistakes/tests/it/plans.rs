//! The text of plans, their versions, and the plans of a fuzzer's inputs.

use std::cell::Cell;
use std::error::Error;

use bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{RawNode, SnapshotMetadata};
use raft_kit::hash::mix;
use raft_kit::{Command, EventLoop, Input, Io, Plan, fuzz, mutate};

use crate::pipeline;

thread_local! {
    static DIGEST: Cell<u64> = const { Cell::new(1) };
    static DRAW: Cell<u64> = const { Cell::new(0) };
    static COPIES: Cell<u64> = const { Cell::new(0) };
}

fn note(bytes: &[u8]) {
    DIGEST.set(bytes.iter().fold(DIGEST.get(), |hash, byte| mix(hash, (*byte).into())));
}

/// Hashes all that happens to a loop and its copies.
struct Watched<L>(L);

#[rustfmt::skip]
impl<L: EventLoop> EventLoop for Watched<L> {
    type Storage = L::Storage;
    type State = L::State;

    const CHECKSUMS: bool = L::CHECKSUMS;
    const SESSIONS: bool = L::SESSIONS;
    const THREADS: usize = L::THREADS;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        COPIES.set(COPIES.get() + u64::from(io.is_copy()));
        for directory in [&io, &io.directory("raft")] {
            directory.list().iter().for_each(|name| note(&directory.read(name).unwrap()));
        }
        L::start(io).map(Watched)
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> {
        let mut bytes = BytesMut::from(&[self.node().id().get() as u8][..]);
        if let Input::Message(message) = &input {
            wire::encode_message(message, &mut bytes);
        }
        note(&bytes);
        self.0.handle(input)
    }
    fn background(&mut self, thread: usize) -> Result<bool, Box<dyn Error>> {
        note(&[thread as u8]);
        self.0.background(thread)
    }
    fn work(&mut self) -> Result<(), Box<dyn Error>> { self.0.work() }
    fn node(&self) -> &RawNode<L::Storage> { self.0.node() }
    fn state(&self) -> L::State { self.0.state() }
    fn command(command: Command) -> Bytes {
        DRAW.set(Command { client: 0, sequence: 1 }.rng().u64(..));
        L::command(command)
    }
    fn apply(state: &mut L::State, command: &Bytes) { L::apply(state, command) }
    fn query(state: &L::State) -> String { L::query(state) }
    fn empty_snapshot(metadata: &SnapshotMetadata) -> Option<Bytes> { L::empty_snapshot(metadata) }
}

#[test]
fn the_plans_of_a_version_keep_their_runs() {
    for plan in (0..12).map(Plan::from_seed) {
        plan.run::<Watched<raft_example_journal::glue::Simulated>>().unwrap();
        plan.run::<Watched<pipeline::Simulated>>().unwrap();
    }
    assert_eq!(
        (Plan::from_seed(0).to_string().split([' ', ',']).nth(2), DIGEST.get()),
        (Some("v5"), 10_012_440_032_606_881_267),
        "If the kit, the core or `DiskStorage` gives a released plan another run, raise `VERSION` in raft-kit \
         and say so in the changelog. Then update this digest."
    );
}

#[test]
fn a_plan_of_another_version_is_refused() {
    let error = "seed 1 v0, elect".parse::<Plan>().unwrap_err();
    assert!(error.contains("can't repeat the faults of v0"), "{error}");
    for text in ["seed 1, elect", "seed 1 v1, elect", "seed 1 v2, elect"] {
        assert_eq!(text.parse::<Plan>().unwrap().to_string(), "seed 1, elect");
    }
}

#[test]
fn plans_are_read_as_they_are_printed() {
    for plan in (0..20).map(Plan::from_seed) {
        assert_eq!(plan.to_string().parse(), Ok(plan));
    }
    for text in ["", "elect", "seed 1, crash 0", "seed 1, crash 6", "seed 1, wait 256", "seed 1, jump 2"] {
        assert!(text.parse::<Plan>().is_err(), "{text}");
    }
}

#[test]
fn a_changed_byte_leaves_the_other_steps() {
    let text = |data: &[u8]| Plan::from_bytes(data).to_string();
    let before = text(&[5, 20]);
    let after = text(&[5, 20, 13, 30]).strip_prefix(&before).unwrap().to_owned();
    for plan in (0..=255).map(|byte| text(&[5, 20, byte, 13, 30])) {
        assert!(plan.starts_with(&before) && plan.ends_with(&after), "{plan}");
    }
}

#[test]
fn the_fuzzer_starts_no_copy_twice() {
    let copies = |data| {
        fuzz::<Watched<pipeline::Simulated>>(data);
        COPIES.take()
    };
    assert!(copies(&[5, 13, 30]) > 0);
    assert_eq!(copies(&[5, 13, 30]), 0);
    assert!(copies(&[5, 13, 30, 0]) > 0);
}

#[test]
fn mutations_stay_within_their_limit() {
    for limit in [0, 1, 2, 7, 100] {
        let (mut data, mut size) = ([0; 100], limit);
        for seed in 0..2_000 {
            size = mutate(&mut data, size, limit, seed);
            assert!((limit.min(1)..=limit).contains(&size), "{size} of {limit} with seed {seed}");
        }
    }
}

#[test]
fn commands_vary_with_the_seed_and_the_input_but_not_in_an_earlier_plan() {
    let draw = |plan: Plan| plan.run::<Watched<pipeline::Simulated>>().map(|_| DRAW.get()).unwrap();
    let earlier = draw("seed 7 v1, elect, write leader".parse().unwrap());
    assert_eq!(earlier, Command { client: 0, sequence: 1 }.rng().u64(..));
    let plans =
        [Plan::from_seed(1), Plan::from_seed(2), Plan::from_bytes(&[5, 1]), Plan::from_bytes(&[5, 2])];
    assert_eq!(std::collections::BTreeSet::from_iter(plans.map(draw).into_iter().chain([earlier])).len(), 5);
}
