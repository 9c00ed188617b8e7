//! The deadline for a server's exit, which holds even if its disk or the reader of its log has stalled.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{process, thread};

use tokio::time::Instant;

use crate::Exit;

/// The time from a request to stop, or from a failure, until the process ends.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The part of that time that is kept for reporting the result.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// Ends the process if its exit takes too long.
pub(super) struct Deadline {
    at: OnceLock<Instant>,
    code: AtomicU8,
}

impl Deadline {
    /// Starts the thread that waits for the deadline. A failing server may be unable to start one.
    pub(super) fn new() -> Result<Arc<Deadline>, Exit> {
        let deadline = Arc::new(Deadline { at: OnceLock::new(), code: AtomicU8::new(1) });
        let shared = deadline.clone();
        let spawned = thread::Builder::new().name("deadline".into()).spawn(move || shared.enforce());
        spawned.map(|_| deadline).map_err(|error| Exit::failed(format!("can't start: {error}")))
    }

    /// Begins the exit, unless it has begun. Returns the time by which the node must have stopped.
    pub(super) fn begin(&self) -> Instant {
        *self.at.get_or_init(|| Instant::now() + EXIT_TIMEOUT) - REPORT_TIME
    }

    /// Begins the exit, and sets its code. Without one, the process fails.
    pub(super) fn end_with(&self, code: u8) {
        self.code.store(code, Ordering::Relaxed);
        self.begin();
    }

    fn enforce(&self) {
        thread::sleep(*self.at.wait() - Instant::now());
        process::exit(self.code.load(Ordering::Relaxed).into());
    }
}
