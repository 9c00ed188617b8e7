//! Decides when a client is pinged, and when it is unresponsive.

use std::time::Duration;

/// The interval between ticks. It is also the time that a client has to reply to a ping.
pub(super) const INTERVAL: Duration = Duration::from_secs(20);

/// The result of a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Active,
    /// The client must be sent a ping.
    Ping,
    /// The connection must close.
    Unresponsive,
}

/// The keepalive of one connection. Any frame counts as a reply, because a busy client's reply can be late.
#[derive(Default)]
pub(super) struct Keepalive {
    pinged: bool,
}

impl Keepalive {
    /// Ends an interval. `active` says whether anything has arrived during it.
    pub(super) fn tick(&mut self, active: bool) -> Verdict {
        match (active, std::mem::replace(&mut self.pinged, !active)) {
            (true, _) => Verdict::Active,
            (false, false) => Verdict::Ping,
            (false, true) => Verdict::Unresponsive,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Active, Ping, Unresponsive};
    use super::*;

    #[test]
    fn only_a_client_that_ignores_a_ping_is_unresponsive() {
        let mut keepalive = Keepalive::default();
        let verdicts = [true, false, true, false, false].map(|active| keepalive.tick(active));
        assert_eq!(verdicts, [Active, Ping, Active, Ping, Unresponsive]);
    }
}
