//! Makes up the observations of a cluster, so that its nodes can do anything.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{
    Body, ConfChangeKind, ConfChangeSingle, ConfChangeV2, ConfState, Entry, Index, LogPosition, Message,
    NodeId, Payload, ReadIndex, ReadIndexReply, RequestVote, RoleKind, Term, VoteReply,
};
use raft_sim::members::Members;
use raft_sim::oracle::proof::{Memory, Proof, Stored};
use raft_sim::violation::Check;

pub fn id(node: usize) -> NodeId {
    NodeId::new(node as u64).unwrap()
}

pub fn at(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term::new(term), Index::new(index))
}

pub fn words(words: &[u64]) -> Bytes {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// Each method reports a step, and returns the verdict of the checks.
pub struct Forge {
    pub proof: Proof,
    /// The configuration that candidates and leaders use.
    pub members: Members,
    disks: [Stored; 5],
}

impl Forge {
    /// Returns a cluster with these voters and one learner. Node 1 leads term 1, and has committed entry 1,
    /// which all voters hold. Only the leader holds entry 2.
    pub fn new(voters: usize) -> Check<Forge> {
        let state =
            ConfState { learners: vec![id(voters + 1)], ..ConfState::of_voters((1..=voters).map(id)) };
        let members = Members::of_state(&state);
        let mut forge =
            Forge { proof: Proof::new(4, (at(0, 0), members)), members, disks: Default::default() };
        forge.elect(1, 1, 2)?;
        forge.append(1)?;
        (2..=voters).try_for_each(|node| forge.copy(node, 1, at(1, 1)))?;
        forge.run(1, RoleKind::Leader, 1)?;
        forge.append(1)?;
        Ok(forge)
    }

    pub fn write(&mut self, node: usize, change: impl FnOnce(&mut Stored)) -> Check {
        change(&mut self.disks[node]);
        self.proof.on_durable(id(node), self.disks[node])
    }

    /// Stores a log in a term.
    pub fn copy(&mut self, node: usize, term: u64, log: LogPosition) -> Check {
        self.write(node, |disk| {
            disk.hard.vote.take_if(|_| disk.hard.term.get() != term);
            (disk.hard.term, disk.log) = (Term::new(term), log);
        })
    }

    /// Replaces a node's disk. The node then catches up.
    pub fn wipe(&mut self, node: usize) -> Check {
        self.proof.on_replaced(id(node));
        self.disks[node] = Stored::default();
        self.write(node, |disk| disk.hard.catching_up = true)
    }

    /// Gives a node a role and a commit index.
    pub fn run(&mut self, node: usize, role: RoleKind, commit: u64) -> Check {
        let Stored { mut hard, log, .. } = self.disks[node];
        hard.commit = Index::new(commit);
        let memory = Memory { hard, log, role, is_full: !hard.catching_up, members: Some(self.members) };
        self.proof.on_call(id(node), memory)
    }

    /// Sends a message in the sender's term.
    pub fn send(&mut self, from: usize, to: usize, body: Body) -> Check {
        self.send_in(self.disks[from].hard.term.get(), from, to, body)
    }

    pub fn send_in(&mut self, term: u64, from: usize, to: usize, body: Body) -> Check {
        let message = Message { from: id(from), to: id(to), term: Term::new(term), body };
        self.proof.on_send(id(from), &message)?;
        self.proof.on_arrival(&message);
        Ok(())
    }

    pub fn campaign(&mut self, node: usize, term: u64) -> Check {
        self.write(node, |disk| (disk.hard.term, disk.hard.vote) = (Term::new(term), Some(id(node))))
    }

    /// Lets a voter store its vote for a candidate.
    pub fn pledge(&mut self, voter: usize, candidate: usize) -> Check {
        let Stored { hard, log, .. } = self.disks[candidate];
        self.send(candidate, voter, Body::RequestVote(RequestVote { last: log, ..RequestVote::default() }))?;
        self.write(voter, |disk| (disk.hard.term, disk.hard.vote) = (hard.term, hard.vote))
    }

    /// Lets a node campaign, and win by the full vote of another.
    pub fn elect(&mut self, node: usize, term: u64, voter: usize) -> Check {
        self.campaign(node, term)?;
        self.pledge(voter, node)?;
        self.send(voter, node, Body::RequestVoteReply(VoteReply::Granted))?;
        self.run(node, RoleKind::Leader, 0)
    }

    /// Lets a leader create an entry and store it.
    pub fn append(&mut self, leader: usize) -> Check {
        let Stored { hard, log, .. } = self.disks[leader];
        let entry = Entry::normal(hard.term, log.index.next(), Bytes::new());
        self.proof.on_entry(id(leader), &entry)?;
        self.write(leader, |disk| disk.log = entry.position())
    }

    /// Lets node 1 create a membership change in term 1, without storing it.
    pub fn change(&mut self, index: u64, kind: ConfChangeKind, node: usize) -> Check {
        let changes = vec![ConfChangeSingle { kind, node: Some(id(node)) }];
        let payload = Payload::ConfChangeV2(Arc::new(ConfChangeV2 { changes, ..ConfChangeV2::default() }));
        self.proof.on_entry(
            id(1),
            &Entry { payload, ..Entry::normal(Term::new(1), Index::new(index), Bytes::new()) },
        )
    }

    /// Lets node 3 lose its disk and ask to catch up, always with the same number.
    pub fn ask(&mut self, is_founder: bool) -> Check {
        self.wipe(3)?;
        let context = words(&[7, u64::from(is_founder)]);
        self.send(3, 1, Body::ReadIndex(ReadIndex { id: 7, context, lease: false }))
    }

    /// Lets node 1 answer that request.
    pub fn answer(&mut self, fence: u64) -> Check {
        let reply = ReadIndexReply { id: 7, context: words(&[7]), index: Index::new(fence) };
        self.send(1, 3, Body::ReadIndexReply(reply))
    }
}
