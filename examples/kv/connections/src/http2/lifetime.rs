//! Decides when a client is pinged, and in which steps its connection closes.

use std::time::Duration;

/// The interval at which an open connection is checked. A client has this time to reply to a ping.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// The interval at which a closing connection is checked.
const FAREWELL: Duration = Duration::from_millis(250);
/// The number of such intervals in which its calls must end, because it holds a file without a slot.
const DRAIN: u32 = 80;

/// The action that a connection must take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    Ping,
    /// Send the last GOAWAY, without waiting for the client to confirm the first.
    GoAway,
    Drop,
}

/// The stage of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime {
    Open,
    /// The client was inactive during the previous interval, and has been pinged.
    Pinged,
    /// The client has been sent GOAWAY this many intervals ago. Calls in flight are still served.
    Draining(u32),
    /// The client has been sent the last GOAWAY.
    Closing,
}

impl Lifetime {
    pub(super) fn is_open(self) -> bool {
        matches!(self, Lifetime::Open | Lifetime::Pinged)
    }

    /// Returns the time until the next tick.
    pub(super) fn interval(self) -> Duration {
        if self.is_open() { KEEPALIVE } else { FAREWELL }
    }

    /// Ends an interval. `active` says whether anything has arrived during it. Any frame counts as the reply
    /// to a ping, because a busy client's reply can be late.
    pub(super) fn tick(&mut self, active: bool, has_streams: bool) -> Action {
        let (next, action) = match *self {
            Lifetime::Open | Lifetime::Pinged if active => (Lifetime::Open, Action::Wait),
            Lifetime::Open => (Lifetime::Pinged, Action::Ping),
            Lifetime::Draining(ticks) if has_streams && ticks + 1 < DRAIN => {
                (Lifetime::Draining(ticks + 1), Action::Wait)
            }
            Lifetime::Pinged | Lifetime::Draining(_) => (Lifetime::Closing, Action::GoAway),
            Lifetime::Closing => (Lifetime::Closing, Action::Drop),
        };
        *self = next;
        action
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Drop, GoAway, Ping, Wait};
    use super::*;

    #[test]
    fn a_connection_without_calls_stays_until_it_ignores_a_ping() {
        let mut lifetime = Lifetime::Open;
        let actions = [true, false, true, false, false, true].map(|active| lifetime.tick(active, false));
        assert_eq!(actions, [Wait, Ping, Wait, Ping, GoAway, Drop]);
    }

    #[test]
    fn a_closing_connection_waits_for_its_calls_but_not_forever() {
        for (has_streams, expected) in [(false, FAREWELL), (true, Duration::from_secs(20))] {
            let mut lifetime = Lifetime::Draining(0);
            let mut waited = lifetime.interval();
            while lifetime.tick(true, has_streams) == Wait {
                waited += lifetime.interval();
            }
            assert_eq!((waited, lifetime), (expected, Lifetime::Closing));
        }
    }
}
