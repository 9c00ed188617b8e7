//! Checks how much a leader sends and accepts, and leadership transfers (`Monotonicity`, `InflightWindow`,
//! `UncommittedBytes`, `MessageBound`, `LeadershipTransfer`).

use raft_core::{
    AppendEntries, Body, ConfChangeKind, ConfChangeV2, Index, Message, NodeId, PeerState, RawNode, RoleKind,
    Snapshot, SnapshotStatus, Storage, Term,
};

use super::{Check, Context, broken};
use crate::cluster::{LogModel, Raw};
use crate::coverage::Mark;
use crate::invariant::Invariant;
use crate::members::Members;
use crate::parts::Parts;

/// The state of a node as a leader. The vectors have an item for each peer.
#[derive(Clone, Debug)]
struct Sender {
    /// Messages with entries that were sent since the peer last answered.
    unanswered: Vec<u32>,
    /// The last index of the previous append, and the highest of all.
    ends: Vec<(Index, Index)>,
    /// The ticks since the peer last replied in this term.
    silent: Vec<u32>,
    /// The peer whose reply the node is handling.
    replying: Option<usize>,
    /// The match index.
    matched: Vec<Index>,
    /// Whether the leader's count of uncommitted bytes must be exact, because it had no unapplied data when
    /// it was elected.
    exact: bool,
    /// The number of ticks that the current transfer has lasted.
    transferring: u32,
    /// Messages sent in the current event, except entries and replies.
    sent: usize,
    calls: usize,
}

/// The state of all nodes.
#[derive(Debug)]
pub(super) struct Flow(Vec<Sender>);

fn position(id: NodeId) -> usize {
    usize::try_from(id.get() - 1).unwrap_or(usize::MAX)
}

impl Flow {
    pub(super) fn new(nodes: usize) -> Flow {
        let sender = Sender {
            unanswered: vec![0; nodes],
            ends: vec![Default::default(); nodes],
            matched: vec![Index::ZERO; nodes],
            silent: vec![u32::MAX; nodes],
            replying: None,
            exact: false,
            transferring: 0,
            sent: 0,
            calls: 0,
        };
        Flow(vec![sender; nodes])
    }

    /// Resets the state of a node that has started or been elected.
    pub(super) fn on_start(&mut self, at: usize) {
        let sender = &mut self.0[at];
        sender.unanswered.fill(0);
        sender.ends.fill(Default::default());
        sender.silent.fill(u32::MAX);
        sender.matched.fill(Index::ZERO);
        (sender.transferring, sender.sent, sender.calls) = (0, 0, 0);
    }

    pub(super) fn on_tick(&mut self, at: usize) {
        self.0[at].silent.iter_mut().for_each(|ticks| *ticks = ticks.saturating_add(1));
    }

    pub(super) fn on_arrival(&mut self, at: usize, term: Term, message: &Message) {
        let (sender, from) = (&mut self.0[at], position(message.from));
        let Some(unanswered) = sender.unanswered.get_mut(from) else { return };
        *unanswered = 0;
        let is_reply = match &message.body {
            // Longer contexts are notes.
            Body::HeartbeatReply(reply) => reply.context.len() < 48,
            body => matches!(body, Body::AppendEntriesReply(_)),
        };
        sender.replying = (is_reply && message.term == term).then_some(from);
    }

    /// Counts the reply that has arrived, unless `step` has refused it, which changes nothing in the node.
    pub(super) fn on_stepped(&mut self, at: usize, is_accepted: bool) {
        let sender = &mut self.0[at];
        if let Some(from) = sender.replying.take().filter(|_| is_accepted) {
            sender.silent[from] = 0;
        }
    }

    /// Takes a dropped message out of the window.
    pub(super) fn on_unreachable(&mut self, at: usize, peer: usize) {
        let unanswered = &mut self.0[at].unanswered[peer];
        *unanswered = unanswered.saturating_sub(1);
    }

    /// Restarts the time limit of a transfer.
    pub(super) fn on_transfer_asked(&mut self, at: usize) {
        self.0[at].transferring = 0;
    }

    /// Forgets the progress of nodes that a change removes or adds. A node that was removed is sent a new
    /// probe when it is added again.
    pub(super) fn on_configured(&mut self, at: usize, change: &ConfChangeV2) {
        let Sender { matched, unanswered, silent, .. } = &mut self.0[at];
        for single in &change.changes {
            let Some(at) = single.node.map(position).filter(|at| *at < matched.len()) else { continue };
            (matched[at], silent[at]) = (Index::ZERO, u32::MAX);
            if single.kind == ConfChangeKind::Remove {
                unanswered[at] = 0;
            }
        }
    }

