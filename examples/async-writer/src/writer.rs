//! The writer: a thread that makes `Ready`s durable, many with each sync.

use std::fmt;
use std::io;
use std::sync::mpsc::{Receiver, Sender};

use raft_core::{EntryBatches, HardState, Message, NodeId, Snapshot};

use crate::QUEUE;
use crate::file::LogFile;

/// The part of a `Ready` that waits for the disk.
pub(crate) struct Job {
    pub(crate) number: u64,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) entries: EntryBatches,
    pub(crate) hard_state: Option<HardState>,
    pub(crate) must_sync: bool,
    pub(crate) messages: Vec<Message>,
}

/// Reports that all `Ready`s up to `number` are durable and that their `messages` may be sent.
pub(crate) struct Report {
    pub(crate) node: NodeId,
    pub(crate) number: u64,
    pub(crate) messages: Vec<Message>,
}

/// The number of `Ready`s that each sync covered.
#[derive(Debug, Default)]
pub(crate) struct Syncs(pub(crate) Vec<usize>);

/// Writes jobs until the queue is closed or a write fails.
pub(crate) fn run(
    node: NodeId,
    mut file: LogFile,
    queue: &Receiver<Job>,
    reports: &Sender<io::Result<Report>>,
) -> Syncs {
    let mut syncs = Syncs::default();
    while let Ok(first) = queue.recv() {
        let mut report = Report { node, number: 0, messages: Vec::new() };
        let mut must_sync = false;
        let mut count = 0;
        let mut written = Ok(());
        // This sync covers all jobs that queued up during the last one.
        for job in std::iter::once(first).chain(queue.try_iter().take(QUEUE)) {
            written = written.and_then(|()| file.add(job.snapshot.as_ref(), &job.entries, job.hard_state));
            report.number = job.number;
            report.messages.extend(job.messages);
            must_sync |= job.must_sync;
            count += 1;
        }
        written = written.and_then(|()| file.write(must_sync));
        if must_sync {
            syncs.0.push(count);
        }
        // Don't retry a failed write or sync: the contents of the disk are unknown after it.
        let failed = written.is_err();
        let is_received = reports.send(written.map(|()| report)).is_ok();
        if failed || !is_received {
            break;
        }
    }
    syncs
}

impl fmt::Display for Syncs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 30;
        let total: usize = self.0.iter().sum();
        write!(f, "{} syncs for {total} Readys:", self.0.len())?;
        for count in self.0.iter().take(SHOWN) {
            write!(f, " {count}")?;
        }
        if self.0.len() > SHOWN { f.write_str(" …") } else { Ok(()) }
    }
}
