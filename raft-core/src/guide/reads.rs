//! Reading: linearizable reads, leases and stale reads.
//!
//! **This node leads. Can it answer from its own state?** No. Another node may have been elected, and may
//! have accepted writes, before this node notices. Checking the role before or after the read doesn't help.
//!
//! | read | cost | result |
//! |---|---|---|
//! | [`ReadMode::Quorum`] | a round trip to a quorum, shared by all reads of that moment | linearizable |
//! | [`ReadMode::Lease`] | usually none on the leader | linearizable while clocks run at nearly the same rate |
//! | from the state of any node | none | may be old |
//!
//! A read is *linearizable* if it sees every write that was acknowledged before the read began.
//!
//! # Linearizable reads
//!
//! [`read_index`] asks for an index. The answer arrives in a later `Ready`, and the state machine may serve
//! the read as soon as it has applied that index:
//!
//! ```
//! use raft_core::{Config, MemoryStorage, NodeId, RawNode, ReadMode, ReadState};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let id = NodeId::new(1).ok_or("zero is no node")?;
//! # let mut node = RawNode::new(Config::new(id, 42), MemoryStorage::new_cluster([id]))?;
//! # let mut answers = Vec::new();
//! # node.campaign()?;
//! # while node.has_ready() {
//! #     let ready = node.ready();
//! #     node.storage_mut().persist(&ready)?;
//! #     node.advance(ready)?;
//! # }
//! // The context is yours: it says which request the answer belongs to.
//! node.read_index("request 7".into(), ReadMode::Quorum)?;
//!
//! let mut waiting: Vec<ReadState> = Vec::new();
//! while node.has_ready() {
//!     let mut ready = node.ready();
//!     # node.storage_mut().persist(&ready)?;
//!     // … write, send and apply, as always. Then:
//!     waiting.append(&mut ready.read_states);
//!     for read in &ready.dropped_reads {
//!         println!("{:?} has no answer, ask again: {}", read.context, read.reason);
//!     }
//!     node.advance(ready)?;
//!     let applied = node.applied_index();
//!     for read in waiting.extract_if(.., |read| read.index <= applied) {
//!         // Read from the state machine now, and reply.
//!         println!("serve {:?}", read.context);
//!         # answers.push(read.context);
//!     }
//! }
//! # assert_eq!(answers, ["request 7"]);
//! # Ok(())
//! # }
//! ```
//!
//! Each accepted read gets exactly one answer: in `read_states`, or in `dropped_reads` with the reason. A
//! dropped read had no effect, so it is always safe to repeat.
//!
//! **Can followers serve reads?** Yes, with the same call. The follower asks the leader for the index and
//! reads from its own state. This takes the work of reading off the leader, but not the round trip.
//!
//! **Is it slow?** Reads that arrive between two `Ready`s share a round of heartbeats. Nothing is written to
//! disk. The time is that of one round trip to the faster half of the cluster.
//!
//! **Why do reads wait after an election?** A new leader can't know which entries are committed until it has
//! committed one of its own term. [`why_read_waits`] gives the reason for each waiting read.
//!
//! **Must I send reads through the log?** No. It works, but each read then costs a disk write on every node.
//!
//! # Leases
//!
//! A leader with a lease knows that no other node can be elected for now, so it answers at once. To use
//! leases:
//!
//! 1. Set [`lease_reads`] on all nodes. Each follower then promises not to vote for its own `election_ticks`,
//!    and a lease lasts only as long as a quorum has promised.
//! 2. Set [`lease_drift_ticks`] to the difference that you expect between clocks: a tenth of `election_ticks`
//!    allows for 10 %.
//! 3. Call `tick` by a clock that never goes back, and that also runs while the machine sleeps: on Linux
//!    `CLOCK_BOOTTIME`, not `CLOCK_MONOTONIC`, which [`Instant`] reads. After a pause, make up for all missed
//!    ticks before you serve a read.
//! 4. Read with [`ReadMode::Lease`]. If there is no lease, the read takes a round trip, as with `Quorum`.
//!
//! **Can I change the settings node by node?** Yes, with one precaution. A restarted node doesn't remember
//! its promise, and waits for as long as its new settings say. So if you shorten its election timeout or
//! switch `lease_reads` off, leave it stopped for its old election timeout. Ticks must have the same length
//! on all nodes. Finish an upgrade from commit 59cd4ac8 or earlier first: such a leader assumes its own
//! settings on all nodes, and such a follower counts for no lease of a newer leader.
//!
//! Use leases only if you can rely on your clocks. When a virtual machine is paused, moved or restored from a
//! saved state, all of its clocks can stop. Its node can then serve an old value when it continues.
//!
//! # Stale reads
//!
//! Any node can answer from its state at once. The answer is a state that the cluster once had, but it can be
//! arbitrarily old if the node is cut off.
//!
//! **Can a client at least see its own writes?** Yes. Return the index at which a write was applied. With its
//! next read, the client sends the highest index that it has seen, and the node waits until it has applied
//! that index. The client then never goes back in time, whichever node it asks.
//!
//! [`Instant`]: https://doc.rust-lang.org/std/time/struct.Instant.html
//! [`ReadMode::Lease`]: crate::ReadMode::Lease
//! [`ReadMode::Quorum`]: crate::ReadMode::Quorum
//! [`lease_drift_ticks`]: crate::Config::lease_drift_ticks
//! [`lease_reads`]: crate::Config::lease_reads
//! [`read_index`]: crate::RawNode::read_index
//! [`why_read_waits`]: crate::Inspect::why_read_waits
