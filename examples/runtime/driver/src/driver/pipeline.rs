//! The progress of this node's writes, by which a node admits further ones.

use std::time::Duration;

use raft_core::{ProposeError, ReadMode, Ready, WhyReadWaits};
use raft_proto::{Index, NodeId, Term};

use super::Driver;
use crate::health::sync_times::SLOW_SYNC;
use crate::naive;
use crate::parts::raft_ext::RaftExt;
use crate::request::attempt::Attempt;
use crate::write::WriteError;

/// The forwarded work in a leader's log at which it holds back more. Checks may take as long again, and the
/// leader must not count as lagging, which it does after a second.
const MAX_BACKLOG: Duration = Duration::from_millis(400);

/// Starts the context of a read that only measures a round trip.
const ECHO_TAG: &[u8] = b"\0rtt";

fn echo_context(micros: u64) -> Vec<u8> {
    [ECHO_TAG, &micros.to_be_bytes()].concat()
}

/// The times that admission exchanges with other nodes.
#[derive(Default)]
pub(super) struct Timing {
    echo: Duration,
    /// With `commit_on_followers`: the microseconds at which the reads began that may be unconfirmed.
    unconfirmed: Vec<u64>,
    /// The fixed time of this node's syncs, for its report.
    pub(super) own_sync_ms: u32,
    /// That time, or the one which a majority of the voters needs, whichever is longer.
    sync: Duration,
}

pub(crate) struct Pipeline {
    pub(crate) term: Term,
    leader: Option<NodeId>,
    leads: bool,
    /// The number of voters and learners, each of which may have clients.
    pub(crate) members: usize,
    /// The id of the last request to the leader, and the id up to which all writes have its reply.
    pub(crate) sent: u64,
    pub(crate) answered: u64,
    /// The last index of a write of this node, the last of its log, and the progress of that log.
    pub(crate) last_own: Index,
    pub(crate) last: Index,
    pub(crate) applied: Index,
    /// The time in the last [`ask_for_echo`](Driver::ask_for_echo) that a majority has confirmed.
    pub(crate) echo: Duration,
    /// The times for a write's syncs and for its batch, however few writes are in flight.
    pub(crate) fixed_sync: Duration,
    pub(crate) fixed_batch: Duration,
    /// The machine's average time for a command.
    cost: Duration,
    /// The time of its last batch.
    pub(crate) last_batch: Duration,
    /// Whether the leader or this node's log needs a pause.
    pub(crate) is_held: bool,
    /// The uncommitted bytes for which the log has room.
    pub(crate) max_bytes: usize,
}

impl Pipeline {
    pub(crate) fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// Returns the number of entries in this node's log that aren't applied.
    pub(crate) fn unapplied(&self) -> usize {
        self.last.since(self.applied) as usize
    }

    /// Returns the machine's time for this many commands.
    pub(crate) fn cost_of(&self, commands: usize) -> Duration {
        self.cost.saturating_mul(commands.try_into().unwrap_or(u32::MAX))
    }

    /// Returns whether a write is bound to a term in which this node doesn't lead.
    pub(crate) fn is_deposed_for(&self, attempt: &Attempt) -> bool {
        attempt.term.is_some_and(|term| term != self.term || !self.leads)
    }

    /// Returns the error of a write that needn't wait in the queue to fail.
    pub(crate) fn refusal(&self, attempt: &Attempt) -> Option<WriteError> {
        if self.is_deposed_for(attempt) {
            return Some(WriteError::Deposed);
        }
        let error = match self.leader {
            // For a checked write, the core has the exact reason.
            None if attempt.unchecked.is_some() => ProposeError::NoLeader,
            Some(leader) if !self.leads && !attempt.forwards => ProposeError::NotLeader { leader },
            _ => return None,
        };
        Some(WriteError::NotProposed(error))
    }
}

