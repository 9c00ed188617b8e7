//! The writer: a thread that makes `Ready`s durable, many with each sync.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender};

use raft_core::{NodeId, Ready};
use raft_example_async_writer::log::LogFile;

/// The capacity of a writer's queue, in `Ready`s. When it is full, the loop waits for the writer.
pub(crate) const QUEUE: usize = 1_024;

/// A node's writes that have become durable.
pub(crate) type Report = (NodeId, Vec<Ready>);

/// The number of `Ready`s that each sync covered.
#[derive(Debug, Default)]
pub(crate) struct Syncs(pub(crate) Vec<usize>);

/// Writes until the queue is closed or a write fails.
pub(crate) fn run(
    node: NodeId,
    mut file: LogFile<PathBuf>,
    queue: &Receiver<Ready>,
    reports: &Sender<io::Result<Report>>,
) -> Syncs {
    let mut syncs = Syncs::default();
    while let Ok(first) = queue.recv() {
        // This sync covers all writes that queued up during the last one.
        let batch: Vec<Ready> = std::iter::once(first).chain(queue.try_iter().take(QUEUE)).collect();
        let written = file.write(&batch);
        if matches!(written, Ok(true)) {
            syncs.0.push(batch.len());
        }
        // Don't retry a failed write or sync: the contents of the disk are unknown after it.
        let failed = written.is_err();
        let is_received = reports.send(written.map(|_| (node, batch))).is_ok();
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
