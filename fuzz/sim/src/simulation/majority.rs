//! Checks that a bare majority makes progress while all other nodes and links stay broken (`LeaderElected`,
//! `Convergence`).

use raft_core::{Index, LogPosition, RoleKind};

use super::action::Action;
use super::delays::{ALL, Defect, of_kind};
use super::driver::Driver;
use super::fault::Fault;
use super::trail::describe_cluster;
use super::world::World;
use crate::invariant::Invariant;
use crate::members::Set;
use crate::network::Kind;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::{Check, broken};

/// The number of election timeouts within which the cluster must make progress. Several broken nodes may
/// lead in turn, and each backs off.
const PATIENCE: u64 = 300;

/// The number of writes that must succeed, one after the other.
const WRITES: usize = 3;

impl Driver {
    /// Often crashes all running nodes at once and restarts them, so that they keep only what they synced.
    pub(super) fn cut_power<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        if self.plan.has(Fault::Outage) && self.rng.u32(0..3) == 0 { self.restart_all(world) } else { Ok(()) }
    }

    pub(super) fn restart_all<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        for at in 0..world.nodes.len() {
            if world.nodes[at].raw.is_some() {
                self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
                self.start(world, at)?;
            }
        }
        Ok(())
    }

    /// Breaks all nodes that the cluster can spare, and checks that writes succeed. Then repairs the links
    /// and the disks. Crashed nodes stay down.
    pub(super) fn check_majority<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        if !world.can_spare(Set::EMPTY) {
            return Ok(());
        }
        let (count, mut spared) = (world.nodes.len(), Set::EMPTY);
        let (leader, first) = (world.leader().filter(|_| self.rng.u32(0..4) > 0), self.rng.index(0..count));
        let crashes = [0, 0, 1, 4][self.rng.index(0..4)];
        for at in leader.into_iter().chain((first..first + count).map(|at| at % count)) {
            let more = spared.with(world.nodes[at].id);
            if more == spared || !world.can_spare(more) {
                continue;
            }
            spared = more;
            if self.rng.u32(0..4) < crashes + u32::from(!self.plan.is_guarded) {
                self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
            } else if self.plan.is_guarded {
                self.impair(world, at)?;
            }
        }
        for _ in 0..WRITES {
            self.check_write(world, election, spared)?;
        }
        self.defects.clear();
        world.nodes.iter().for_each(|node| node.disk.set_hung(false));
        (0..count).for_each(|at| self.schedule_work(world, at));
        Ok(())
    }

    /// Lets a node run with a lost or hung disk, with defective links, or both.
    fn impair<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        match self.rng.u32(0..4) {
            // A synchronous node would stop with its disk.
            0 if self.plan.has(Fault::Stuck) => world.nodes[at].disk.set_hung(world.nodes[at].is_async()),
            1 if self.plan.has(Fault::Wiped) && world.nodes[at].raw.is_some() => {
                self.empty_disk(world, at)?
            }
            _ => {}
        }
        if !self.plan.has(Fault::Partition) {
            return Ok(());
        }
        let defect = match self.rng.u32(0..6) {
            0 | 1 => Defect::LosesLarge,
            2 => Defect::Loses(of_kind(Kind::ALL[self.rng.index(0..4)])),
            3 => Defect::Loses(self.rng.u16(..) & self.rng.u16(..)),
            _ => Defect::Loses(ALL),
        };
        let [outward, inward] = [(); 2].map(|()| self.rng.u32(0..=2));
        for other in (0..world.nodes.len()).filter(|other| *other != at) {
            for (link, share) in [((at, other), outward), ((other, at), inward)] {
                if self.rng.u32(0..2) < share {
                    self.defects.insert(link, defect);
                }
            }
        }
        Ok(())
    }

    /// Restarts a node with an empty disk.
    pub(super) fn empty_disk<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        self.perform(world, Action::Wipe { at, as_founder: false })?;
        self.start(world, at)
    }

    /// Does the operator's part. Withdraws the majority's requests for snapshots, and restarts a leader that
    /// is set to lead on after its removal, because it accepts no proposals.
    pub(super) fn assist<P: Parts>(&mut self, world: &mut World<P>, spared: Set) -> Check {
        for at in 0..world.nodes.len() {
            let Some(raw) = &world.nodes[at].raw else { continue };
            if raw.role() == RoleKind::Leader && !raw.membership().contains(raw.id()) {
                self.perform(world, Action::Crash { at, keep: usize::MAX, torn: false })?;
                self.start(world, at)?;
            } else if world.nodes[at].damaged && !spared.contains(raw.id()) {
                self.perform(world, Action::Withdraw(at))?;
            }
        }
        Ok(())
    }

    /// Proposes a large entry to each new leader. Returns whether one has applied it, and so could reply to a
    /// client.
    pub(super) fn offer_write<P: Parts>(
        &mut self,
        world: &mut World<P>,
        proposed: &mut [LogPosition],
    ) -> Check<bool> {
        for (at, entry) in proposed.iter_mut().enumerate() {
            let Some(raw) = &world.nodes[at].raw else { continue };
            let applied = world.nodes[at].machine.applied;
            if entry.index > Index::ZERO && applied.term == entry.term && applied.index >= entry.index {
                return Ok(true);
            }
            if raw.role() == RoleKind::Leader && raw.term() != entry.term {
                let next = LogPosition::new(raw.term(), raw.inspect().last_index().next());
                self.perform(world, Action::Propose { at, count: 1, bytes: Defect::LARGE })?;
                if world.nodes[at].raw.as_ref().is_some_and(|raw| raw.inspect().last_index() >= next.index) {
                    *entry = next;
                }
            }
        }
        Ok(false)
    }

    fn check_write<P: Parts>(&mut self, world: &mut World<P>, election: u64, spared: Set) -> Check {
        let mut proposed = vec![LogPosition::ZERO; world.nodes.len()];
        for _ in 0..4 * PATIENCE {
            if self.offer_write(world, &mut proposed)? {
                return Ok(());
            }
            self.run_until(world, world.now + election / 4)?;
            if !world.can_spare(spared) {
                // A late proposal has begun a change that needs other voters.
                return Ok(());
            }
            self.assist(world, spared)?;
        }
        let defect =
            |((from, to), defect)| format!("\n    the link from {} to {} {defect}", from + 1, to + 1);
        broken(
            if world.leader().is_some() { Invariant::Convergence } else { Invariant::LeaderElected },
            format!(
                "no write succeeds within {PATIENCE} election timeouts, though all nodes but [{spared}] are healthy: {}\n    hung disks: [{}]{}",
                describe_cluster(&world.nodes),
                world.nodes_that(|node| node.disk.is_hung()),
                self.defects.iter().map(|(link, it)| defect((*link, it))).collect::<String>()
            ),
        )
    }
}
