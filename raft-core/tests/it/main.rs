//! Integration tests, which use only the public API. Each rule of the Raft paper has a test here that fails
//! if the rule is broken. All tests are one binary, which links faster than many.
//!
//! `cluster` is a small deterministic cluster whose network, disks and clocks the tests control. `oracle`
//! checks the safety properties after each event.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::wildcard_enum_match_arm,
    clippy::unreachable
)]

mod cluster;
mod helpers;
mod hiccups;
mod node;
mod oracle;
mod random_schedule;
mod setups;

mod availability;
mod backlog;
mod cancelled_changes;
mod clocks;
mod compaction;
mod defaults;
mod disruption;
mod election;
mod etcd_faults;
mod explain;
mod follower_reads;
mod forgotten_steps;
mod founders;
mod gray_failures;
mod guards;
mod guide;
mod hash_state;
mod heartbeats;
mod held_snapshots;
mod hostile;
mod joint;
mod late_messages;
mod layering;
mod leases;
mod losses;
mod lost_data;

mod many_groups;
mod membership;
mod membership_and_crashes;
mod membership_and_elections;
mod new_quorum;
mod newcomers;
mod options;
mod overdue;
mod pairs;
mod paused_peers;
mod pending;
mod pipeline;
mod precommits;
mod proof_conditions;
mod proposals;
mod reads;
mod ready;
mod repetitions;
mod replication;
mod snapshot_requests;
mod snapshots;
mod start;
mod status;
mod storage_failures;
mod storage_snapshots;
mod succession;
mod surveys;
mod sync_async;
mod tickets;
mod transfer;
mod verified_storage;
mod wiped_voters;
mod worlds;
mod write_steps;
