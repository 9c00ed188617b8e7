//! Storing the log: what to write, in which order, and when to sync.
//!
//! There are two ways:
//!
//! - **Keep the log in memory and write it to a file as well.** Use [`MemoryStorage`], and write each
//!   [`Ready`] to an append-only file before you pass it to [`persist`](crate::MemoryStorage::persist). At a
//!   start, read the file into the `MemoryStorage`. `examples/counter` does this in about 130 lines. It is
//!   enough if you take snapshots often.
//! - **Implement [`Storage`]** on top of a database. The core then reads old entries back when it needs them.
//!
//! # What to write
//!
//! | data | rule |
//! |---|---|
//! | `ready.snapshot` | It replaces the whole log. |
//! | `ready.entries` | They replace everything in the log from their first index on. |
//! | `ready.hard_state` | It replaces the previous one. Store all its fields, [`catching_up`] too. |
//! | your state machine, its applied index and the [`ConfState`] there | Store them together. How often is up to you. |
//!
//! The first three belong to one `Ready`. Write them in this order and so that a crash leaves all of them or
//! none: in one transaction, or in one frame with a checksum. [`raft_core::proto::wire`](crate#features) has
//! functions that encode and decode each of them, such as `encode_entry`.
//!
//! **When must I sync?** Before you send `persisted_messages`, and before you acknowledge the `Ready`, if
//! [`must_sync`](crate::Ready::must_sync) is set. Otherwise only the commit index changed, and the write may
//! become durable with a later one. Removing old entries needs no sync, but a removed *end* of the log must
//! never come back: it is part of the same write as the entries that replace it.
//!
//! **Can I leave out the commit index?** No. It tells a restarted node which membership changes are in force.
//! So `must_sync` is also set for the commit index of a change, before you apply that change.
//!
//! **What if a write or a sync fails?** Stop the node, and start it again from what is on disk. Don't repeat
//! a failed `fsync`: the operating system may have dropped the data, and report success the second time.
//!
//! **Does the sync block everything?** Not if a thread of its own writes. One sync then covers all `Ready`s
//! that have queued up. See [the crate documentation](crate#writing-in-the-background).
//!
//! **Why do I get only a few hundred writes per second?** Because each one waits for a sync of its own. Take
//! all inputs that have queued up before you call [`ready`]: one `Ready` covers them, and one sync. Clients
//! that wait at the same time then share the cost.
//!
//! # A storage
//!
//! Here, maps stand for the tables of a database:
//!
//! ```
#![doc = include_str!("storage/tables.rs")]
//! # fn main() {}
//! ```
//!
//! [`testing`](super::testing) checks this storage with the test kit. Check yours too, because mistakes here
//! show only after a crash.
//!
//! # Starting again
//!
//! Two values that you provide at a start must fit together: [`Config::applied`], and the `ConfState` in
//! [`InitialState`]. The members must be those *at* the applied index, because the node delivers the later
//! entries again, membership changes included.
//!
//! - **The state machine is durable**: store the applied index and the `ConfState` in the transaction that
//!   applies the entries. No entry is then applied twice.
//! - **The state machine is in memory**: restore the last snapshot, and pass its index and its `ConfState`.
//!   The entries after it are delivered again.
//!
//! **Can the node tell if the members are outdated?** Only as long as the log has the change that they lack.
//! [`RawNode::new`] then returns [`StartError::OutdatedConfState`]. Otherwise the node starts, and counts on
//! the wrong voters. So make each snapshot with the `ConfState` at its index: the one that you stored last. A
//! leader doesn't send any other, and [`why_paused`] says so.
//!
//! **Can the state machine be ahead of the log?** No. [`RawNode::new`] returns
//! [`StartError::AppliedOutsideLog`]: entries that were durable are gone. If you make each [`Ready`] durable
//! before you apply its entries, this can't happen, even if both are separate files. The stored commit index
//! may be lower than the applied index.
//!
//! **What if the file is damaged?** An incomplete write at the end of the file is normal after a crash and
//! was never acknowledged: drop it. Damage anywhere else means that acknowledged data is lost. Don't drop the
//! rest of the file and continue. Treat the disk as lost, as [`membership`](super::membership#a-lost-disk)
//! describes. (`examples/counter` is simpler: it drops everything from the first damaged frame on.)
//!
//! # Compaction
//!
//! Remove old entries when the log takes more space than a snapshot, for example. You may remove an entry if
//!
//! 1. it is applied, and
//! 2. the state after it would survive a crash: in a snapshot, or in a durable state machine.
//!
//! Keep some thousand entries before that. A node that was away for a moment then gets the entries that it
//! lacks, and not the whole state. There is no need to coordinate this: each node compacts its own log.
//!
//! **When are snapshots sent?** When a node needs an entry that the leader has removed, and when a node
//! joins. The leader calls [`Storage::snapshot`]. If that returns [`SnapshotTemporarilyUnavailable`], a
//! `Ready` tells you in [`snapshot_needed`](crate::Ready::snapshot_needed) which index the snapshot must
//! reach, and the leader asks again later. So you needn't keep a snapshot ready.
//!
//! **Can I continue to apply entries while I write a snapshot?** Only to a copy. The snapshot must hold
//! exactly the state at its position: without an entry too few or too many. Clone the state, or use a read
//! transaction of your database.
//!
//! **Must the whole state fit into `Snapshot::data`?** No. It is your choice of bytes: the name of a file,
//! for example. See [`network`](super::network#snapshots).
//!
//! [`ready`]: crate::RawNode::ready
//! [`catching_up`]: crate::HardState::catching_up
//! [`Config::applied`]: crate::Config::applied
//! [`ConfState`]: crate::ConfState
//! [`InitialState`]: crate::InitialState
//! [`MemoryStorage`]: crate::MemoryStorage
//! [`RawNode::new`]: crate::RawNode::new
//! [`Ready`]: crate::Ready
//! [`SnapshotTemporarilyUnavailable`]: crate::StorageError::SnapshotTemporarilyUnavailable
//! [`StartError::AppliedOutsideLog`]: crate::StartError::AppliedOutsideLog
//! [`StartError::OutdatedConfState`]: crate::StartError::OutdatedConfState
//! [`Storage`]: crate::Storage
//! [`Storage::snapshot`]: crate::Storage::snapshot
//! [`why_paused`]: crate::Inspect::why_paused
