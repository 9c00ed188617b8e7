//! Compares the commits and the answers of the replicas with the reference.

use raft_proto::{Index, LogPosition, Payload};

use super::{Cluster, Group, slot};
use crate::simulation::clients::Ended;
use crate::simulation::node::Node;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::reference::Committed;
use crate::simulation::remembered::Effect;
use crate::simulation::replica::Replica;

impl Cluster<'_> {
    /// Allows the nodes to diverge from now on. No single history is right then, so these checks end.
    pub(in crate::simulation) fn allow_divergence(&mut self) {
        self.groups.iter_mut().for_each(|group| group.reference.is_binding = false);
    }

    pub(in crate::simulation) fn may_diverge(&self) -> bool {
        !self.groups[0].reference.is_binding
    }

    /// Passes the entries that a replica is the first to know as committed to the reference.
    pub(super) fn learn_commits(&mut self, at: Place) -> Check {
        let Some(replica) = self.replica(at).filter(|_| !self.may_diverge()) else { return Ok(()) };
        let (raft, known) = (replica.driver.raft(), self.groups[at.group].reference.last());
        if raft.commit_index() <= known {
            return Ok(());
        }
        let commit = raft.commit_index();
        let end = commit.min(raft.inspect().basic_status().durable);
        self.check_follower_commit(at, commit)?;
        let entries = self.node(at.id).histories[at.group].up_to(end);
        let new = entries.get(known.get() as usize..).unwrap_or_default().to_vec();
        for entry in &new {
            if let Payload::Normal(command) = &entry.payload {
                self.check_version(at, entry.index, self.subject.version_of(command))?;
            }
            let Group { clients, reference } = &mut self.groups[at.group];
            reference.commit(entry)?;
            self.report.changes += u64::from(reference.changes.last().is_some_and(|it| it.0 == entry.index));
            if let Some(Committed { bytes, effect: Effect::Applied(_), .. }) =
                reference.command_at(entry.index)
            {
                clients.on_committed(bytes)?;
            }
        }
        self.report.commands = self.groups.iter().map(|group| group.reference.effects()).sum();
        Ok(())
    }

    /// Returns the leader of a replica's term, if it still leads and hasn't committed an entry of that term.
    fn leader_behind(&self, at: Place, index: Index) -> Option<&Replica> {
        let raft = self.replica(at)?.driver.raft();
        let leader = self.replica(at.on(raft.leader()?)).filter(|leader| leader.leads())?;
        let is_current =
            leader.driver.raft().term() == raft.term() && raft.inspect().term_at(index) == Some(raft.term());
        (is_current && leader.driver.raft().commit_index() < index).then_some(leader)
    }

    /// Checks that a quorum has stored an entry, if a follower commits it before its leader.
    fn check_follower_commit(&mut self, at: Place, index: Index) -> Check {
        let Some(leader) = self.leader_behind(at, index).map(|it| it.driver.raft()) else { return Ok(()) };
        let position = LogPosition::new(leader.term(), index);
        let has_stored = |node: &Node| {
            let last = node.histories[at.group].up_to(index).last();
            // A disk may have lost the entry since it counted.
            last.is_some_and(|entry| entry.position() == position) || node.is_damaged
        };
        let voters = leader.membership().voters();
        if !voters.is_quorum(|id| self.nodes.get(slot(id)).is_some_and(has_stored)) {
            return Err(format!("{at} commits entry {index}, which no quorum has stored"));
        }
        let lacks_setting = |id| self.replica(at.on(id)).is_some_and(|it| !it.driver.commits_on_followers());
        if self.settings.ids().filter(|id| voters.contains(*id)).any(lacks_setting) {
            self.report.add(Mark::FollowerCommittedAmongOthers);
        }
        self.report.add(Mark::FollowerCommittedFirst);
        Ok(())
    }

    /// Checks that all members know the version of a command that is committed now.
    fn check_version(&mut self, at: Place, index: Index, version: u32) -> Check {
        // A follower may still have an earlier configuration.
        let current = self.leader_behind(at, index).or(self.replica(at));
        let current = current.filter(|replica| replica.driver.raft().inspect().has_applied_in_term());
        let members = self.settings.ids().filter(|id| current.is_some_and(|it| it.has_member(*id)));
        // A delayed write may commit after a rollback that the upgrade had ruled out.
        let members = members.filter(|id| !self.node(*id).is_rolled_back);
        let Some((known, id)) = members.map(|id| (self.node(id).commands, id)).min() else { return Ok(()) };
        if known < version {
            return Err(format!("{at} commits a command of version {version}, which node {id} doesn't know"));
        }
        if known < self.subject.profile().commands {
            self.report.add(Mark::OldMember);
        } else if version > 1 && version == known {
            self.report.add(Mark::NewCommand);
        }
        Ok(())
    }

    /// Checks the calls that have ended on a replica.
    pub(super) fn collect(&mut self, at: Place) -> Check {
        let Some(replica) = self.replica(at).filter(|_| !self.may_diverge()) else { return Ok(()) };
        if let Some(index) = replica.driver.disputed_digest() {
            return Err(format!(
                "{at} has another digest at index {index} than a node with the same commands. A `digest` must write the \
                 same bytes for the same state, so it can't use the order of a `HashMap`"
            ));
        }
        let applied = replica.machine.applier.applied();
        self.collect_at(at, applied)
    }

    /// Like `collect`, for a replica that has applied this index, and may have stopped since.
    pub(super) fn collect_at(&mut self, at: Place, applied: Index) -> Check {
        let Group { clients, reference } = &mut self.groups[at.group];
        for ended in clients.collect((at, applied), reference, &mut self.report)? {
            match &ended {
                Ended::Write(number, _, Ok(index)) => {
                    self.note(format_args!("write {number} on {at} is applied at index {index}"));
                    if self.leader_behind(at, *index).is_some() {
                        self.report.add(Mark::AcknowledgedBeforeLeader);
                    }
                }
                Ended::Write(number, _, Err(error)) => {
                    self.note(format_args!("write {number} on {at} fails: {error}"));
                }
                Ended::Read(_) => {}
            }
            self.ended.push((at, ended));
        }
        Ok(())
    }
}
