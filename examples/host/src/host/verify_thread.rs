//! The thread that verifies the files in the background, reports damage, and paces its healing.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use raft_driver::Machine;
use raft_driver::disk::{LogReader, Verifier};
use raft_driver::health::ProblemKind;
use slog::{Logger, error, info};
use tokio::sync::mpsc;

use super::disk_queue::DiskQueue;
use super::disk_thread::Job;
use super::input::Input;
use super::metrics::Measured;

const STEPS_PER_SECOND: u64 = 4;
/// The pause between two passes.
const PAUSE: Duration = Duration::from_secs(10);
/// The time for which healed damage remains a warning. Monitoring would miss it otherwise.
const WARNING: Duration = Duration::from_secs(3600);
/// The number of snapshots to ask for in one step, because each takes a thread.
const MAX_NEEDS: usize = 32;

pub(super) struct VerifyThread<M: Machine> {
    pub(super) verifier: Verifier,
    /// In bytes per second.
    pub(super) rate: u64,
    pub(super) reader: LogReader,
    pub(super) disk: Arc<DiskQueue<M>>,
    pub(super) inbox: mpsc::Sender<Input<M>>,
    pub(super) measured: Measured,
    pub(super) log: Logger,
}

impl<M: Machine> VerifyThread<M> {
    /// Runs until the sender of `running` is dropped.
    pub(super) fn run(mut self, running: &Receiver<()>) {
        let interval = Duration::from_millis(1000 / STEPS_PER_SECOND);
        let (mut next_pass, mut unhealed, mut healed_at) = (Instant::now(), None, None::<Instant>);
        for step in (0..).take_while(|_| running.recv_timeout(interval) == Err(RecvTimeoutError::Timeout)) {
            if Instant::now() >= next_pass && self.verifier.verify(self.rate.div_ceil(STEPS_PER_SECOND)) {
                next_pass = Instant::now() + PAUSE;
            }
            for damage in self.verifier.new_damage() {
                error!(self.log, "a file is damaged"; "file" => &damage.file, "reason" => &damage.reason);
                unhealed = Some(damage);
            }
            if let Some(damage) = self.reader.damage().first() {
                self.measured
                    .raise(ProblemKind::Damaged, format!("{damage}; the node is replacing the file"));
                self.heal(step);
            } else if let Some(damage) = unhealed.take() {
                info!(self.log, "the damage is healed");
                let detail = format!("the node has replaced a damaged file ({damage}); check its disk");
                self.measured.raise(ProblemKind::Repaired, detail);
                self.measured.resolve(ProblemKind::Damaged);
                healed_at = Some(Instant::now());
            } else if healed_at.take_if(|at| at.elapsed() > WARNING).is_some() {
                self.measured.resolve(ProblemKind::Repaired);
            }
        }
    }

    /// Lets the disk thread take a step, and asks the groups for the snapshots that it needs.
    fn heal(&self, step: usize) {
        let (answer, answered) = channel();
        self.disk.send(Job::Heal(answer));
        let needs = answered.recv().unwrap_or_default();
        // Groups that can't take a snapshot must not block the others.
        let mut chunks = needs.chunks(MAX_NEEDS);
        for need in chunks.nth(step % chunks.len().max(1)).unwrap_or_default() {
            let _ = self.inbox.blocking_send(Input::Heal(*need));
        }
    }
}
