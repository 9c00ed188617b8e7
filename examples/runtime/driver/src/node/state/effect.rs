//! The results of a node's turn, before a transport carries them.

use raft_disk::{AddressBook, GroupId};
use raft_proto::{ConfState, Message, NodeId};

use super::group::Summary;
use crate::applier::SnapshotJob;
use crate::handshake::Known;
use crate::node::job::Job;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

/// Something to do, in order. raft-host performs these with its connections and threads.
/// [`Node::poll`](crate::node::Node::poll) turns them into datagrams and jobs.
pub enum Effect {
    /// Send messages, each snapshot with its file.
    Send {
        group: GroupId,
        messages: Vec<Message>,
    },
    /// Send the snapshot of a machine on disk.
    Stream {
        group: GroupId,
        message: Box<Message>,
        state: Box<SnapshotJob>,
    },
    /// Send a relay, in order with the entries.
    Relay {
        group: GroupId,
        to: NodeId,
        relay: Relay,
    },
    /// Send a packet to all connected nodes.
    Broadcast(Packet),
    /// Run the log's writer.
    Write,
    /// Run the tasks in a group's mailbox.
    Apply(GroupId),
    Run(Job),
    /// Judge the present connections and later handshakes by these facts.
    Admit(Box<Known>),
    /// Stay connected to these members.
    Connect {
        members: Box<ConfState>,
        book: Box<AddressBook>,
    },
    Publish {
        group: GroupId,
        summary: Box<Summary>,
    },
    /// The group has installed a snapshot, and may receive the next one.
    Restored(GroupId),
    Deleted(GroupId),
    /// Tell the operator why the repair waits.
    RepairWaits(String),
}
