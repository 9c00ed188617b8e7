//! Runs simulated clusters on state machines with faults. A correct state machine passes, and each fault is
//! reported.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::{ConfState, Index, NodeId};
use raft_sim::invariant::Invariant;
use raft_sim::parts::{Command, Parts, StateMachine};
use raft_sim::simulation::run_bytes_with;
use raft_sim::{Failure, Options, Report, run_with};

use crate::inputs::inputs;

/// The ways in which the state machine can be faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Its answers are random.
    AnswersByChance,
    /// Its state is random.
    ChangesByChance,
    /// Repeated commands take effect again, however old they are.
    AppliesAgain,
    /// If a client repeats its latest command, it takes effect again and gets a new answer.
    AnswersAgain,
    /// Snapshots lack the sessions.
    ForgetsSessions,
    /// Snapshots can't be restored.
    RestoresNothing,
}

/// A number, and for each client the last sequence number with its answer.
#[derive(Debug, Default)]
struct Register {
    fault: Option<Fault>,
    value: u64,
    applied: u64,
    sessions: BTreeMap<u64, (u64, u64)>,
}

impl Register {
    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }
}

impl StateMachine for Register {
    type Error = &'static str;

    fn write(command: Command, padding: usize) -> Bytes {
        let mut data = BytesMut::with_capacity(24 + padding);
        data.put_u64(u64::from(command.client));
        data.put_u64(u64::from(command.sequence));
        data.put_u64(command.value());
        data.put_bytes(7, padding);
        data.freeze()
    }

    fn apply(&mut self, _: Index, mut command: Bytes) -> Bytes {
        let (client, sequence, value) = (command.get_u64(), command.get_u64(), command.get_u64());
        let last = self.sessions.get(&client).copied().filter(|_| !self.has(Fault::AppliesAgain));
        let answer = match last {
            Some((last, answer)) if sequence == last && !self.has(Fault::AnswersAgain) => answer,
            Some((last, _)) if sequence < last => 0,
            _ => {
                self.applied += 1;
                self.value = value;
                self.sessions.insert(client, (sequence, self.applied));
                self.applied
            }
        };
        if self.has(Fault::ChangesByChance) {
            self.applied = RandomState::new().hash_one(0) >> 1;
        }
        let chance = if self.has(Fault::AnswersByChance) { RandomState::new().hash_one(0) } else { 0 };
        Bytes::copy_from_slice(&(answer ^ chance).to_be_bytes())
    }

    fn read(&self) -> Option<u64> {
        Some(self.value)
    }

    fn snapshot(&mut self) -> Bytes {
        let mut data = BytesMut::new();
        data.put_u64(self.value);
        data.put_u64(self.applied);
        for (client, (sequence, answer)) in
            self.sessions.iter().filter(|_| self.fault != Some(Fault::ForgetsSessions))
        {
            data.put_u64(*client);
            data.put_u64(*sequence);
            data.put_u64(*answer);
        }
        data.freeze()
    }

    fn restore(&mut self, mut state: &[u8]) -> Result<(), &'static str> {
        if self.has(Fault::RestoresNothing) {
            return Err("the snapshot is corrupt");
        }
        (self.value, self.applied) = (state.get_u64(), state.get_u64());
        self.sessions.clear();
        while !state.is_empty() {
            let (client, sequence, answer) = (state.get_u64(), state.get_u64(), state.get_u64());
            self.sessions.insert(client, (sequence, answer));
        }
        Ok(())
    }

    /// Covers the whole state, not only the parts that a snapshot holds.
    fn digest(&mut self) -> u64 {
        let sessions =
            self.sessions.iter().flat_map(|(client, (sequence, answer))| [client, sequence, answer]);
        sessions.fold(self.value ^ self.applied, |hash, word| raft_sim::hash::mix(hash, *word))
    }
}

#[derive(Clone, Copy)]
struct Registers(Option<Fault>);

impl Parts for Registers {
    type Machine = Register;
    type Storage = ();

    fn machine(&self, _: NodeId) -> Register {
        Register { fault: self.0, ..Register::default() }
    }

    fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
        Ok(())
    }
}

