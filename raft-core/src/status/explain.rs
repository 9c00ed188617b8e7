//! Explanations for operators and tests: why a node doesn't lead, an index isn't committed, a peer is paused
//! or a read waits.
//!
//! Each function returns `None` if there is nothing to explain, and otherwise the first reason that applies.

use alloc::vec::Vec;
use core::fmt;

use raft_proto::{Index, NodeId};

use crate::error::CampaignError;
use crate::progress::{LogReads, Progress, ProgressState};
use crate::raft::common::{Common, NoSnapshot};
use crate::raft::election::Ballot;
use crate::raft::election::Vote;
use crate::raft::forwarded::ReadWait;
use crate::raft::{Raft, Role};
use crate::storage::{Inconsistency, Storage};
use crate::trace::Ids;

/// The reason why a node doesn't lead.
#[derive(Debug)]
#[non_exhaustive]
pub enum WhyNotLeader {
    /// Another node leads.
    Follows {
        /// The leader.
        leader: NodeId,
    },
    /// The node can't start an election.
    CannotCampaign {
        /// The rule that prevents it.
        reason: CampaignError,
    },
    /// The node will start an election unless it hears from a leader.
    WillCampaign {
        /// The number of ticks until then.
        ticks: u32,
    },
    /// An election is in progress.
    Campaigns {
        /// Whether this is a pre-vote (thesis §9.6).
        pre_vote: bool,
        /// Voters that granted their vote.
        granted: Vec<NodeId>,
        /// Voters that are new or lost data. Their votes don't replace those of voters with full standing.
        provisional: Vec<NodeId>,
        /// Voters that refused.
        refused: Vec<NodeId>,
        /// Voters that haven't answered, or haven't confirmed their votes although this node asked for that.
        silent: Vec<NodeId>,
    },
    /// An election is in progress, and this node's own vote isn't acknowledged as durable. It doesn't count
    /// until the caller calls [`advance`](crate::RawNode::advance) or
    /// [`on_persisted`](crate::RawNode::on_persisted).
    OwnVoteNotDurable {
        /// The number of writes that aren't acknowledged.
        writes_in_flight: usize,
    },
    /// All voters agree, but too many of them are new or lost data, and a change of the voters is in
    /// progress. Other nodes may have finished the change and committed writes that this node lacks.
    ChangeInDoubt {
        /// The index of the change.
        index: Index,
        /// Voters that are new or lost data.
        provisional: Vec<NodeId>,
    },
    /// The node started from a state without its members, so it doesn't know whether it is a voter.
    SnapshotWithoutMembers,
}

/// The reason why an index isn't committed on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhyNotCommitted {
    /// The index is after the end of the log.
    BeyondLog {
        /// The last index of the log.
        last: Index,
    },
    /// This node doesn't lead, and hasn't learned from a leader that the index is committed.
    NotTold {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The entry isn't durable on a quorum.
    NotOnQuorum {
        /// Voters that have confirmed the entry.
        have: Vec<NodeId>,
        /// Voters that haven't.
        lack: Vec<NodeId>,
    },
    /// The entry would be durable on a quorum, but some of these voters are catching up: they are new, or
    /// they lost their disks. They count once they have caught up. If that takes long, start the voters that
    /// lack the entry.
    VotersCatchingUp {
        /// Voters that have confirmed the entry.
        have: Vec<NodeId>,
        /// Voters that have the entry and are catching up.
        catching_up: Vec<NodeId>,
        /// Voters that haven't confirmed it.
        lack: Vec<NodeId>,
    },
    /// The entry is durable on a quorum, but not in two commit groups (see
    /// [`set_commit_groups`](crate::RawNode::set_commit_groups)).
    NotInTwoGroups {
        /// Voters that have confirmed the entry.
        have: Vec<NodeId>,
        /// Voters that haven't.
        lack: Vec<NodeId>,
    },
    /// The entry is from an earlier term. It is committed together with the first entry of the current term
    /// (§5.4.2).
    OfEarlierTerm {
        /// The index of that entry.
        first_of_term: Index,
    },
}

