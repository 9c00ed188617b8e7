//! Tests a ledger: a state machine that has commands of its own, and a rule that must always hold.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::{ConfState, Index, NodeId};
use raft_sim::invariant::Invariant;
use raft_sim::parts::{Command, Parts, StateMachine};
use raft_sim::{Failure, Options, run_with};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A repeated command takes effect again.
    RunsTwice,
    /// A transfer takes one unit more than it gives.
    LosesMoney,
}

#[derive(Default)]
struct Ledger {
    fault: Option<Fault>,
    deposited: u64,
    accounts: [u64; 3],
    /// The last sequence number of each client, and the answer.
    sessions: BTreeMap<u8, (u32, u64)>,
}

impl Ledger {
    /// Moves money between two accounts, as far as there is any. Returns the balance of the second one.
    fn transfer(&mut self, from: usize, to: usize, amount: u64) -> u64 {
        let amount = amount.min(self.accounts[from]);
        let lost = u64::from(self.fault == Some(Fault::LosesMoney));
        self.accounts[from] -= amount;
        self.accounts[to] += amount.saturating_sub(lost);
        self.accounts[to]
    }

    fn deposit(&mut self, to: usize, amount: u64) -> u64 {
        self.deposited += amount;
        self.accounts[to] += amount;
        self.accounts[to]
    }
}

impl StateMachine for Ledger {
    type Error = bytes::TryGetError;

    fn write(command: Command, padding: usize) -> Bytes {
        let (mut rng, mut data) = (command.rng(), BytesMut::new());
        data.put_u8(command.client);
        data.put_u32(command.sequence);
        data.put_u8(rng.u8(0..2));
        data.put_u8(rng.u8(0..3));
        data.put_u8(rng.u8(0..3));
        data.put_u64(rng.u64(1..100));
        data.put_bytes(0, padding);
        data.freeze()
    }

    fn apply(&mut self, _: Index, mut command: Bytes) -> Bytes {
        let (client, sequence) = (command.get_u8(), command.get_u32());
        let known = self.sessions.get(&client).filter(|_| self.fault != Some(Fault::RunsTwice));
        let answer = match known {
            Some((last, answer)) if sequence <= *last => *answer,
            _ => {
                let [is_transfer, from, to] = [(); 3].map(|()| usize::from(command.get_u8()));
                let amount = command.get_u64();
                let answer =
                    if is_transfer == 1 { self.transfer(from, to, amount) } else { self.deposit(to, amount) };
                self.sessions.insert(client, (sequence, answer));
                answer
            }
        };
        Bytes::copy_from_slice(&answer.to_be_bytes())
    }

    fn read(&self) -> Option<u64> {
        None
    }

    fn check(&self) -> Result<(), String> {
        let sum: u64 = self.accounts.iter().sum();
        if sum == self.deposited { Ok(()) } else { Err(format!("{sum} of {} are left", self.deposited)) }
    }

    fn snapshot(&mut self) -> Bytes {
        let mut data = BytesMut::new();
        data.put_u64(self.deposited);
        self.accounts.iter().for_each(|balance| data.put_u64(*balance));
        for (client, (sequence, answer)) in &self.sessions {
            data.put_u8(*client);
            data.put_u32(*sequence);
            data.put_u64(*answer);
        }
        data.freeze()
    }

    fn restore(&mut self, mut state: &[u8]) -> Result<(), bytes::TryGetError> {
        self.deposited = state.try_get_u64()?;
        for balance in &mut self.accounts {
            *balance = state.try_get_u64()?;
        }
        self.sessions.clear();
        while !state.is_empty() {
            self.sessions.insert(state.try_get_u8()?, (state.try_get_u32()?, state.try_get_u64()?));
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Ledgers(Option<Fault>);

impl Parts for Ledgers {
    type Machine = Ledger;
    type Storage = ();

    fn machine(&self, _: NodeId) -> Ledger {
        Ledger { fault: self.0, ..Ledger::default() }
    }

    fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
        Ok(())
    }
}

fn first_failure(fault: Option<Fault>) -> Option<Box<Failure>> {
    let seeds = if fault.is_some() { 30 } else { cases::of(30) };
    (1..=seeds).find_map(|seed| run_with(seed, &Options::default(), &Ledgers(fault)).err())
}

#[test]
fn a_correct_ledger_passes() {
    if let Some(failure) = first_failure(None) {
        panic!("{failure}");
    }
}

#[test]
fn a_ledger_that_runs_repeated_commands_twice_is_found() {
    let failure = first_failure(Some(Fault::RunsTwice)).unwrap();
    assert_eq!(failure.violation.invariant, Invariant::Linearizability, "{failure}");
}

#[test]
fn a_ledger_that_loses_money_is_found() {
    let failure = first_failure(Some(Fault::LosesMoney)).unwrap();
    assert_eq!(failure.violation.invariant, Invariant::StateMachineSafety, "{failure}");
}