fn first_failure(fault: Option<Fault>, seeds: u64) -> Result<Report, Box<Failure>> {
    let mut sum = Report::default();
    for seed in 60_000..60_000 + seeds {
        sum.add(&run_with(seed, &Options::default(), &Registers(fault))?);
    }
    Ok(sum)
}

#[test]
fn a_state_machine_without_a_fault_passes() {
    let sum = first_failure(None, cases::of(30)).unwrap_or_else(|failure| panic!("{failure}"));
    let [snapshots, crashes, changes] = [50, 300, 50].map(cases::of);
    assert!(sum.snapshots > snapshots && sum.crashes > crashes && sum.changes > changes, "{sum:?}");
}

#[test]
fn a_state_machine_fault_is_reported_with_its_seed() {
    let faults = [
        (Fault::AnswersByChance, Invariant::StateMachineSafety, "answers"),
        (Fault::ChangesByChance, Invariant::StateMachineSafety, "has another state after"),
        (Fault::AppliesAgain, Invariant::Linearizability, ""),
        (Fault::AnswersAgain, Invariant::Linearizability, "answers a repeated command"),
        (
            Fault::ForgetsSessions,
            Invariant::StateMachineSafety,
            "has another state after restoring the snapshot at",
        ),
        (Fault::RestoresNothing, Invariant::SnapshotContents, "can't restore the snapshot at"),
    ];
    for (fault, invariant, words) in faults {
        let failure = first_failure(Some(fault), 30).expect_err(&format!("{fault:?} passes"));
        assert_eq!(failure.violation.invariant, invariant, "{fault:?}: {failure}");
        let text = failure.to_string();
        let reason = text.lines().next().unwrap();
        let seed = format!("seed {} at", failure.seed);
        assert!(reason.starts_with(&seed) && reason.contains(words), "{fault:?}: {reason}");
    }
}

/// The short schedule fails with the same parts and passes with the simulator's own.
#[test]
fn a_failure_of_a_state_machine_is_reduced_to_a_short_schedule() {
    let parts = Registers(Some(Fault::ChangesByChance));
    let options = Options { seconds: 20, nodes: Some(3), changes: Some(false), ..Options::default() };
    let failure = (60_011..60_200).find_map(|seed| run_with(seed, &options, &parts).err()).unwrap();
    let short = failure.shrink_with(&parts).unwrap();
    let whole = failure.schedule.as_ref().unwrap();
    // The failure needs at least an election by all three nodes, and a write that two of them apply.
    assert!(short.len() < whole.len() / 3, "{} of {}:\n{short}", short.len(), whole.len());
    let again = raft_sim::simulation::replay_with(&short, &parts).unwrap_err();
    assert_eq!(again.violation.invariant, failure.violation.invariant);
    raft_sim::simulation::replay(&short).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_state_machine_without_a_fault_passes_with_any_bytes() {
    let mut sum = Report::default();
    for data in inputs(60) {
        sum.add(&run_bytes_with(&data, &Registers(None)).unwrap_or_else(|failure| panic!("{failure}")));
    }
    assert!(sum.committed > 100 && sum.crashes > 10, "{sum:?}");
}

#[test]
fn bytes_find_the_faults_of_a_state_machine() {
    let faults = [
        (Fault::AnswersByChance, Invariant::StateMachineSafety),
        (Fault::ChangesByChance, Invariant::StateMachineSafety),
        (Fault::AppliesAgain, Invariant::Linearizability),
        (Fault::AnswersAgain, Invariant::Linearizability),
        (Fault::ForgetsSessions, Invariant::StateMachineSafety),
        (Fault::RestoresNothing, Invariant::SnapshotContents),
    ];
    for (fault, invariant) in faults {
        let parts = Registers(Some(fault));
        let failure = inputs(200).find_map(|data| run_bytes_with(&data, &parts).err());
        let failure = failure.unwrap_or_else(|| panic!("{fault:?} passes"));
        assert_eq!(failure.violation.invariant, invariant, "{fault:?}: {failure}");
        assert!(!failure.trail.is_empty() && failure.schedule.is_some());
    }
}
