//! The private hooks by which a [plant](super::plant) replaces the time of a node's commands and syncs.
//!
//! The worlds also run on released code. A release keeps its own version of this file, so the other files of
//! the plant and the worlds must use only the public interface.

use std::time::Duration;

use crate::StateMachine;
pub(super) use crate::disk::internal::simulated::Guard;
use crate::node::job::JobOutcome;
use crate::node::{Done, Job, Node, NodeSettings};

/// Stops a node from reading the real clock.
pub(super) fn stop_clock(settings: &mut NodeSettings) {
    settings.tuning.command_cost = Some(Duration::ZERO);
}

/// Returns the number of committed entries that the machine of this job hasn't applied.
pub(super) fn unapplied<M: StateMachine>(node: &Node<M>, job: &Job) -> u64 {
    let group = &node.engine.groups.all[&job.group];
    group.driver.raft().commit_index().since(group.machine.lock::<M>().applied())
}

/// Sets the times that the machine of this job measures for a command, a check and the commit of a batch.
pub(super) fn time_machine<M: StateMachine>(node: &Node<M>, job: &Job, times: [Duration; 3]) {
    let [command, check, commit] = times;
    let mut applier = node.engine.groups.all[&job.group].machine.lock::<M>();
    (applier.simulated_cost, applier.simulated_check, applier.simulated_commit) =
        (Some(command), check, commit);
}

/// Sets the time of the job's sync from the bytes of its entries. Returns that time, if the job has synced.
pub(super) fn time_sync(done: &mut Done, time_of: impl FnOnce(u32) -> Duration) -> Option<Duration> {
    let JobOutcome::Written(written) = &mut done.outcome else { return None };
    let bytes =
        written.batches.iter().flat_map(|batch| &batch.entries).map(|it| it.encoded_len() as u32).sum();
    written.sync_time = written.sync_time.map(|_| time_of(bytes));
    written.sync_time
}