    /// Checks that a new leader has no uncommitted bytes (`UncommittedBytes`).
    pub(super) fn on_elected<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
        self.on_start(cx.at);
        // The call that has elected it counts.
        self.on_call(cx.at);
        self.0[cx.at].exact = log.after(raw.applied_index()).all(|(_, record)| record.payload == 0);
        match raw.inspect().uncommitted_bytes() {
            0 => Ok(()),
            bytes => broken(
                Invariant::UncommittedBytes,
                format!("node {} has {bytes} uncommitted bytes when it is elected", cx.node().id),
            ),
        }
    }

    /// Counts a call of the core.
    pub(super) fn on_call(&mut self, at: usize) {
        self.0[at].calls += 1;
    }

    /// Counts an outgoing message (`MessageBound`).
    pub(super) fn on_send(&mut self, at: usize, body: &Body) {
        self.0[at].sent += usize::from(match body {
            Body::AppendEntries(append) => append.entries.is_empty(),
            Body::PreVote(_)
            | Body::InstallSnapshot(_)
            | Body::Heartbeat(_)
            | Body::TimeoutNow => true,
            Body::Propose(_)
            | Body::AppendEntriesReply(_)
            // Several of these may leave together after a slow write.
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::PreVoteReply(_)
            | Body::HeartbeatReply(_)
            | Body::TransferLeader(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::Ticket(_)
            | Body::Receipt(_) => false,
        });
    }

    /// Checks at the end of an event that it caused only a few messages to each peer (`MessageBound`).
    pub(super) fn check_sent<P: Parts>(&mut self, cx: &Context<P>) -> Check {
        let sender = &mut self.0[cx.at];
        let (sent, calls) = (std::mem::take(&mut sender.sent), std::mem::take(&mut sender.calls));
        let bound = 4 * cx.nodes.len() * calls;
        if sent > bound {
            return broken(
                Invariant::MessageBound,
                format!("node {} sends {sent} messages in one event", cx.node().id),
            );
        }
        Ok(())
    }

    /// Checks that entries are sent only as far as the inflight window allows (`InflightWindow`).
    pub(super) fn on_append_sent<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        message: &Message,
        append: &AppendEntries,
    ) -> Check {
        let Some(last) = append.entries.last().map(|entry| entry.index) else { return Ok(()) };
        let peer = raw.inspect().peer(message.to);
        cx.coverage.hit_if(peer.is_some_and(|peer| peer.window_full), Mark::WindowFull);
        let (sender, to) = (&mut self.0[cx.at], position(message.to));
        let Some(unanswered) = sender.unanswered.get_mut(to) else { return Ok(()) };
        // A lost append may be repeated in parts, for example after its size limit was lowered.
        let (previous, highest) = sender.ends[to];
        let is_part =
            raw.inspect().config().imitates.is_none() && append.prev.index == previous && last <= highest;
        sender.ends[to] = (last, last.max(highest));
        *unanswered += u32::from(!is_part);
        // A probe may exceed the window after the peer was reported unreachable, or was removed and added
        // again.
        if *unanswered > cx.node().windows.0.saturating_add(2) {
            let (id, to) = (cx.node().id, message.to);
            return broken(
                Invariant::InflightWindow,
                format!("node {id} sends node {to} {unanswered} messages with entries without an answer"),
            );
        }
        Ok(())
    }

    /// Checks that the receiver of a `TimeoutNow` has the whole log.
    pub(super) fn on_timeout_now(&self, raw: &RawNode<impl Storage>, to: NodeId) -> Check {
        let Some(peer) = raw.inspect().peer(to) else { return Ok(()) };
        let last = raw.inspect().last_index();
        if peer.match_index != last {
            return broken(
                Invariant::LeadershipTransfer,
                format!(
                    "node {to} is told to campaign with a log up to {}, but the leader's log ends at {last}",
                    peer.match_index
                ),
            );
        }
        Ok(())
    }

    /// Checks a leader's progress entry for a peer (`Monotonicity`, `InflightWindow`).
    pub(super) fn check_row<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>, id: NodeId) -> Check {
        let Some(peer) = raw.inspect().peer(id) else { return Ok(()) };
        let Some(matched) = self.0[cx.at].matched.get_mut(position(id)) else { return Ok(()) };
        let has_lost_log = || cx.nodes.iter().any(|node| node.id == id && node.disks > 0);
        if peer.match_index < *matched && !(peer.match_index.is_zero() && has_lost_log()) {
            let (me, now) = (cx.node().id, peer.match_index);
            return broken(
                Invariant::Monotonicity,
                format!("node {me} lowers the match index of node {id} from {matched} to {now}"),
            );
        }
        *matched = peer.match_index;
        let (messages, bytes) = cx.node().windows;
        let too_many = peer.inflight_messages > usize::try_from(messages).unwrap_or(usize::MAX);
        if peer.next_index <= peer.match_index || too_many || peer.inflight_bytes > bytes {
            return broken(
                Invariant::InflightWindow,
                format!("node {} exceeds the inflight window: {peer:?}", cx.node().id),
            );
        }
        Ok(())
    }

    /// Checks a leader after a tick: its progress entries, its count of uncommitted bytes, and that a
    /// transfer ends in time.
    pub(super) fn check_leader<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
        let (id, term) = (cx.node().id, raw.term());
        let members = Members::of(raw.membership());
        for peer in members.all().iter() {
            self.check_row(cx, raw, peer)?;
        }
        let own = log.after(raw.applied_index()).filter(|(_, record)| record.term == term);
        let bytes: u64 = own.map(|(_, record)| u64::from(record.payload)).sum();
        let counted = raw.inspect().uncommitted_bytes();
        let sender = &mut self.0[cx.at];
        if counted > bytes || (sender.exact && counted != bytes) {
            return broken(
                Invariant::UncommittedBytes,
                format!("node {id} counts {counted} uncommitted bytes, but there are {bytes}"),
            );
        }
        let Some(to) = raw.inspect().transferee() else {
            sender.transferring = 0;
            return Ok(());
        };
        sender.transferring += 1;
        if !members.is_voter(to) || sender.transferring > raw.inspect().config().election_ticks + 1 {
            return broken(
                Invariant::LeadershipTransfer,
                format!(
                    "node {id} has been transferring its leadership to node {to} for {} ticks",
                    sender.transferring
                ),
            );
        }
        Ok(())
    }

    /// Checks that a proposal was accepted only with enough room, and during a transfer only if its target is
    /// unresponsive (`UncommittedBytes`, `LeadershipTransfer`).
    pub(super) fn check_admission(&self, raw: &RawNode<impl Storage>, bytes: u64) -> Check {
        let is_unresponsive = |to| {
            let Some(sender) = self.0.get(position(raw.id())) else { return false };
            let limit = raw.inspect().config().heartbeat_ticks + sender.transferring;
            raw.inspect().config().imitates.is_none() && sender.silent.get(position(to)) > Some(&limit)
        };
        if let Some(to) = raw.inspect().transferee().filter(|to| !is_unresponsive(*to)) {
            return broken(
                Invariant::LeadershipTransfer,
                format!(
                    "node {} accepts a proposal while it transfers its leadership to node {to}",
                    raw.id()
                ),
            );
        }
        let counted = raw.inspect().uncommitted_bytes();
        if raw.role() == RoleKind::Leader
            && bytes > 0
            && counted > raw.inspect().config().max_uncommitted_bytes.max(bytes)
        {
            return broken(
                Invariant::UncommittedBytes,
                format!("node {} accepts a proposal and has {counted} uncommitted bytes", raw.id()),
            );
        }
        Ok(())
    }
}

