//! Logs the trouble with a peer once, although each attempt to connect repeats it.

use std::time::Duration;

use raft_proto::NodeId;
use slog::{Logger, info, warn};

/// The number of reasons that are remembered.
const MAX_REASONS: usize = 32;

/// The reasons that were logged since the last success.
#[derive(Debug, Default)]
pub struct Outage(Vec<String>);

impl Outage {
    /// The time after this node's start for which a peer that isn't up yet causes no warning.
    pub const START_GRACE: Duration = Duration::from_secs(30);

    fn is_new(&mut self, reason: &str) -> bool {
        if self.0.iter().any(|known| known == reason) {
            return false;
        }
        self.0.truncate(MAX_REASONS - 1);
        self.0.insert(0, reason.to_owned());
        true
    }

    /// Logs the first failed attempt, and each new reason for a refusal, because that needs an operator.
    pub fn on_failure(
        &mut self,
        peer: NodeId,
        addr: Option<&str>,
        reason: &str,
        is_refusal: bool,
        log: &Logger,
    ) {
        if (is_refusal || self.0.is_empty()) && self.is_new(reason) {
            warn!(log, "can't connect to a peer"; "peer" => peer.get(), "addr" => addr, "reason" => reason);
        }
    }

    /// Logs the end of an outage, at the same level as its beginning.
    pub fn on_connected(&mut self, peer: NodeId, log: &Logger) {
        if !std::mem::take(&mut self.0).is_empty() {
            warn!(log, "a peer is reachable again"; "peer" => peer.get());
        }
    }
}

/// The reasons for which this node has recently refused others, each with its last time.
#[derive(Debug, Default)]
pub struct Refusals(Vec<(String, Duration)>);

impl Refusals {
    /// The pause after which a reason counts as new.
    const MEMORY: Duration = Duration::from_secs(60);

    /// Logs that this node refuses another. A repeated reason is no warning.
    pub fn on_refusing(&mut self, addr: &str, reason: &str, now: Duration, log: &Logger) {
        let earlier = self.0.extract_if(.., |(known, _)| known == reason).next();
        if earlier.is_some_and(|(_, at)| now.saturating_sub(at) < Refusals::MEMORY) {
            info!(log, "refused a connection"; "addr" => addr, "reason" => reason);
        } else {
            warn!(log, "refused a connection"; "addr" => addr, "reason" => reason,
                "remedy" => "if this is one of your nodes, correct its settings; otherwise restrict access \
                    to the port");
        }
        self.0.truncate(MAX_REASONS - 1);
        self.0.insert(0, (reason.to_owned(), now));
    }
}