impl Driver {
    pub(crate) fn pipeline(&self) -> Pipeline {
        let (answered, sent) = self.forwarding.progress();
        let report = self.raft.other_leader().and_then(|leader| self.peers.report(leader));
        let members = self.roster.conf_state();
        let lacks_room = self.raft.leader().is_some() && self.disk.room().is_used_up;
        Pipeline {
            term: self.raft.term(),
            leader: self.raft.leader(),
            leads: self.raft.leads(),
            members: members.voters.len() + members.learners.len(),
            sent,
            answered,
            last_own: self.delivery.last_own().index,
            last: self.raft.inspect().last_index(),
            applied: self.delivery.applied(),
            echo: self.timing.echo,
            fixed_sync: self.timing.sync,
            fixed_batch: self.machine.fixed_time(),
            cost: self.machine.cost(),
            last_batch: self.machine.last_batch(),
            is_held: lacks_room || report.is_some_and(|report| report.needs_pause),
            max_bytes: self.disk.room().max_in_flight,
        }
    }

    /// Begins a read without a caller. Once it is confirmed, the pipeline shows the time `now`.
    pub(crate) fn ask_for_echo(&mut self, now: Duration) {
        let micros = now.as_micros() as u64;
        // Without a leader, there is nothing to measure.
        let has_begun = self.raft.read_index(echo_context(micros).into(), ReadMode::Quorum).is_ok();
        if has_begun && self.commit_on_followers {
            self.timing.unconfirmed.push(micros);
        }
    }

    /// Notes the reads that are confirmed, and only wait for a write in flight. That wait is a backlog, which
    /// must not pass for the round trip.
    pub(super) fn note_held_echoes(&mut self) {
        let Timing { echo, unconfirmed, .. } = &mut self.timing;
        unconfirmed.retain(|micros| match self.raft.inspect().why_read_waits(&echo_context(*micros)) {
            Some(WhyReadWaits::WriteInFlight { .. }) => {
                *echo = Duration::from_micros(*micros).max(*echo);
                false
            }
            wait => wait.is_some(),
        });
    }

    /// Notes the fixed time of this node's syncs. Call this before each tick.
    pub(crate) fn set_fixed_sync(&mut self, time: Duration) {
        // The report of a quick disk stays short.
        let own = if time < SLOW_SYNC { 0 } else { time.as_millis().try_into().unwrap_or(u32::MAX) };
        let (me, voters) = (self.raft.id(), &self.roster.conf_state().voters);
        let time_of = |id| if id == me { Some(own) } else { Some(self.peers.report(id)?.fixed_sync_ms) };
        let mut times = Vec::from_iter(voters.iter().copied().filter_map(time_of));
        times.sort_unstable();
        let of_majority = times.get(voters.len() / 2).copied().unwrap_or_default();
        self.timing.own_sync_ms = own;
        self.timing.sync = time.max(Duration::from_millis(of_majority.into()));
    }

    pub(super) fn note_echoes(&mut self, ready: &Ready) {
        let time =
            |context: &[u8]| Some(u64::from_be_bytes(context.strip_prefix(ECHO_TAG)?.try_into().ok()?));
        if let Some(micros) = ready.read_states.iter().filter_map(|read| time(&read.context)).next_back() {
            self.timing.echo = Duration::from_micros(micros).max(self.timing.echo);
        }
    }

    /// Returns whether this leader's followers must hold their writes, because its log has no room.
    pub(super) fn needs_pause(&self) -> bool {
        self.raft.leads() && self.disk.room().is_used_up
    }

    /// Returns whether forwarded writes must wait for this leader's machine. Followers judge by their own
    /// machines, and could leave the leader's ever further behind. They needn't wait for a leader that is
    /// stuck or about to be replaced.
    pub(super) fn holds_forwarded_writes(&self) -> bool {
        let pipeline = self.pipeline();
        // Entries that aren't committed are no backlog of the machine, and it may be working on the first.
        let committed = self.raft.commit_index().since(pipeline.applied.next()) as usize;
        let is_behind = pipeline.cost_of(self.screening.unapplied().min(2 * committed)) > MAX_BACKLOG;
        (is_behind || self.stages.is_applying_late())
            && self.raft.leads()
            && self.delivery.is_applying()
            && self.machine_health.wait(self.ticks, self.leadership.period()) == 0
            && !self.leadership.is_leaving()
            && !naive::is_on()
    }
}