/// Checks that after a reported snapshot the leader continues where the peer's log may end. `before` is the
/// peer's replication state before the report.
pub(super) fn check_report(
    raw: &RawNode<impl Storage>,
    peer: NodeId,
    before: PeerState,
    status: SnapshotStatus,
) -> Check {
    let (PeerState::Snapshot { pending }, Some(now)) = (before, raw.inspect().peer(peer)) else {
        return Ok(());
    };
    let from = match status {
        SnapshotStatus::Finished => now.match_index.max(pending),
        SnapshotStatus::Failed => now.match_index,
    };
    if now.state != PeerState::Probe || now.next_index != from.next() {
        return broken(
            Invariant::SnapshotContents,
            format!("after the report {status:?}, node {} continues at the wrong index: {now:?}", raw.id()),
        );
    }
    Ok(())
}

/// Counts what an incoming snapshot means to its receiver.
pub(super) fn count_snapshot<P: Parts>(cx: &Context<P>, snapshot: &Snapshot, log: &LogModel) {
    let Some(raw) = cx.raw() else { return };
    let metadata = &snapshot.metadata;
    let id = cx.node().id;
    let old = metadata.index <= raw.commit_index();
    cx.coverage.hit_if(old, Mark::SnapshotOld);
    let known = log.term(metadata.index) == Some(metadata.term);
    cx.coverage.hit_if(known && !old, Mark::SnapshotKnown);
    let members = Members::of_state(&metadata.conf_state);
    cx.coverage.hit_if(members.is_joint(), Mark::SnapshotInJoint);
    let votes = Members::of(raw.membership()).is_voter(id);
    cx.coverage.hit_if(votes && members.contains(id) && !members.is_voter(id), Mark::SnapshotDemotes);
    cx.coverage.hit_if(raw.inspect().last_index().is_zero(), Mark::SnapshotToNewcomer);
}