/// The reason why a leader sends no more entries to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhyPaused {
    /// This node doesn't lead.
    NotLeader,
    /// The peer isn't a member of the cluster.
    UnknownPeer,
    /// The leader has sent a probe, to find out up to which index the logs agree, and waits for the answer.
    ProbeUnanswered {
        /// The first index of the probe.
        next: Index,
    },
    /// The limit on in-flight messages or bytes is reached.
    WindowFull {
        /// The number of messages in flight.
        messages: usize,
        /// Their payload bytes.
        bytes: u64,
    },
    /// A snapshot is in flight.
    SnapshotOnItsWay {
        /// The last index that the snapshot covers.
        pending: Index,
    },
    /// The peer needs a snapshot, and the storage has none. [`Ready::snapshot_needed`] asked for it.
    ///
    /// [`Ready::snapshot_needed`]: crate::Ready::snapshot_needed
    SnapshotNeeded {
        /// The lowest index that a useful snapshot covers.
        at_least: Index,
    },
    /// The peer needs a snapshot, and the one that the storage returned can't be used.
    SnapshotRefused {
        /// The rule that the snapshot breaks.
        reason: Inconsistency,
    },
    /// The storage fails to read the entries that the peer needs. If that lasts, the leader reports
    /// [`StorageError::Unreadable`](crate::StorageError::Unreadable) and sends a snapshot instead.
    EntriesUnreadable {
        /// The first index that the peer needs.
        next: Index,
    },
    /// You have paused the peer with [`pause_entries`](crate::RawNode::pause_entries).
    PausedByCaller,
}

/// The reason why a read isn't confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhyReadWaits {
    /// The leader hasn't committed an entry of its own term yet.
    FirstCommitOfTerm {
        /// The index that must be committed.
        first_of_term: Index,
    },
    /// A quorum must answer the heartbeats that were sent for this read.
    Round {
        /// Voters that have answered, including this node.
        answered: Vec<NodeId>,
        /// Voters that haven't.
        silent: Vec<NodeId>,
    },
    /// A quorum has answered the heartbeats, but some of these voters are catching up: they are new, they
    /// lost their disks, or they haven't accepted anything in this term. Their answers don't replace those of
    /// the others.
    VotersCatchingUp {
        /// Voters that have answered, including this node.
        answered: Vec<NodeId>,
        /// Voters that have answered and are catching up.
        catching_up: Vec<NodeId>,
        /// Voters that haven't answered.
        silent: Vec<NodeId>,
    },
    /// This node forwarded the read to the leader, which hasn't answered yet.
    LeaderAsked {
        /// The leader.
        leader: Option<NodeId>,
    },
    /// The read is confirmed, but a follower may already have committed a write that is still in flight. The
    /// read waits until this node has committed it too. That happens only if the leader has set
    /// [`commit_on_followers`](crate::Config::commit_on_followers).
    WriteInFlight {
        /// The index that must be committed. [`why_not_committed`](crate::Inspect::why_not_committed) says
        /// what it waits for.
        index: Index,
    },
}

