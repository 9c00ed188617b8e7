//! Deprecated calls, each built on the one that replaces it.

use alloc::vec::Vec;

use raft_proto::{ConfChange, ConfState, HardState, Index, LogPosition, NodeId, Term};

use crate::config::Config;
use crate::error::{ProposeError, StartError};
use crate::raw_node::RawNode;
use crate::report::ConfChangeProposal;
use crate::status::{BasicStatus, PeerStatus, WhyNotCommitted, WhyNotLeader, WhyPaused, WhyReadWaits};
use crate::storage::Storage;

#[doc(hidden)]
impl<S: Storage> RawNode<S> {
    #[deprecated(note = "use `RawNode::builder(config).start(storage)`")]
    pub fn new(config: Config, storage: S) -> Result<RawNode<S>, StartError> {
        RawNode::builder(config).start(storage)
    }

    #[cfg(feature = "slog")]
    #[deprecated(note = "use `RawNode::builder(config).logger(logger).start(storage)`")]
    pub fn with_logger(config: Config, storage: S, logger: &slog::Logger) -> Result<RawNode<S>, StartError> {
        RawNode::builder(config).logger(logger).start(storage)
    }

    #[deprecated(note = "use `interop().vouch_for_peers()`")]
    pub fn vouch_for_peers(&mut self) {
        self.interop().vouch_for_peers();
    }

    #[deprecated(note = "use `interop().report_committed(position)`")]
    pub fn report_committed(&mut self, position: LogPosition) {
        self.interop().report_committed(position);
    }

    #[deprecated(note = "use `propose_conf_change`, or `interop().propose_conf_change_v1(change)`")]
    pub fn propose_conf_change_v1(&mut self, change: ConfChange) -> Result<ConfChangeProposal, ProposeError> {
        self.interop().propose_conf_change_v1(change)
    }
}

/// Forwards methods of the node to `Inspect`.
macro_rules! forward {
    ($($question:ident($($name:ident: $type:ty)?) -> $answer:ty;)+) => {
        #[doc(hidden)]
        impl<S: Storage> RawNode<S> {$(
            #[deprecated(note = "use the method of this name on `inspect()`")]
            pub fn $question(&self $(, $name: $type)?) -> $answer {
                self.inspect().$question($($name)?)
            }
        )+}
    };
}

forward! {
    last_index() -> Index;
    conf_state() -> ConfState;
    last_position() -> LogPosition;
    term_at(index: Index) -> Option<Term>;
    config() -> &Config;
    hard_state() -> HardState;
    has_committed_in_term() -> bool;
    has_applied_in_term() -> bool;
    is_group_consistent() -> Option<bool>;
    holds_lease() -> bool;
    transferee() -> Option<NodeId>;
    uncommitted_bytes() -> u64;
    pending_reads() -> usize;
    peer(id: NodeId) -> Option<PeerStatus>;
    progress() -> Vec<PeerStatus>;
    basic_status() -> BasicStatus;
    late_messages() -> u64;
    why_not_leader() -> Option<WhyNotLeader>;
    why_not_committed(index: Index) -> Option<WhyNotCommitted>;
    why_paused(peer: NodeId) -> Option<WhyPaused>;
    why_read_waits(context: &[u8]) -> Option<WhyReadWaits>;
}
