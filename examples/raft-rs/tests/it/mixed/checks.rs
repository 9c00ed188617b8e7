//! The invariants of the simulator in `fuzz/sim` that concern messages, writes and applied entries.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, HardState, Message, MessageType};

use super::disk::{Machine, Stored};

#[derive(Default)]
pub struct Checks {
    leaders: BTreeMap<u64, u64>,
    /// By voter and term.
    votes: BTreeMap<(u64, u64), u64>,
    /// By index and term: each entry that was ever stored, and the term before it.
    entries: BTreeMap<(u64, u64), (Entry, u64)>,
    /// By index: the state, and a term in which it was committed already.
    states: BTreeMap<u64, (Machine, u64)>,
    /// The last applied index at the beginning of each read.
    reads: Vec<u64>,
    pub confirmed_reads: usize,
    pub restored: usize,
    pub overlapping_writes: usize,
}

impl Checks {
    pub fn new(first: &Machine) -> Checks {
        Checks { states: [(first.index, (first.clone(), first.term))].into(), ..Checks::default() }
    }

    /// Returns the newest state that any node has reached.
    pub fn newest(&self) -> &Machine {
        &self.states.last_key_value().unwrap().1.0
    }

    pub fn begin_read(&mut self) -> u64 {
        self.reads.push(self.newest().index);
        self.reads.len() as u64 - 1
    }

    pub fn on_read(&mut self, number: u64, index: u64) {
        assert!(index >= self.reads[number as usize], "a read is linearizable");
        self.confirmed_reads += 1;
    }

    pub fn on_applied(&mut self, state: &Machine, term: u64) {
        let (first, _) = self.states.entry(state.index).or_insert((state.clone(), term));
        assert_eq!(first, state, "State Machine Safety");
    }

    pub fn on_restored(&mut self, state: &Machine) {
        assert_eq!(&self.states[&state.index].0, state, "a snapshot is the state at its index");
        self.restored += 1;
    }

    pub fn on_appended(&mut self, entry: &Entry, disk: &Stored) {
        let found = (entry.clone(), disk.term(entry.index - 1).unwrap());
        let first = self.entries.entry((entry.index, entry.term)).or_insert(found.clone());
        assert_eq!(*first, found, "Log Matching");
    }

    pub fn on_hard_state(&self, old: &HardState, new: &HardState, must_sync: bool) {
        assert!(new.term >= old.term && new.commit >= old.commit, "terms and commit indexes only grow");
        assert!(new.term > old.term || old.vote == 0 || new.vote == old.vote, "a vote stays for its term");
        assert!(must_sync || (new.term, new.vote) == (old.term, old.vote), "terms and votes are synced");
    }

    pub fn on_leader(&mut self, id: u64, term: u64, disk: &Stored) {
        assert_eq!(*self.leaders.entry(term).or_insert(id), id, "Election Safety");
        let (earlier, _) = self.states.values().rfind(|(_, committed_in)| *committed_in <= term).unwrap();
        assert!(disk.holds(earlier.index, earlier.term), "Leader Completeness");
    }

    pub fn on_sent(&mut self, id: u64, message: &Message, disk: &Stored) {
        let state = &disk.hard_state;
        let voted_for = match message.get_msg_type() {
            MessageType::MsgRequestVoteResponse if !message.reject => message.to,
            MessageType::MsgRequestVote | MessageType::MsgAppend | MessageType::MsgSnapshot => id,
            MessageType::MsgAppendResponse if !message.reject && message.term >= state.term => {
                return assert!(message.index <= disk.last(), "only durable entries are acknowledged");
            }
            _ => return,
        };
        assert_eq!(
            *self.votes.entry((id, message.term)).or_insert(voted_for),
            voted_for,
            "one vote per term"
        );
        let is_durable = state.term > message.term || (state.term, state.vote) == (message.term, voted_for);
        assert!(is_durable, "a vote is durable before another node hears of it");
    }
}