pub(crate) fn why_not_leader<S: Storage>(raft: &Raft<S>) -> Option<WhyNotLeader> {
    let common = &raft.common;
    match &raft.role {
        Role::Leader(_) => None,
        Role::Candidate(candidate)
            if common.log.writes_in_flight() > 0 && candidate.vote_of(common.id()).is_none() =>
        {
            let writes_in_flight = common.log.writes_in_flight();
            Some(WhyNotLeader::OwnVoteNotDurable { writes_in_flight })
        }
        Role::Candidate(candidate) => {
            let by_vote = |wanted: Option<Vote>| -> Vec<NodeId> {
                let vote = |id| candidate.vote_of(id).filter(|_| !candidate.waits_for_confirmation(id));
                common.membership.voters().voters().filter(|id| vote(*id) == wanted).collect()
            };
            let provisional = by_vote(Some(Vote::Provisional));
            let all_agree = by_vote(None).is_empty() && by_vote(Some(Vote::Refused)).is_empty();
            if all_agree
                && !provisional.is_empty()
                && common.rules().doubts_peers
                && let Some(change) = common.known_change(common.log.last().index)
            {
                return Some(WhyNotLeader::ChangeInDoubt { index: change.index, provisional });
            }
            Some(WhyNotLeader::Campaigns {
                pre_vote: candidate.ballot() == Ballot::PreVote,
                granted: by_vote(Some(Vote::Granted)),
                provisional,
                refused: by_vote(Some(Vote::Refused)),
                silent: by_vote(None),
            })
        }
        Role::Follower(_) if common.has_lost_members() => Some(WhyNotLeader::SnapshotWithoutMembers),
        Role::Follower(follower) => Some(match (follower.leader, known_obstacle(common)) {
            // It keeps a leader that has gone, because only a campaign would make it forget that one.
            (Some(_), Err(reason)) if common.clock.election_due() => WhyNotLeader::CannotCampaign { reason },
            (Some(leader), _) => WhyNotLeader::Follows { leader },
            (None, Err(reason)) => WhyNotLeader::CannotCampaign { reason },
            (None, Ok(())) => {
                let ticks = follower.campaigns_at(common).saturating_sub(common.clock.now());
                WhyNotLeader::WillCampaign { ticks: u32::try_from(ticks).unwrap_or(u32::MAX) }
            }
        }),
    }
}

/// Checks whether a node may campaign, without reading its log.
fn known_obstacle<S: Storage>(common: &Common<S>) -> Result<(), CampaignError> {
    common.check_electable()?;
    common
        .log
        .known_changes(common.log.committed())
        .next()
        .map_or(Ok(()), |_| Err(CampaignError::UnappliedConfChange))
}

pub(crate) fn why_not_committed<S: Storage>(raft: &Raft<S>, index: Index) -> Option<WhyNotCommitted> {
    let log = &raft.common.log;
    if index <= log.committed() {
        return None;
    }
    let last = log.last().index;
    if index > last {
        return Some(WhyNotCommitted::BeyondLog { last });
    }
    let Some(leader) = raft.leader() else {
        return Some(WhyNotCommitted::NotTold { leader: raft.soft_state().leader });
    };
    let voters = raft.common.membership.voters();
    let has = |id: &NodeId| leader.progress.counted_match(*id) >= index;
    if leader.limit_to_pair(&raft.common, index) < index
        && let Some(change) = leader.change_before(&raft.common, index)
    {
        let (have, lack) = change.voters.voters().partition(has);
        return Some(WhyNotCommitted::NotOnQuorum { have, lack });
    }
    if leader.quorum_index(&raft.common).is_none_or(|held| held >= index) {
        return Some(WhyNotCommitted::OfEarlierTerm { first_of_term: leader.term_start() });
    }
    let (have, lack): (Vec<NodeId>, Vec<NodeId>) = voters.voters().partition(has);
    let holds = |id: &NodeId| leader.progress.get(*id).is_some_and(|peer| peer.match_index() >= index);
    Some(if voters.is_quorum(|id| has(&id)) {
        WhyNotCommitted::NotInTwoGroups { have, lack }
    } else if voters.is_quorum(|id| holds(&id)) {
        let (catching_up, lack) = lack.into_iter().partition(holds);
        WhyNotCommitted::VotersCatchingUp { have, catching_up, lack }
    } else {
        WhyNotCommitted::NotOnQuorum { have, lack }
    })
}

pub(crate) fn why_paused<S: Storage>(raft: &Raft<S>, peer: NodeId) -> Option<WhyPaused> {
    let Some(leader) = raft.leader() else { return Some(WhyPaused::NotLeader) };
    let Some(progress) = leader.progress.get(peer) else { return Some(WhyPaused::UnknownPeer) };
    if raft.common.is_paused(peer) {
        return Some(WhyPaused::PausedByCaller);
    }
    if progress.log_reads != LogReads::Succeed {
        return Some(WhyPaused::EntriesUnreadable { next: progress.next_index() });
    }
    match raft.common.unsent_snapshot(peer) {
        // The note may be from before the peer was removed and added again.
        Some(NoSnapshot::Missing { at_least }) if progress.lacks_snapshot() => {
            return Some(WhyPaused::SnapshotNeeded { at_least });
        }
        Some(NoSnapshot::Refused(reason)) => return Some(WhyPaused::SnapshotRefused { reason }),
        Some(NoSnapshot::Missing { .. }) | None => {}
    }
    match progress.state() {
        ProgressState::Snapshot { pending } => Some(WhyPaused::SnapshotOnItsWay { pending: *pending }),
        ProgressState::Probe if progress.is_paused() => {
            Some(WhyPaused::ProbeUnanswered { next: progress.next_index() })
        }
        ProgressState::Replicate(inflights) if progress.is_full() => {
            Some(WhyPaused::WindowFull { messages: inflights.count(), bytes: inflights.bytes() })
        }
        ProgressState::Probe | ProgressState::Replicate(_) => None,
    }
}

