//! Decides which connections are served when there are too many.
//!
//! Clients have most of the slots. The others are reserved for vital requests: those that another node
//! forwards, and those of operators and health checks. A connection's purpose is known only once its first
//! request arrives, so each connection gets some slot, and may have to give it up again.
//!
//! Connections without a request wait in queues, oldest first, so only stopping a listener visits them all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::queues::Queues;
use super::signal::Signal;

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It waits for the client's next request.
    Idle,
    /// A request has begun to arrive, or the TLS handshake has.
    Head,
    /// A request is being served, or the connection speaks HTTP/2.
    Busy,
}

/// The decision about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The request can be served. If it is the `last`, the connection must close afterwards.
    Served { last: bool },
    /// All slots for clients are taken, but an idle connection can soon be evicted.
    Later,
    /// All slots for clients are in use.
    Refused,
}

/// The kinds of slots.
const CLIENT: usize = 0;
const RESERVED: usize = 1;

/// The reasons for which a connection has no request. Each kind of slot has a queue for each.
const IDLE: usize = 0;
const IDLE_AFTER_VITAL: usize = 1;
const HEAD: usize = 2;
const REASONS: usize = 3;

/// The time after which a connection is closed, for each reason. Clients and load balancers keep idle
/// connections for less (60 s is usual), so none sends a request just when the server closes the connection.
const TIMEOUT: [Duration; REASONS] =
    [Duration::from_secs(75), Duration::from_secs(75), Duration::from_secs(15)];
/// The time after which a connection can be evicted, for each reason. Other nodes keep theirs for 10 s.
const GRACE: [Duration; REASONS] =
    [Duration::from_millis(100), Duration::from_secs(15), Duration::from_secs(1)];

struct Entry {
    listener: usize,
    /// The kind of its slot.
    kind: usize,
    phase: Phase,
    since: Instant,
    /// Whether its latest request was vital.
    vital: bool,
    /// Whether its listener stops, so that its next response is the last one.
    stopping: bool,
    /// Once this is closed, the slot counts as free.
    signal: Arc<Signal>,
}

/// All open connections.
pub(super) struct Slots {
    /// The number of slots of each kind.
    limits: [usize; 2],
    taken: [usize; 2],
    /// The connections by their ids.
    entries: Vec<Option<Entry>>,
    unused_ids: Vec<usize>,
    queues: Queues<{ 2 * REASONS }>,
}

impl Slots {
    pub(super) fn new(clients: usize, reserved: usize) -> Slots {
        let (entries, unused_ids) = (Vec::new(), Vec::new());
        Slots { limits: [clients, reserved], taken: [0, 0], entries, unused_ids, queues: Queues::new() }
    }

    /// Returns the number of open connections.
    pub(super) fn open(&self) -> usize {
        self.entries.len() - self.unused_ids.len()
    }

    /// Returns the number of slots for clients.
    pub(super) fn limit(&self) -> usize {
        self.limits[CLIENT]
    }

    pub(super) fn phase(&self, id: usize) -> Option<Phase> {
        self.entries[id].as_ref().map(|entry| entry.phase)
    }

