//! Events for which a fault waits.

use raft_core::{AppendEntriesReply, Body, VoteReply};

use super::action::Sent;
use super::world::World;
use crate::parts::Parts;

/// An event, and the fault that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trigger {
    /// A node loses its disk after it has granted a vote.
    WipeAfterVote,
    /// A node loses its disk after it has acknowledged entries that aren't committed.
    WipeAfterAcknowledgement,
    /// A node stops for a long time after it has acknowledged entries.
    StopAfterAcknowledgement,
    /// A leader's links fail one by one after it has sent a change of the voters.
    FadeAfterChange,
    /// The acknowledgements for a new leader are held back, so that it commits nothing for a while.
    StallAfterElection,
    /// The faults end after the first entry has reached a follower.
    EndAfterFirstEntry,
    /// The faults end after the first write of a client is applied.
    EndAfterWrite,
}

impl Trigger {
    /// Returns whether an outgoing message shows that the event has happened.
    pub(super) fn is_due<P: Parts>(self, world: &World<P>, sent: &Sent) -> bool {
        match (self, &sent.message.body) {
            (Trigger::WipeAfterVote, Body::RequestVoteReply(reply)) => {
                matches!(reply, VoteReply::Granted | VoteReply::Provisional)
            }
            (
                Trigger::WipeAfterAcknowledgement | Trigger::StopAfterAcknowledgement,
                Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }),
            ) => *index > world.oracle.committed(),
            (Trigger::FadeAfterChange, Body::AppendEntries(append)) => {
                let new = append.entries.iter().filter(|entry| entry.index > world.oracle.committed());
                let members = world.oracle.newest_members();
                let mut after = new.filter_map(|entry| members.after(&entry.payload.as_conf_change()?));
                after.any(|after| (after.voters, after.outgoing) != (members.voters, members.outgoing))
            }
            (Trigger::StallAfterElection, Body::AppendEntries(_)) => world.nodes[sent.id.from]
                .raw
                .as_ref()
                .is_some_and(|raw| !raw.inspect().has_committed_in_term()),
            (Trigger::EndAfterFirstEntry, Body::AppendEntriesReply(_)) => true,
            (Trigger::EndAfterWrite, _) => world.nodes[sent.id.from].machine.register != 0,
            _ => false,
        }
    }
}
