//! The invariants of the simulator that concern the state of a running node, before and after each event.

use std::collections::BTreeMap;

use raft::eraftpb::ConfState;

use super::disk::Disk;

/// The state of a node, as both libraries show it.
#[derive(Clone, Debug)]
pub struct View {
    pub id: u64,
    pub term: u64,
    pub vote: u64,
    pub leads: bool,
    /// The term and the index of the last entry, and of the last committed one.
    pub last: (u64, u64),
    pub commit: (u64, u64),
    pub applied: u64,
    pub members: ConfState,
    /// On a leader, each member and its match index.
    pub matched: Vec<(u64, u64)>,
}

impl View {
    fn is_quorum(&self, agrees: impl Fn(u64) -> bool) -> bool {
        let is_majority = |ids: &[u64]| ids.iter().filter(|id| agrees(**id)).count() * 2 > ids.len();
        let ConfState { voters, voters_outgoing, .. } = &self.members;
        is_majority(voters) && (voters_outgoing.is_empty() || is_majority(voters_outgoing))
    }

    fn is_voter(&self) -> bool {
        self.members.voters.contains(&self.id) || self.members.voters_outgoing.contains(&self.id)
    }
}

pub struct Views {
    /// By id, from 1.
    disks: Vec<Disk>,
    latest: BTreeMap<u64, View>,
    /// By candidate and term: its last entry.
    campaigns: BTreeMap<(u64, u64), (u64, u64)>,
    /// By voter and term.
    votes: BTreeMap<(u64, u64), u64>,
    /// The highest commit index and the highest term of any leader.
    committed: u64,
    newest_term: u64,
    /// The number of starts of our nodes with a log that was ahead of the stored term.
    pub repairs: usize,
}

impl Views {
    /// All disks begin at index 1 or are empty.
    pub fn new(disks: Vec<Disk>) -> Views {
        let (latest, campaigns, votes) = Default::default();
        Views { disks, latest, campaigns, votes, committed: 1, newest_term: 0, repairs: 0 }
    }

    pub fn on_start(&mut self, view: View, is_ours: bool) {
        let disk = self.disks[view.id as usize - 1].0.borrow();
        let mut stored = (disk.hard_state.term, disk.hard_state.vote, disk.last(), disk.machine.index);
        if is_ours && view.last.0 > stored.0 {
            (stored.0, stored.1) = (view.last.0, view.id);
            self.repairs += 1;
        }
        assert_eq!((view.term, view.vote, view.last.1, view.applied), stored, "Faithful Restart");
        self.latest.insert(view.id, view);
    }

    pub fn on_event(&mut self, new: View) {
        let old = self.latest.insert(new.id, new.clone()).unwrap();
        let has_grown = new.term >= old.term && new.commit.1 >= old.commit.1 && new.applied >= old.applied;
        assert!(has_grown, "Monotonicity: {old:?}, {new:?}");
        assert!(new.applied <= new.commit.1 && new.commit.1 <= new.last.1, "Cursor Order: {new:?}");
        if new.vote != 0 && (new.term, new.vote) != (old.term, old.vote) {
            self.on_vote(&old, &new);
        }
        if new.leads {
            self.on_leader(&old, &new);
        }
        assert!(new.commit.1 <= self.committed, "Leaders Commit: {new:?}");
    }

    fn on_vote(&mut self, old: &View, new: &View) {
        self.votes.insert((new.id, new.term), new.vote);
        if new.vote == new.id {
            assert!(old.is_voter() || new.is_voter(), "Voters Campaign: {new:?}");
            self.campaigns.insert((new.id, new.term), old.last);
        } else {
            assert!(
                self.campaigns[&(new.vote, new.term)] >= old.last,
                "Election Restriction: {old:?}, {new:?}"
            );
        }
    }

    fn on_leader(&mut self, old: &View, new: &View) {
        let disk = |id: u64| self.disks[id as usize - 1].0.borrow();
        if old.leads && old.term == new.term {
            assert!(new.last.0 == new.term && new.last >= old.last, "Leader Append-Only: {old:?}, {new:?}");
        } else {
            let has_voted =
                |id| self.votes.get(&(id, new.term)) == Some(&new.id) && disk(id).hard_state.term >= new.term;
            assert!(old.is_quorum(has_voted) || new.is_quorum(has_voted), "Election Quorum: {new:?}");
        }
        if old.leads && new.commit.1 > old.commit.1 {
            assert_eq!(new.commit.0, new.term, "Current-Term Commit: {new:?}");
            let holds = |id| disk(id).holds(new.commit.1, new.commit.0);
            assert!(old.is_quorum(holds) || new.is_quorum(holds), "Quorum Durability: {new:?}");
        }
        if new.term >= self.newest_term {
            let is_stored = |(id, index): &(u64, u64)| *id == new.id || *index <= disk(*id).last();
            assert!(new.matched.iter().all(is_stored), "Match Accuracy: {new:?}");
        }
        (self.committed, self.newest_term) =
            (self.committed.max(new.commit.1), self.newest_term.max(new.term));
    }
}