pub(crate) fn why_read_waits<S: Storage>(raft: &Raft<S>, context: &[u8]) -> Option<WhyReadWaits> {
    let in_flight =
        |index| (index > raft.common.log.committed()).then_some(WhyReadWaits::WriteInFlight { index });
    match &raft.role {
        Role::Candidate(_) => None,
        Role::Follower(follower) => match follower.wait_of(context)? {
            ReadWait::Answer => Some(WhyReadWaits::LeaderAsked { leader: follower.leader }),
            ReadWait::Commit(index) => in_flight(index),
        },
        Role::Leader(leader) => {
            let me = raft.common.id();
            if leader.is_reading_early(context) {
                return Some(WhyReadWaits::FirstCommitOfTerm { first_of_term: leader.term_start() });
            }
            let (round, index) = leader.wait_of(context)?;
            let has = |id: &NodeId| {
                *id == me || leader.progress.get(*id).is_some_and(|peer| peer.acked_round() >= round)
            };
            let voters = raft.common.membership.voters();
            let (answered, silent): (Vec<NodeId>, Vec<NodeId>) = voters.voters().partition(has);
            if !voters.is_quorum(|id| has(&id)) {
                return Some(WhyReadWaits::Round { answered, silent });
            }
            let is_full = |id: &NodeId| leader.progress.get(*id).is_some_and(Progress::answers_fully);
            if let Some(why) = in_flight(index).filter(|_| voters.is_quorum(|id| has(&id) && is_full(&id))) {
                return Some(why);
            }
            let (answered, catching_up) = answered.into_iter().partition(is_full);
            Some(WhyReadWaits::VotersCatchingUp { answered, catching_up, silent })
        }
    }
}

/// Writes when voters count that are catching up, and which ones are `silent` and must start.
fn write_condition(f: &mut fmt::Formatter<'_>, silent: &[NodeId]) -> fmt::Result {
    f.write_str(", which counts once it has caught up")?;
    if silent.is_empty() {
        return Ok(());
    }
    write!(f, "; no answer from {}: start all voters", Ids(silent))
}

impl fmt::Display for WhyNotLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WhyNotLeader::Follows { leader } => write!(f, "node {leader} leads"),
            WhyNotLeader::SnapshotWithoutMembers => {
                f.write_str("the restored state has no members: store them with each snapshot")
            }
            WhyNotLeader::CannotCampaign { reason } => write!(f, "this node can't campaign: {reason}"),
            WhyNotLeader::WillCampaign { ticks } => {
                write!(f, "no leader is known; this node campaigns in {ticks} ticks")
            }
            WhyNotLeader::Campaigns { pre_vote, granted, provisional, refused, silent } => {
                let asks = if *pre_vote { "is asking for pre-votes" } else { "is asking for votes" };
                write!(f, "this node {asks}: granted by {}, ", Ids(granted))?;
                if !provisional.is_empty() {
                    write!(f, "provisionally by {} (can't replace a missing vote), ", Ids(provisional))?;
                }
                write!(f, "refused by {}, no answer from {}", Ids(refused), Ids(silent))?;
                if refused.is_empty() && silent.is_empty() && !granted.is_empty() && !provisional.is_empty() {
                    f.write_str("; if a provisional voter is new and never lost data, vouch for it")?;
                }
                Ok(())
            }
            WhyNotLeader::ChangeInDoubt { index, provisional } => write!(
                f,
                "{} lost data during the membership change at index {index}, so this node may lack committed \
                 writes: if all old and new voters run, recover from the most recent survivor",
                Ids(provisional)
            ),
            WhyNotLeader::OwnVoteNotDurable { writes_in_flight } => write!(
                f,
                "this node's own vote isn't durable yet: {writes_in_flight} writes wait to be acknowledged with \
                 `advance` or `on_persisted`"
            ),
        }
    }
}

