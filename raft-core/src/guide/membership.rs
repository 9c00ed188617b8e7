//! Membership: adding, removing and replacing machines, and what to do about lost disks.
//!
//! A membership change is an entry in the log. Propose it on the leader. Each node changes its configuration
//! when it applies the entry, in [`apply_conf_change`].
//!
//! # Adding a machine
//!
//! Start the new node with an empty storage that names no members, such as [`MemoryStorage::joining`]. Add it
//! as a learner, which receives the log but has no vote. Make it a voter when it has caught up:
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/server.rs\"));"]
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/cluster.rs\"));"]
//! use raft_core::{ConfChangeProposal, ConfChangeV2};
//!
//! /// Proposes a membership change. A refused change is an `Ok` with the reason, not an error.
//! fn change_members(leader: &mut Server, change: ConfChangeV2) -> Result<(), Box<dyn Error>> {
//!     match leader.node.propose_conf_change(change)? {
//!         ConfChangeProposal::Refused { reason, .. } => Err(reason.to_string().into()),
//!         ConfChangeProposal::Appended { .. } | ConfChangeProposal::Forwarded { .. } => Ok(()),
//!     }
//! }
//!
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # let mut servers = start_cluster()?;
//! let new = NodeId::new(4).ok_or("node ids start at 1")?;
//! change_members(leader(&mut servers)?, ConfChangeV2::add_learner(new))?;
//! servers.push(Server::start(new, MemoryStorage::joining())?);
//!
//! // The leader knows how far each member has got.
//! run_until(&mut servers, |servers| {
//!     let leader = servers.iter().find(|server| server.node.role() == RoleKind::Leader);
//!     leader.is_some_and(|leader| leader.node.inspect().peer(new).is_some_and(|peer| peer.caught_up))
//! })?;
//! change_members(leader(&mut servers)?, ConfChangeV2::add_voter(new))?;
//! # run_until(&mut servers, |servers| servers.iter().all(|server| server.node.conf_state().voters.len() == 4))?;
//! # Ok(())
//! # }
//! ```
//!
//! **Why a learner first?** You can add a voter directly, and with a small state that is fine. But the new
//! voter counts at once, and can't help until it has the log. In a cluster that grows from one node to two,
//! nothing can be committed until the second node is there. And if half of the voters are still catching up
//! or down when the leader restarts, the others may elect no leader until you call [`vouch_for_storage`] on a
//! new node. So let each new voter catch up before you add the next.
//!
//! **Why is my change refused?** [`propose_conf_change`] returns [`ConfChangeProposal::Refused`] with the
//! reason. Usually the previous change isn't applied yet, or a new leader still has to apply what it
//! inherited. The voters also change only while a majority of them has caught up. Try again a moment later,
//! except after [`Invalid`](crate::ConfChangeRefusal::Invalid): no node could apply such a change.
//!
//! **How many voters?** Three survive the loss of one, five the loss of two. Even numbers add no safety: four
//! voters survive the loss of one, like three.
//!
//! **Can I restart all machines at once?** Yes, if they keep their disks. But no client is served until a
//! majority is back, so restart one after the other.
//!
//! # Removing a machine
//!
//! 1. If it leads, call [`transfer_leader`] first. Otherwise the cluster has no leader for an election
//!    timeout.
//! 2. Propose [`ConfChangeV2::remove`], and wait until the remaining voters have applied it. Until then they
//!    may still need the removed node, even if the leader has applied it. A crash doesn't undo a change on a
//!    node that has applied it (see [`sync_changes`](crate::NodeBuilder::sync_changes)). To decide on the
//!    leader alone, propose any entry after the change is applied there, and wait until it is committed: a
//!    majority of the remaining voters has then stored the commit index of the change.
//! 3. Stop the process and delete its data.
//!
//! A removed node may never learn that it was removed, because the others no longer talk to it. It does no
//! harm: with the default settings its campaigns don't disturb the cluster. But it won't stop by itself.
//!
//! # Replacing a machine
//!
//! Add the new node as a learner, wait until it has caught up, and then exchange the two voters in one step.
//! The number of failures that the cluster survives stays the same throughout:
//!
//! ```
//! use raft_core::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, NodeId};
//!
//! fn replace(old: NodeId, new: NodeId) -> ConfChangeV2 {
//!     let changes = vec![
//!         ConfChangeSingle { kind: ConfChangeKind::AddVoter, node: Some(new) },
//!         ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(old) },
//!     ];
//!     ConfChangeV2 { changes, ..ConfChangeV2::default() }
//! }
//! ```
//!
//! A change of several voters passes through a *joint* configuration, in which a majority of the old voters
//! and a majority of the new ones must agree. The leader leaves it automatically, once the new voters that
//! respond have caught up. Until then, further changes are refused with [`ConfChangeRefusal::JointPending`].
//! If a new voter can't catch up, stop it, or propose an empty change.
//!
//! # A lost disk
//!
//! **Start the node again, at once, with its old id and a storage that names no members**
//! ([`MemoryStorage::joining`]), even if it was one of the first voters. The leader sends it the lost data.
//! Wait until its [`standing`] is [`Full`] before you take another node down.
//!
//! A node has *full standing* if it keeps all its promises: its votes, and the entries that it acknowledged.
//! An empty node can't tell whether it is new or has forgotten some, so it counts as failed until it has
//! caught up. It commits nothing, confirms no read, and its votes are *provisional*: they don't replace votes
//! with full standing. For each node that catches up, the leader appends an entry without data, which the
//! others must commit. So four voters with one lost disk need the other three.
//!
//! Exactly two voters are the exception, because each has every committed entry. One of them brings the other
//! back, once it has applied an entry and unless a change of the voters is in progress.
//!
//! However many disks are lost, the cluster never goes on without an acknowledged write. It stops instead,
//! and [`why_not_leader`](crate::Inspect::why_not_leader) explains why. That needs no clocks and nothing from
//! the network, only a new random [`seed`] at each start, unless the cluster has
//! [older nodes](super::network#beside-older-nodes). `fuzz/proof` in the repository has the proof.
//!
//! **Can I also give it a new id?** Yes. Then it is a replacement, as above.
//!
//! **Why does my new cluster elect no leader?** Because one of its voters is missing. All disks are empty, so
//! each node could also be one that lost its data. Start all voters. If one will never start, and you know
//! that no disk was lost, call [`vouch_for_storage`] on the others. Never call it automatically: if a node
//! did forget something, the cluster can lose acknowledged writes. Once the first entry is committed, all
//! voters have full standing. Only one that restarts before it has stored an entry has to catch up.
//!
//! **The majority is gone for good. What now?** No call can repair that, because the survivors can't know
//! what the others had acknowledged. Export the state of the most up-to-date survivor, and import it into a
//! new cluster. The latest writes may be lost.
//!
//! **What if a disk is lost during a membership change?** The cluster goes on if a majority has full
//! standing, both of the voters before the change and of those after it. With only half of them, it may stop
//! for good, because the lost disk may have helped other voters to commit. For example, two voters become
//! three or three become two, and one of the two loses its disk before the other knows that the change is
//! committed. Then export the state, as above. Before you remove a voter, check that the others have caught
//! up.
//!
//! # Never do this
//!
//! - **Restore a node's disk from a backup**, a disk image or a virtual machine's snapshot. The node forgets
//!   votes and entries, and may not notice in time. Start with an empty disk instead. If a node does notice,
//!   [`step`] returns an error after which [one node must stop](super::network#receiving).
//! - **Copy a disk to make a new node**, or run two processes with the same id.
//! - **Give an id to another machine** while the old one may still run.
//! - **Start a former member with the storage of a new cluster.** If the other founders are empty too, or if
//!   there were none, it founds a second cluster.
//!
//! [`ConfChangeProposal::Refused`]: crate::ConfChangeProposal::Refused
//! [`ConfChangeRefusal::JointPending`]: crate::ConfChangeRefusal::JointPending
//! [`ConfChangeV2::remove`]: crate::ConfChangeV2::remove
//! [`Full`]: crate::Standing::Full
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`apply_conf_change`]: crate::RawNode::apply_conf_change
//! [`propose_conf_change`]: crate::RawNode::propose_conf_change
//! [`seed`]: crate::Config::seed
//! [`standing`]: crate::BasicStatus::standing
//! [`step`]: crate::RawNode::step
//! [`transfer_leader`]: crate::RawNode::transfer_leader
//! [`vouch_for_storage`]: crate::RawNode::vouch_for_storage
