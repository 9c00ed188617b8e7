//! Decides when a node writes the renewals of leases that wait.
//!
//! A write costs the cluster nearly the same for one lease as for many, so renewals wait for each other. But
//! a client may renew many leases one after the other, and would lose the last ones if each waited long. So
//! the wait depends on the client:
//!
//! * After an idle time, a renewal waits for a small part of that time, until the next periodic write.
//! * Otherwise it waits only for the write in flight, and briefly for the clients of that write to return.
//! * The renewal of a lease that is near its end doesn't wait.

use std::time::Duration;

use raft_kv_store::ticker;
use tokio::time::Instant;

/// The time between two writes for the renewals of idle clients. The shortest lease lasts two seconds.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// The time after the start of a write for which renewals wait for its end and for its clients.
const BUSY_TIMEOUT: Duration = Duration::from_millis(50);
/// The idle time from which a client's renewal waits. A shorter wait wouldn't pay for its timer.
const MIN_IDLE: Duration = Duration::from_millis(80);
/// A client's idle time, divided by this number, is the time for which its renewal can wait.
const IDLE_DIVISOR: u32 = 8;
/// The time left at the last tick, which may be an interval old, up to which a lease is near its end.
const NEAR_END: Duration = ticker::INTERVAL.saturating_mul(2);

/// See the [module](self).
#[derive(Default)]
pub(super) struct Pacing {
    /// The start of the latest write.
    last_write: Option<Instant>,
    /// The number of renewals whose write has begun and not ended.
    in_flight: usize,
    /// The number of renewals that would wait if the clients of the last write returned, and the time until
    /// which they are expected.
    expected: Option<(usize, Instant)>,
    /// The number of renewals that wait.
    waiting: usize,
    /// The earliest time until which one of them can wait for the periodic write.
    due: Option<Instant>,
    /// Whether one of their leases is near its end.
    is_urgent: bool,
}

impl Pacing {
    /// Notes a renewal whose client has awaited no other for the time `idle`. `left` is the least time that
    /// one of its leases had left at the last tick, if that is known.
    pub(super) fn on_renewal(&mut self, now: Instant, idle: Duration, left: Option<Duration>) {
        let is_patient = idle >= MIN_IDLE && left.is_some_and(|left| left > NEAR_END);
        let periodic = self.last_write.filter(|_| is_patient).map_or(now, |last| last + WRITE_INTERVAL);
        let due = periodic.min(now + idle / IDLE_DIVISOR);
        self.due = Some(self.due.map_or(due, |known| known.min(due)));
        self.is_urgent |= left.is_some_and(|left| left <= NEAR_END);
        self.waiting += 1;
    }

    /// Returns the time of the next write, or `None` if no renewal waits.
    pub(super) fn due(&self) -> Option<Instant> {
        let due = self.due?;
        let Some(last) = self.last_write.filter(|_| !self.is_urgent) else { return Some(due) };
        let shared = match self.expected {
            _ if self.in_flight > 0 => last + BUSY_TIMEOUT,
            Some((count, until)) if self.waiting < count => until.min(last + BUSY_TIMEOUT),
            _ => due,
        };
        Some(due.max(shared))
    }

    /// Notes that this number of renewals are being written, and that no others wait.
    pub(super) fn on_write(&mut self, now: Instant, renewals: usize) {
        *self = Pacing { last_write: Some(now), in_flight: self.in_flight + renewals, ..Pacing::default() };
    }

    /// Notes that the write of this number of renewals has ended. Their clients are expected back for as long
    /// as the write took.
    pub(super) fn on_written(&mut self, now: Instant, renewals: usize) {
        self.in_flight -= renewals;
        self.expected = self.last_write.map(|last| (self.waiting + renewals, now + (now - last)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MILLISECOND: Duration = Duration::from_millis(1);

    /// The result of [`run`].
    #[derive(Debug)]
    struct Run {
        renewals: u32,
        writes: u32,
        /// The longest time from a renewal to its write, in ms.
        wait: u32,
    }

    /// Runs clients for ten seconds. Each pauses for its number of ms after a response. A write takes `write`
    /// ms.
    fn run(pauses: &[u32], write: u32, left: Option<Duration>) -> Run {
        let (start, mut pacing) = (Instant::now(), Pacing::default());
        let mut run = Run { renewals: 0, writes: 0, wait: 0 };
        let mut next: Vec<u32> = (0..).zip(pauses).map(|(client, pause)| client * 7 % (pause + 9)).collect();
        let (mut waiting, mut writes) = (Vec::new(), Vec::<(u32, Vec<usize>)>::new());
        for time in 0..10_000 {
            let now = start + time * MILLISECOND;
            for (_, clients) in writes.extract_if(.., |(end, _)| *end == time) {
                pacing.on_written(now, clients.len());
                clients.into_iter().for_each(|client| next[client] = time + pauses[client]);
            }
            for client in (0..pauses.len()).filter(|client| next[*client] == time) {
                pacing.on_renewal(now, pauses[client] * MILLISECOND, left);
                waiting.push(client);
                run.renewals += 1;
            }
            if pacing.due().is_some_and(|due| due <= now) {
                pacing.on_write(now, waiting.len());
                (run.writes, run.wait) = (run.writes + 1, run.wait.max(time - next[waiting[0]]));
                writes.push((time + write, std::mem::take(&mut waiting)));
            }
        }
        run
    }

    #[test]
    fn idle_clients_share_ten_writes_a_second() {
        for clients in [30, 150, 1_000] {
            let run = run(&vec![1_000; clients], 2, Some(2 * SECOND));
            assert!(run.writes <= 100 && run.wait <= 100, "{run:?} with {clients} clients");
        }
    }

    #[test]
    fn busy_clients_share_each_write() {
        let run = run(&[1; 20], 3, Some(2 * SECOND));
        assert!(run.renewals >= 19 * run.writes && run.wait <= 2 * 3, "{run:?}");
    }

    #[test]
    fn a_lone_client_does_not_wait() {
        for pause in [0, 1, 20, 100, 1_000] {
            assert_eq!(run(&[pause], 2, Some(60 * SECOND)).wait, 0, "with pauses of {pause} ms");
        }
    }

    #[test]
    fn a_renewal_that_may_be_in_a_hurry_waits_for_at_most_two_writes_and_not_for_a_slow_one() {
        let others = [0, 1, 3, 20, 20, 70];
        for write in [1, 5, 20, 70, 3_000] {
            for run in [run(&others, write, Some(60 * SECOND)), run(&[1_000; 150], write, None)] {
                assert!(run.wait <= (2 * write).min(50), "{run:?} with writes of {write} ms");
            }
        }
    }

    #[test]
    fn a_lease_near_its_end_does_not_wait() {
        assert_eq!(run(&[0, 3, 900, 1_000, 1_000], 20, Some(SECOND)).wait, 0);
    }
}
