//! Sends snapshots as datagrams.
//!
//! A transfer begins with one chunk. Its receipt says how much of the file the peer has already, from an
//! earlier transfer of any node. The rest follows in a [`window`]. The receiver's core gets the message only
//! once the file is complete, verified and durable.

mod incoming;
mod outgoing;
mod window;

use raft_proto::{Body, Message, NodeId};

pub(super) use self::incoming::Incoming;
pub(super) use self::outgoing::Outgoing;
use raft_disk::snapshot::SnapshotDescriptor;

use super::datagram::Content;
use crate::node::job::Job;
use crate::node::state::event::PeerEvent;

/// The election timeouts for which both sides keep an interrupted transfer.
const KEPT_TIMEOUTS: u32 = 60;

pub(super) enum Output {
    Send(NodeId, Content),
    Run(Job),
    Event(PeerEvent),
}

fn descriptor(message: &Message) -> Option<SnapshotDescriptor> {
    let Body::InstallSnapshot(install) = &message.body else { return None };
    SnapshotDescriptor::of(&install.snapshot).ok()
}
