//! An operator puts the disks back from copies of random moments. Writes may be lost, but a difference that a
//! leader has noticed must not stay.

use raft_proto::AppendEntriesReply;

use super::*;

impl Cluster {
    /// Runs with random faults, copies each disk at some moment, and finally restores the copies.
    fn restore_copies(&mut self) {
        self.until(|cluster| cluster.leader().is_some());
        let moments = [(); 3].map(|()| self.rng.u32(0..3_000));
        let mut copies = Vec::new();
        for now in 0..3_000 {
            self.step();
            let due = (0..3).filter(|at| moments[*at] == now);
            copies.extend(due.map(|at| (at, self.nodes[at].disk.0.borrow().clone())));
        }
        for (at, copy) in copies {
            self.crash(at);
            *self.nodes[at].disk.0.borrow_mut() = copy;
        }
        self.network.clear();
        self.calls.clear();
        self.diverged = Some(Vec::new());
    }

    /// Returns a follower whose acknowledgement in flight is beyond the log of its leader.
    fn is_ahead_of_leader(&self) -> Option<NodeId> {
        let leader = self.nodes[self.leader()?].driver.as_ref()?.raft();
        self.network.iter().find_map(|sent| {
            let Sent::Message(message) = sent else { return None };
            let Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) = message.body else {
                return None;
            };
            let arrives =
                (message.to, message.term) == (leader.id(), leader.term()) && self.cut_off.is_none();
            (arrives && index > leader.last_index()).then_some(message.from)
        })
    }
}

#[test]
fn a_follower_that_is_ahead_of_its_leader_stops() {
    let mut noticed = 0;
    for seed in 0..60 {
        let mut cluster = Cluster::new(seed);
        cluster.restore_copies();
        // One machine comes back later.
        cluster.cut_off = Some(id(cluster.rng.u64(1..=NODES)));
        let late = cluster.rng.u32(0..100);
        let mut ahead = None;
        for round in 0..150 {
            if round == late {
                cluster.cut_off = None;
                (0..3).for_each(|at| cluster.report(at));
            }
            cluster.round();
            for at in 0..3 {
                (0..cluster.nodes[at].pending.len()).for_each(|_| cluster.persist(at));
            }
            ahead = cluster.is_ahead_of_leader();
            if ahead.is_some() || cluster.diverged != Some(Vec::new()) {
                break;
            }
        }
        let Some(ahead) = ahead else { continue };
        noticed += 1;
        let has_stopped = |cluster: &Cluster| cluster.diverged.iter().flatten().any(|id| *id == ahead);
        let stops = (0..50).any(|_| {
            cluster.round();
            has_stopped(&cluster)
        });
        assert!(stops, "seed {seed}: node {ahead} goes on");
    }
    assert!(noticed >= 3, "only {noticed} runs had such a follower");
}