    /// Gives a new connection a slot and an id. Returns `None` if no slot can be freed yet.
    pub(super) fn enter(&mut self, listener: usize, signal: &Arc<Signal>, now: Instant) -> Option<usize> {
        let kind = [CLIENT, RESERVED].into_iter().find(|kind| self.make_room(*kind, now))?;
        self.taken[kind] += 1;
        let id = self.unused_ids.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.entries.len() - 1
        });
        let (phase, signal) = (Phase::Idle, signal.clone());
        self.entries[id] =
            Some(Entry { listener, kind, phase, since: now, vital: false, stopping: false, signal });
        self.set_phase(id, phase, now);
        Some(id)
    }

    /// Removes a connection that has closed.
    pub(super) fn leave(&mut self, id: usize) {
        self.close(id, Signal::close);
        self.entries[id] = None;
        self.unused_ids.push(id);
    }

    pub(super) fn set_phase(&mut self, id: usize, phase: Phase, now: Instant) {
        let Some(entry) = &mut self.entries[id] else { return };
        (entry.phase, entry.since) = (phase, now);
        let reason = match phase {
            _ if entry.signal.is_closed() => return,
            Phase::Busy => return self.queues.remove(id),
            Phase::Idle if entry.vital => IDLE_AFTER_VITAL,
            Phase::Idle => IDLE,
            Phase::Head => HEAD,
        };
        self.queues.push(entry.kind * REASONS + reason, id);
    }

    /// Decides about a request that has arrived.
    pub(super) fn admit(&mut self, id: usize, vital: bool, now: Instant) -> Admission {
        let Some(entry) = &self.entries[id] else { return Admission::Refused };
        let closing = entry.signal.is_closed();
        let moves = entry.kind == RESERVED && !vital;
        if moves && (closing || !self.make_room(CLIENT, now)) {
            let soon = !closing && self.queues.front(CLIENT * REASONS + IDLE).is_some();
            return if soon { Admission::Later } else { Admission::Refused };
        }
        let Some(entry) = &mut self.entries[id] else { return Admission::Refused };
        if moves {
            self.taken[RESERVED] -= 1;
            self.taken[CLIENT] += 1;
            entry.kind = CLIENT;
        }
        entry.vital = vital;
        let last = closing || entry.kind == RESERVED || entry.stopping;
        self.set_phase(id, Phase::Busy, now);
        Admission::Served { last }
    }

    /// Evicts a connection without a request, if there is one, to free its file.
    pub(super) fn evict_any(&mut self, now: Instant) {
        let _ = self.evict(CLIENT, now) || self.evict(RESERVED, now);
    }

    /// Closes the connections that have been without a request for too long.
    pub(super) fn close_overdue(&mut self, now: Instant) {
        for kind in [CLIENT, RESERVED] {
            while let Some(id) = self.oldest(kind, TIMEOUT, now) {
                self.close(id, Signal::close);
            }
        }
    }

    /// Tells a listener's busy connections to close afterwards. Its others can still send one request.
    pub(super) fn stop(&mut self, listener: usize) {
        for id in 0..self.entries.len() {
            if let Some(entry) = self.entries[id].as_mut().filter(|entry| entry.listener == listener) {
                entry.stopping = true;
                if entry.phase == Phase::Busy {
                    self.close(id, Signal::close);
                }
            }
        }
    }

    /// Tells all connections of a listener to close as soon as their requests are served.
    pub(super) fn close_all(&mut self, listener: usize) {
        for id in 0..self.entries.len() {
            if self.entries[id].as_ref().is_some_and(|entry| entry.listener == listener) {
                self.close(id, Signal::close);
            }
        }
    }

    /// Returns whether a slot of this kind is free. Evicts a connection if that is necessary and possible.
    fn make_room(&mut self, kind: usize, now: Instant) -> bool {
        self.taken[kind] < self.limits[kind] || self.evict(kind, now)
    }

    fn evict(&mut self, kind: usize, now: Instant) -> bool {
        self.oldest(kind, GRACE, now).map(|id| self.close(id, Signal::evict)).is_some()
    }

    /// Returns the connection that has been without a request for longest, among those past their limit.
    fn oldest(&self, kind: usize, limits: [Duration; REASONS], now: Instant) -> Option<usize> {
        let overdue = (0..REASONS).filter_map(|reason| {
            let id = self.queues.front(kind * REASONS + reason)?;
            let since = self.entries[id].as_ref()?.since;
            (now >= since + limits[reason]).then_some((since, id))
        });
        overdue.min().map(|(_, id)| id)
    }

    /// Frees a connection's slot, and tells the connection.
    fn close(&mut self, id: usize, tell: fn(&Signal)) {
        if let Some(entry) = self.entries[id].as_ref().filter(|entry| !entry.signal.is_closed()) {
            self.taken[entry.kind] -= 1;
            self.queues.remove(id);
            tell(&entry.signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Clocked {
        slots: Slots,
        now: Instant,
    }

    impl Clocked {
        fn new(clients: usize, reserved: usize) -> Clocked {
            Clocked { slots: Slots::new(clients, reserved), now: Instant::now() }
        }

        fn enter(&mut self) -> Option<usize> {
            self.slots.enter(0, &Arc::default(), self.now)
        }

        fn admit(&mut self, id: usize, vital: bool) -> Admission {
            self.slots.admit(id, vital, self.now)
        }

        fn wait(&mut self, millis: u64) {
            self.now += Duration::from_millis(millis);
            self.slots.close_overdue(self.now);
        }

        fn closing(&self) -> Vec<usize> {
            let is_closing = |entry: &Option<Entry>| entry.as_ref().is_some_and(|it| it.signal.is_closed());
            (0..self.slots.entries.len()).filter(|id| is_closing(&self.slots.entries[*id])).collect()
        }
    }

    const SERVED: Admission = Admission::Served { last: false };
    const LAST: Admission = Admission::Served { last: true };

    #[test]
    fn only_vital_requests_are_served_while_clients_hold_all_slots() {
        let mut pool = Clocked::new(2, 1);
        for id in 0..2 {
            assert_eq!((pool.enter(), pool.admit(id, false)), (Some(id), SERVED));
        }
        assert_eq!((pool.enter(), pool.admit(2, false)), (Some(2), Admission::Refused));
        // The refused client doesn't leave, and is evicted.
        assert_eq!(pool.enter(), None);
        pool.wait(100);
        assert_eq!((pool.enter(), pool.admit(3, true), pool.closing()), (Some(3), LAST, vec![2]));
        pool.slots.leave(3);
        pool.slots.leave(2);
        // A connection in a reserved slot moves to a slot that has become free.
        assert_eq!(pool.enter(), Some(2));
        pool.slots.leave(0);
        assert_eq!((pool.admit(2, false), pool.slots.taken, pool.slots.open()), (SERVED, [2, 0], 2));
    }

    #[test]
    fn a_request_waits_for_the_slot_of_a_connection_that_has_just_become_idle() {
        let mut pool = Clocked::new(1, 1);
        assert_eq!((pool.enter(), pool.enter(), pool.admit(1, false)), (Some(0), Some(1), Admission::Later));
        pool.wait(100);
        assert_eq!((pool.admit(1, false), pool.closing()), (SERVED, vec![0]));
    }

    #[test]
    fn the_connection_that_was_idle_for_the_longest_time_is_evicted() {
        let mut pool = Clocked::new(2, 1);
        for id in 0..2 {
            pool.enter();
            assert_eq!(pool.admit(id, id == 0), SERVED);
            pool.slots.set_phase(id, Phase::Idle, pool.now);
        }
        // Another node may be about to use the first one.
        pool.wait(1_000);
        assert_eq!((pool.enter(), pool.closing()), (Some(2), vec![1]));
        pool.wait(20_000);
        assert_eq!((pool.enter(), pool.closing()), (Some(3), vec![0, 1]));
    }

    #[test]
    fn a_connection_can_be_idle_for_longer_than_a_head_may_take() {
        let mut pool = Clocked::new(4, 1);
        for (id, phase) in [Phase::Idle, Phase::Head, Phase::Busy].into_iter().enumerate() {
            pool.enter();
            pool.slots.set_phase(id, phase, pool.now);
        }
        for (millis, closing) in
            [(14_999, &[][..]), (1, &[1]), (59_999, &[1]), (1, &[0, 1]), (1 << 30, &[0, 1])]
        {
            pool.wait(millis);
            assert_eq!(pool.closing(), closing);
        }
        pool.slots.close_all(0);
        assert_eq!((pool.closing(), pool.slots.taken), (vec![0, 1, 2], [0, 0]));
    }

    #[test]
    fn a_listener_stops_only_its_own_connections() {
        let mut pool = Clocked::new(4, 1);
        for listener in [0, 0, 1] {
            pool.slots.enter(listener, &Arc::default(), pool.now);
        }
        pool.admit(0, false);
        pool.slots.stop(0);
        assert_eq!((pool.closing(), pool.admit(1, false), pool.admit(2, false)), (vec![0], LAST, SERVED));
        pool.slots.close_all(0);
        assert_eq!(pool.closing(), [0, 1]);
    }
}
