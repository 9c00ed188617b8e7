//! Reports how much was copied.

use std::fmt;
use std::io::{self, Write};

use raft_disk::GroupId;

/// The number of bytes between two reports.
const REPORT_BYTES: u64 = 16 << 20;

/// The progress of a copy. It is reported when a group begins, and after every 16 MiB. There is no total,
/// because a state machine doesn't tell its size in advance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The current group.
    pub group: GroupId,
    /// The number of bytes so far, of all groups.
    pub bytes: u64,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} MiB done, now in group {}", self.bytes >> 20, self.group)
    }
}

/// Counts bytes, and reports them.
pub(super) struct ByteCounter<'a> {
    now: Progress,
    report: Box<dyn FnMut(&Progress) + Send + 'a>,
}

impl<'a> ByteCounter<'a> {
    pub(super) fn new(report: impl FnMut(&Progress) + Send + 'a) -> ByteCounter<'a> {
        ByteCounter { now: Progress::default(), report: Box::new(report) }
    }

    pub(super) fn begin(&mut self, group: GroupId) {
        self.now.group = group;
        (self.report)(&self.now);
    }

    pub(super) fn add(&mut self, bytes: u64) {
        let before = self.now.bytes;
        self.now.bytes += bytes;
        if before / REPORT_BYTES < self.now.bytes / REPORT_BYTES {
            (self.report)(&self.now);
        }
    }
}

/// A writer whose bytes count as progress.
pub(super) struct Metered<'a, 'm>(pub(super) &'a mut dyn Write, pub(super) &'a mut ByteCounter<'m>);

impl Write for Metered<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|written| self.1.add(*written as u64))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
