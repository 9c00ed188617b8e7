//! The rules about writes and reads in which `Host` and `Node` differ.
//!
//! Programs rely on both sets, so each difference is an input of the shared decisions. "Differences from
//! `Host`" in `NODE.md` lists them for users. Give a new rule no field here.

/// The released behaviour of one carrier.
#[derive(Clone, Copy, Debug)]
pub struct Carrier {
    /// Whether `fail_fast` also ends a request on a removed node.
    pub(super) fails_fast_if_removed: bool,
    /// Whether a single attempt goes to the core although no leader is known. The core has the exact reason.
    pub(super) asks_core_without_leader: bool,
    /// Whether a write that ends in the queue reports a missing leader in place of `Overloaded`.
    pub(super) blames_missing_leader: bool,
    /// Whether a write that waits in vain for a leader reports the error of its last attempt.
    pub(super) keeps_last_error: bool,
    /// Whether another attempt of a read needs as much time as that of a write.
    pub(super) reads_need_time: bool,
}

impl Carrier {
    /// The behaviour of raft-host's `Host`.
    pub const HOST: Carrier = Carrier {
        fails_fast_if_removed: true,
        asks_core_without_leader: true,
        blames_missing_leader: true,
        keeps_last_error: true,
        reads_need_time: true,
    };

    pub(crate) const NODE: Carrier = Carrier {
        fails_fast_if_removed: false,
        asks_core_without_leader: false,
        blames_missing_leader: false,
        keeps_last_error: false,
        reads_need_time: false,
    };
}
