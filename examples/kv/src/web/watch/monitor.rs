//! Reports on the node of this process. Does nothing while there are no watchers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_host::{Host, Inspection, Traffic};
use raft_kv::machine::Replica;
use raft_page::report::{Meter, Report, Sent};
use raft_page::view::Message;
use tokio::sync::broadcast;
use tokio::time::MissedTickBehavior;

use super::INTERVAL;
use crate::task::spawn;

/// The number of reports that a slow receiver may lag behind before it misses some.
const LAG: usize = 16;

/// Makes the node's reports.
pub(crate) struct Monitor {
    node: Host<Replica>,
    tick_ms: u64,
    start: Instant,
    /// Whether there are receivers, so that writes are measured.
    active: AtomicBool,
    meter: Mutex<Meter>,
    reports: broadcast::Sender<Arc<Report>>,
}

impl Monitor {
    pub(crate) fn new(node: Host<Replica>, tick_ms: u64) -> Arc<Monitor> {
        let (start, reports) = (Instant::now(), broadcast::Sender::new(LAG));
        let meter = Mutex::new(Meter::new(start));
        Arc::new(Monitor { node, tick_ms, start, active: AtomicBool::new(false), meter, reports })
    }

    /// Returns the time at which the process started.
    pub(crate) fn start(&self) -> Instant {
        self.start
    }

    fn meter(&self) -> MutexGuard<'_, Meter> {
        self.meter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a write that was committed.
    pub(crate) fn committed(&self, took: Duration) {
        if self.active.load(Ordering::Relaxed) {
            self.meter().record(took);
        }
    }

    /// Returns the reports from now on. All receivers share them.
    pub(super) fn subscribe(self: &Arc<Monitor>) -> broadcast::Receiver<Arc<Report>> {
        // Holding the lock prevents that the last report ends the task right now.
        let mut meter = self.meter();
        let receiver = self.reports.subscribe();
        if !self.active.swap(true, Ordering::Relaxed) {
            *meter = Meter::new(Instant::now());
            spawn(self.clone().run());
        }
        receiver
    }

    async fn run(self: Arc<Monitor>) {
        let recording = self.node.record();
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let writes = {
                let mut meter = self.meter();
                if self.reports.receiver_count() == 0 {
                    self.active.store(false, Ordering::Relaxed);
                    return;
                }
                meter.read(Instant::now())
            };
            // A node that doesn't respond has nothing to report.
            let Some(Inspection { status, .. }) = self.node.inspect().await else { continue };
            let Traffic { sent, received } = recording.take();
            let seconds = |at: Instant| at.saturating_duration_since(self.start).as_secs_f64();
            let message = |sent: raft_host::Sent| Sent {
                mark: sent.mark,
                delay: sent.delay.as_secs_f64(),
                message: Message::new(0, &sent.message, seconds(sent.at), None),
            };
            let report = Report {
                now: seconds(Instant::now()),
                tick_ms: self.tick_ms,
                status,
                sent: sent.into_iter().map(message).collect(),
                received: received.into_iter().map(|(mark, at)| (mark, seconds(at))).collect(),
                writes,
            };
            // Fails if the last receiver has just gone.
            let _ = self.reports.send(Arc::new(report));
        }
    }
}
