//! Many Raft groups in one process: shards, partitions, ranges.
//!
//! A group is a [`RawNode`] for each of its members. Groups know nothing of each other, so put as many nodes
//! into a process as you like, in a `Vec` or a map, on one thread or several. A node has no thread, timer or
//! socket of its own.
//!
//! The groups should share your work: one `Ready`, one disk sync, one connection to each machine.
//!
//! ```
//! use raft_core::{Config, MemoryStorage, Message, NodeId, RawNode, Ready};
//!
//! /// One round for all groups of a thread. Returns the messages, each with the number of its group.
//! fn work(
//!     groups: &mut [RawNode<MemoryStorage>],
//!     ready: &mut Ready,
//! ) -> Result<Vec<(usize, Message)>, Box<dyn std::error::Error>> {
//!     let (mut messages, mut written) = (Vec::new(), Vec::new());
//!     for (group, node) in groups.iter_mut().enumerate() {
//!         // An idle node costs one comparison here.
//!         if !node.has_ready() {
//!             continue;
//!         }
//!         node.ready_into(ready);
//!         messages.extend(ready.messages.drain(..).map(|message| (group, message)));
//!         // Write to the same transaction or file as the other groups. Don't sync yet.
//!         node.storage_mut().persist(ready)?;
//!         written.push((group, ready.number, std::mem::take(&mut ready.persisted_messages)));
//!         // Apply the entries here. With `async_writes` they are durable already.
//!         if let Some(last) = ready.committed_entries.last() {
//!             node.on_applied(last.index)?;
//!         }
//!     }
//!     // Sync once for all groups. Only then send what had to wait, and acknowledge.
//!     for (group, number, held) in written {
//!         messages.extend(held.into_iter().map(|message| (group, message)));
//!         groups[group].on_persisted(number)?;
//!     }
//!     Ok(messages)
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let id = NodeId::new(1).ok_or("node ids start at 1")?;
//! let mut groups = Vec::new();
//! for seed in 0..1_000 {
//!     // Use random seeds: groups with the same seed would hold their elections at the same moment.
//!     let config = Config { async_writes: true, ..Config::new(id, seed) };
//!     groups.push(RawNode::builder(config).start(MemoryStorage::new_cluster([id]))?);
//! }
//! let mut ready = Ready::default();
//! while groups.iter().any(|node| node.applied_index().is_zero()) {
//!     groups.iter_mut().for_each(RawNode::tick);
//!     work(&mut groups, &mut ready)?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Questions
//!
//! **How do messages find their group?** Send the number of the group with each message. The core doesn't
//! know it. The node's id can be the machine's id in all groups.
//!
//! **Do heartbeats of idle groups overload the network?** Each group sends its own. Send all messages for a
//! machine in one packet, once per round as above; ten thousand heartbeats are then a few hundred kilobytes.
//! If that is too much:
//!
//! - Make ticks longer, or raise [`heartbeat_ticks`] and [`election_ticks`] together.
//! - Stop calling `tick` for groups that are idle, on *all* of their members. Without ticks there are no
//!   heartbeats and no elections. A member must continue as soon as a message or a request arrives for it,
//!   and when a machine of the group fails, which you must notice in another way. Don't do this with
//!   [`lease_reads`], because leases are measured in ticks.
//!
//! **How much memory does a group take?** Buffers grow with the load and are kept. Call [`shrink_to_fit`] on
//! a node that has become idle, for example when it had no `Ready` for some seconds. The limits in
//! [`Config`], such as [`max_inflight_bytes`] and [`max_uncommitted_bytes`], apply to each group: lower them
//! if there are many.
//!
//! **How do I spread the leaders over the machines?** Count the groups that each machine leads, and call
//! [`transfer_leader`] for the surplus. [`priority`] sets a preference for future elections.
//!
//! **Can I split or merge groups?** Your state machine can. The next section is about splits.
//!
//! # Splitting a group
//!
//! A split cuts the range of a group at a key, while clients write. `examples/split` in the repository does
//! it in a few hundred lines, and tests it in a simulation.
//!
//! Propose the split as a command, with the key and the number of the new group. All replicas apply it at the
//! same index, so they cut their state at the same point. The part from the key on becomes the first snapshot
//! of the new group, which has the same voters. Its position must be the same on all machines, for example
//! index 1 in term 1.
//!
//! - **A key has one group.** Check the range when you apply a command, because a split may have come before
//!   it in the log. Answer with the group that has the key, so that the client can repeat the command there.
//! - **A command takes effect once.** The new group also needs the serial numbers of the clients' last
//!   commands. A client may repeat a command there that the old group has applied.
//! - **A new group isn't empty.** A message for it can arrive at a machine that hasn't applied the split yet.
//!   Drop the message, because the sender tries again. Only if the old group receives a snapshot from after
//!   the split, start the replica with [`MemoryStorage::joining`]: the machine will never apply the split.
//!
//! Each machine writes in this order:
//!
//! 1. the entry with the split
//! 2. the first snapshot of the new group, with a [`HardState`] of its term and index
//! 3. the next snapshot of the old group, or the applied index if its state is durable
//!
//! A machine that crashes before the second step applies the split again when it restarts. After that step
//! it finds the new group, and must leave it as it is, because the group may have gone on. If the third step
//! came first, a crash could lose the part that belongs to the new group.
//!
//! A machine that has lost its disk must come back with a new id. With the old one, it could apply the split
//! again, and its replica of the new group would have forgotten its votes.
//!
//! [`Config`]: crate::Config
//! [`HardState`]: crate::HardState
//! [`MemoryStorage::joining`]: crate::MemoryStorage::joining
//! [`RawNode`]: crate::RawNode
//! [`election_ticks`]: crate::Config::election_ticks
//! [`heartbeat_ticks`]: crate::Config::heartbeat_ticks
//! [`lease_reads`]: crate::Config::lease_reads
//! [`max_inflight_bytes`]: crate::Config::max_inflight_bytes
//! [`max_uncommitted_bytes`]: crate::Config::max_uncommitted_bytes
//! [`priority`]: crate::Config::priority
//! [`shrink_to_fit`]: crate::RawNode::shrink_to_fit
//! [`transfer_leader`]: crate::RawNode::transfer_leader