impl fmt::Display for WhyNotCommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WhyNotCommitted::BeyondLog { last } => write!(f, "the log ends at index {last}"),
            WhyNotCommitted::NotTold { leader: Some(leader) } => {
                write!(f, "the leader, node {leader}, hasn't reported this index as committed")
            }
            WhyNotCommitted::NotTold { leader: None } => {
                f.write_str("no leader is known that could commit it")
            }
            WhyNotCommitted::NotOnQuorum { have, lack } => {
                write!(f, "durable on {}, not confirmed by {}", Ids(have), Ids(lack))
            }
            WhyNotCommitted::VotersCatchingUp { have, catching_up, lack } => {
                write!(f, "durable on {}, and on {}", Ids(have), Ids(catching_up))?;
                write_condition(f, lack)
            }
            WhyNotCommitted::NotInTwoGroups { have, lack } => write!(
                f,
                "durable on {}, but not in two commit groups, not confirmed by {}",
                Ids(have),
                Ids(lack)
            ),
            WhyNotCommitted::OfEarlierTerm { first_of_term } => {
                write!(
                    f,
                    "the entry is from an earlier term and will be committed together with index {first_of_term}"
                )
            }
        }
    }
}

impl fmt::Display for WhyPaused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WhyPaused::NotLeader => f.write_str("this node is not the leader"),
            WhyPaused::UnknownPeer => f.write_str("the peer is not a member of the cluster"),
            WhyPaused::PausedByCaller => f.write_str("the peer is paused with `RawNode::pause_entries`"),
            WhyPaused::ProbeUnanswered { next } => write!(f, "the probe at index {next} isn't answered yet"),
            WhyPaused::WindowFull { messages, bytes } => {
                write!(f, "{messages} messages with {bytes} bytes are in flight, and the limit is reached")
            }
            WhyPaused::SnapshotOnItsWay { pending } => {
                write!(f, "a snapshot up to index {pending} is in flight")
            }
            WhyPaused::SnapshotNeeded { at_least } => {
                write!(
                    f,
                    "the storage has no snapshot up to index {at_least} or later: create one when `Ready::snapshot_needed` asks for it"
                )
            }
            WhyPaused::EntriesUnreadable { next } => {
                write!(
                    f,
                    "the storage can't read the entries from index {next} on, so the peer needs a snapshot"
                )
            }
            WhyPaused::SnapshotRefused { reason } => {
                write!(f, "the snapshot that the storage returned can't be sent: {reason}")
            }
        }
    }
}

impl fmt::Display for WhyReadWaits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WhyReadWaits::FirstCommitOfTerm { first_of_term } => {
                write!(f, "the leader's first entry of this term, index {first_of_term}, isn't committed yet")
            }
            WhyReadWaits::Round { answered, silent } => {
                write!(f, "heartbeats answered by {}, not yet by {}", Ids(answered), Ids(silent))
            }
            WhyReadWaits::VotersCatchingUp { answered, catching_up, silent } => {
                write!(f, "heartbeats answered by {}, and by {}", Ids(answered), Ids(catching_up))?;
                write_condition(f, silent)
            }
            WhyReadWaits::LeaderAsked { leader: Some(leader) } => {
                write!(f, "the leader, node {leader}, hasn't answered yet")
            }
            WhyReadWaits::LeaderAsked { leader: None } => {
                f.write_str("the leader hasn't answered yet, and is no longer known")
            }
            WhyReadWaits::WriteInFlight { index } => {
                write!(
                    f,
                    "a follower may have committed the write at index {index}, and this node hasn't yet"
                )
            }
        }
    }
}
