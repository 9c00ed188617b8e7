//! Tests for the kinds of bugs that etcd has had, one row for each row of the [track record] of its
//! robustness tests.
//!
//! The tests can't stop a server at a chosen line, so they kill or suspend it while it is busy. The store has
//! no file of its own, and defragmenting does nothing; the tests call it so that this stays harmless.
//!
//! | kind of bug | test |
//! |---|---|
//! | A crash under load leaves nodes with different revisions | [`crashes::nodes_agree_after_crashes`] |
//! | A single node acknowledges a write, and loses it in a crash | [`crashes::a_single_node_keeps_writes`] |
//! | A node forgets rights with a snapshot, and skips writes | [`snapshots::a_restored_node_keeps_up`] |
//! | A crash while defragmenting applies entries twice | [`crashes::nodes_agree_after_crashes`] |
//! | A progress report overtakes events | [`watches::progress_follows_the_events`] |
//! | A watch goes back in time after a partition | [`snapshots::a_resumed_watch_never_goes_back`] |
//! | The events of a transaction are sent twice | [`watches::each_event_is_sent_once`] |
//! | A stream that isn't read loses events | [`watches::a_stalled_stream_skips_nothing`] |
//! | The revision falls after a compaction and a crash | [`crashes::the_revision_never_falls`] |
//! | Compacting at a delete hides it from a watch that lags | [`watches::a_lagging_watch_gets_the_delete`] |
//! | Two snapshots in quick succession stop a node | [`snapshots::a_restored_node_keeps_up`] |
//! | A transaction that fails a read writes on some nodes | [`reads::a_compacted_read_fails_everywhere`] |
//! | A watch from the compacted revision lacks its delete | [`watches::a_new_watch_gets_the_delete`] |
//! | A watch from a future revision gets earlier progress | [`watches::a_future_watch_gets_no_progress`] |
//! | A watch from a future revision gets earlier events | [`snapshots::a_resumed_watch_never_goes_back`] |
//! | Defragmenting beside a new snapshot corrupts the store | [`snapshots::a_restored_node_keeps_up`] |
//! | A leader that was suspended serves stale reads | [`reads::a_suspended_leader_confirms_nothing_stale`] |
//!
//! [track record]: https://github.com/etcd-io/etcd/tree/main/tests/robustness#robustness-track-record

mod crashes;
mod reads;
mod snapshots;
mod watches;
