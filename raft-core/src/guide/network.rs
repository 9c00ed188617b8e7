//! Sending messages: what your transport must do, and what it needn't.
//!
//! | must the transport … | |
//! |---|---|
//! | deliver each message | no, it may be lost |
//! | keep the order | no |
//! | deliver each message once | no |
//! | deliver soon | usually: without heartbeats for an election timeout, the followers elect another leader |
//! | deliver whole, unchanged messages, also the contexts of heartbeats | **yes** |
//! | drop what a node sent before it lost its disk | no, except [beside older nodes](#beside-older-nodes) |
//! | know who sent a message, and for which cluster | **yes** |
//!
//! So any transport with connections will do: TCP, QUIC, gRPC or HTTP. Order and few losses make it faster,
//! so one TCP connection to each peer is a good start.
//!
//! # Sending
//!
//! Never let a slow or dead peer block the loop that drives the node. Give each peer a bounded queue and a
//! thread or task that empties it. When the queue is full, drop the message:
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::sync::mpsc::SyncSender;
//!
//! use raft_core::{Message, NodeId, RawNode, Storage};
//!
//! fn send<S: Storage>(
//!     node: &mut RawNode<S>,
//!     queues: &BTreeMap<NodeId, SyncSender<Message>>,
//!     messages: Vec<Message>,
//! ) {
//!     for message in messages {
//!         let to = message.to;
//!         if queues.get(&to).is_none_or(|queue| queue.try_send(message).is_err()) {
//!             node.report_unreachable(to);
//!         }
//!     }
//! }
//! ```
//!
//! [`report_unreachable`] is optional. The leader then sends that peer one message at a time until it
//! responds, instead of many that would all be lost.
//!
//! The feature `wire` encodes messages as protobuf, compatible with etcd. TCP has no message boundaries, so
//! put the length first:
//!
//! ```
//! # #[cfg(feature = "wire")]
//! # mod example {
//! use std::io::{Read, Write};
//!
//! use bytes::BytesMut;
//! use raft_core::Message;
//! use raft_core::proto::wire;
//!
//! /// The longest message to accept. It bounds the memory that a peer can take.
//! const LIMIT: u32 = 64 << 20;
//!
//! fn write(message: &Message, stream: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
//!     let mut bytes = BytesMut::new();
//!     wire::encode_message(message, &mut bytes);
//!     stream.write_all(&u32::try_from(bytes.len())?.to_be_bytes())?;
//!     Ok(stream.write_all(&bytes)?)
//! }
//!
//! fn read(stream: &mut impl Read) -> Result<Message, Box<dyn std::error::Error>> {
//!     let mut length = [0; 4];
//!     stream.read_exact(&mut length)?;
//!     let length = u32::from_be_bytes(length);
//!     if length > LIMIT {
//!         return Err(format!("message of {length} bytes is too long (limit {LIMIT})").into());
//!     }
//!     let mut bytes = vec![0; length as usize];
//!     stream.read_exact(&mut bytes)?;
//!     Ok(wire::decode_message(bytes.into())?)
//! }
//! # }
//! ```
//!
//! **How large do messages get?** A message carries up to [`max_message_bytes`] of entries (1 MiB by
//! default), or a single entry of any size. So limit the size of the commands that you propose. Snapshots
//! are as large as you make them. Let your transport accept the largest of them: gRPC libraries refuse
//! messages of more than 4 MiB unless you raise that limit, and the leader would send such a message
//! forever.
//!
//! # Receiving
//!
//! Pass each message to [`step`]. If it returns an error, nothing has changed. Log the error, and keep the
//! connection: a few of them are normal, for instance from a node that was just removed.
//!
//! **Two errors prove that the nodes' data has diverged**, because disks were restored from copies. After
//! [`AckBeyondLog`], stop the sender. After [`ConflictsWithCommitted`], stop the receiver. That node has
//! committed entries which the majority lacks, and would serve them for good. Start it with an empty disk.
//!
//! **Authenticate your peers**, for example with TLS and a certificate for each node, and compare the sender
//! with `message.from`. The core rejects invalid messages, but Raft can't tolerate a node that lies. Anyone
//! who can send messages can also write to your log.
//!
//! **Check the cluster too.** Choose a random id when you create a cluster, and compare it when a connection
//! opens. Otherwise an address that is reused can connect nodes of two clusters.
//!
//! **Where do I keep addresses?** The core knows only ids. When you add a node, put its address into the
//! [`context`] of the membership change. Each node finds it there when it applies the entry, and stores it
//! with its state.
//!
//! # Beside older nodes
//!
//! A cluster may include nodes of etcd, or of raft-core up to commit c124a9a9, as during a rolling update.
//! They know neither roll calls nor the entries by which a node catches up. As long as there is one, a node
//! that [lost its disk](super::membership#a-lost-disk) is safe only under three more assumptions:
//!
//! - **It starts again after twice the election timeout.** Until then, a candidate could count its forgotten
//!   vote. While campaigns [back off](#gray-failures), that takes up to 16 times as long.
//! - **Clocks keep running.** After a pause of your process, for example because its machine was suspended,
//!   call [`tick`](crate::RawNode::tick) for each missed tick before you pass on messages.
//! - **The transport drops the messages from and to its earlier process.** Let each process choose a random
//!   number, and name it when it connects, or in each datagram. Accept a new number only when you have passed
//!   everything of the previous process to [`step`], and drop what still arrives with the old one.
//!
//! Beside any older node, including those of commit 59cd4ac8, a majority of the voters must also keep their
//! disks, and no disk may be lost during a membership change.
//!
//! # Snapshots
//!
//! A snapshot that takes seconds to send must not delay heartbeats, or the followers elect another leader.
//! Either send [`InstallSnapshot`] messages over a connection of their own, or keep the state out of them:
//!
//! 1. Put only a reference into [`Snapshot::data`], such as the name and checksum of a file.
//! 2. When such a message arrives, fetch the file from the sender, in the background and in pieces.
//! 3. When the file is complete and synced, pass the message to [`step`].
//!
//! On the leader, call [`report_snapshot`] when the transfer has succeeded or failed. Without this report the
//! leader waits for the follower to acknowledge the snapshot, and sends it again after
//! [`snapshot_retry_ticks`]. Set that above the duration of your longest transfer.
//!
//! # Time
//!
//! **How long is a tick?** A common choice is 100 ms, with the default election timeout of 10 to 20 ticks. An
//! election timeout should be at least ten times as long as a round trip plus a disk sync. Shorter timeouts
//! replace a dead leader sooner, but also replace a live one after a short pause. A thread needn't wake up
//! for each tick: [`ticks_until_due`] says how long it can sleep.
//!
//! **Why does my cluster keep electing leaders?** Most often because the loop that calls `tick` and `step`
//! also waits for something slow: a disk sync, a full queue, or a snapshot of the state machine.
//! [`why_not_leader`] and [`status`] show what a node is waiting for. If [`late_messages`] keeps growing on
//! one node, that node calls `tick` too often, or messages need longer than an election timeout.
//!
//! # Gray failures
//!
//! A node can answer heartbeats and still be of no use. The core handles these cases by default. With
//! [`Config::like_etcd`](crate::Config::like_etcd), it handles only the last.
//!
//! | situation | reaction |
//! |---|---|
//! | The leader can't commit, confirm a read or write its own log: a disk hangs, large packets are lost, or a voter that it needs is empty. | It steps down after four to five election timeouts, and lets the others campaign first. |
//! | Every quorum needs the leader itself, or a voter that is writing, catching up or receiving a snapshot. | The leader stays, because another one would have to wait too. So equally slow disks on all nodes cause no election. |
//! | An append is large. | The leader waits one election timeout for each 128 KiB of it before it gives way, because the link may be slow. |
//! | Votes take longer than an election timeout, or keep missing after successful pre-votes. | Each such campaign doubles the wait for the next one's result, up to 16 times, until an entry is committed. |
//! | The target of a transfer hasn't responded for an election timeout. | The leader accepts proposals until the target responds. |
//! | A follower is slow to answer a probe. | The leader repeats it once per heartbeat interval, with at most 1 KiB of entries while the window has room, however many reads there are. |
//! | The leader can't read entries that a follower needs. | [`why_paused`] says so. After one to two election timeouts, the leader reports [`Unreadable`] and sends a snapshot instead. |
//!
//! A leader can't tell a dead voter from one that only it can't reach, nor a lost append from one that takes
//! several election timeouts. So it may step down although no other node can lead. If it is elected again, it
//! waits longer. It tries a snapshot about three times before it gives way, so report failed transfers. It
//! never gives way because of a missing [commit group](crate::RawNode::set_commit_groups) or a slow state
//! machine.
//!
//! [`AckBeyondLog`]: crate::StepError::AckBeyondLog
//! [`ConflictsWithCommitted`]: crate::StepError::ConflictsWithCommitted
//! [`InstallSnapshot`]: crate::InstallSnapshot
//! [`Snapshot::data`]: crate::Snapshot::data
//! [`Unreadable`]: crate::StorageError::Unreadable
//! [`context`]: crate::ConfChangeV2::context
//! [`late_messages`]: crate::Inspect::late_messages
//! [`max_message_bytes`]: crate::Config::max_message_bytes
//! [`report_snapshot`]: crate::RawNode::report_snapshot
//! [`report_unreachable`]: crate::RawNode::report_unreachable
//! [`snapshot_retry_ticks`]: crate::Config::snapshot_retry_ticks
//! [`status`]: crate::RawNode::status
//! [`step`]: crate::RawNode::step
//! [`ticks_until_due`]: crate::RawNode::ticks_until_due
//! [`why_not_leader`]: crate::Inspect::why_not_leader
//! [`why_paused`]: crate::Inspect::why_paused
