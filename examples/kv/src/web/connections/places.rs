//! Decides which connections are served when there are too many.
//!
//! Clients have most of the places. The others are kept for requests that the cluster depends on: those that
//! another node forwards, and those of operators and health checks. A connection's purpose is known only
//! once its first request arrives, so each connection gets some place, and may have to give it up again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It waits for the client's next request.
    Idle,
    /// A request has begun to arrive, or the encryption is being agreed on.
    Head,
    /// A request waits for a place.
    Waiting,
    /// A request is being served.
    Busy,
}

/// The answer to a request for a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The request can be served. If it is the `last`, the connection must close afterwards.
    Served { last: bool },
    /// All places for clients are taken. Ask again soon.
    Later,
    /// The request has waited for too long, or its place is needed.
    Refused,
}

struct Connection {
    phase: Phase,
    since: Instant,
    /// Whether it has one of the places that are kept for the cluster.
    kept: bool,
    /// Whether the cluster depends on its latest request.
    vital: bool,
    /// Whether it was told to close, so that its place is free.
    closing: bool,
    close: Arc<Notify>,
}

impl Connection {
    /// Returns how long the connection may stay in its phase, and how long if others need its place.
    fn patience(&self) -> Option<[Duration; 2]> {
        let [idle, idle_at_least] = if self.vital { [75_000, 15_000] } else { [75_000, 100] };
        let millis = match self.phase {
            // Longer than clients and load balancers keep idle connections (60 s is usual), so that none
            // sends a request just when the server closes the connection. Other nodes keep theirs for 10 s.
            Phase::Idle => [idle, idle_at_least],
            Phase::Head => [15_000, 1_000],
            Phase::Waiting => [5_000, 1_000],
            Phase::Busy => return None,
        };
        Some(millis.map(Duration::from_millis))
    }
}

/// All open connections.
pub(super) struct Places {
    /// The number of places for clients, and of those kept for the cluster.
    limits: [usize; 2],
    taken: [usize; 2],
    open: BTreeMap<u64, Connection>,
    next: u64,
    /// Whether the server stops, so that the next response on each connection is the last one.
    stopping: bool,
}

/// Divides the other half of the files: connections to other nodes for forwarded requests, those for clients
/// that watch the cluster, and connections of etcd's clients. A client that watches needs one for each node,
/// so these have a limit of their own.
pub(super) fn others(files: usize) -> [usize; 3] {
    let [clients, _] = Places::of_files(files).limits;
    [clients - clients / 4 * 2, clients / 4, clients / 4]
}

impl Places {
    /// Divides the files that this process may open in addition to its own. Clients have half of them. The
    /// other half is for [others](others).
    pub(super) fn of_files(files: usize) -> Places {
        let kept = (files / 8).clamp(8, 256);
        Places::new((files.saturating_sub(kept) / 2).clamp(16, 4096), kept)
    }

    fn new(clients: usize, kept: usize) -> Places {
        Places { limits: [clients, kept], taken: [0, 0], open: BTreeMap::new(), next: 0, stopping: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the phase of a connection.
    pub(super) fn phase(&self, id: u64) -> Option<Phase> {
        self.open.get(&id).map(|connection| connection.phase)
    }

    /// Gives a new connection a place and an id. `close` is notified when it must close. Returns `None` if
    /// all places are taken by requests.
    pub(super) fn enter(&mut self, close: &Arc<Notify>, now: Instant) -> Option<u64> {
        let kept = if self.has_room(false, now) {
            false
        } else if self.has_room(true, now) {
            true
        } else {
            return None;
        };
        self.taken[usize::from(kept)] += 1;
        self.next += 1;
        let close = close.clone();
        let new = Connection { phase: Phase::Idle, since: now, kept, vital: false, closing: false, close };
        self.open.insert(self.next, new);
        Some(self.next)
    }

    /// Removes a connection that has closed.
    pub(super) fn leave(&mut self, id: u64) {
        if let Some(connection) = self.open.remove(&id)
            && !connection.closing
        {
            self.taken[usize::from(connection.kept)] -= 1;
        }
    }

    /// Notes that a connection is in another phase.
    pub(super) fn enters_phase(&mut self, id: u64, phase: Phase, now: Instant) {
        if let Some(connection) = self.open.get_mut(&id) {
            (connection.phase, connection.since) = (phase, now);
        }
    }

    /// Decides about a request that has arrived. `vital` says whether the cluster depends on it.
    pub(super) fn admit(&mut self, id: u64, vital: bool, now: Instant) -> Admission {
        let Some(connection) = self.open.get_mut(&id) else { return Admission::Refused };
        if connection.phase != Phase::Waiting {
            (connection.phase, connection.since) = (Phase::Waiting, now);
        } else if connection.closing {
            return Admission::Refused;
        }
        connection.vital = vital;
        let (kept, closing) = (connection.kept, connection.closing);
        let moves = kept && !vital && !closing;
        if moves && !self.has_room(false, now) {
            return Admission::Later;
        }
        if moves {
            self.taken[1] -= 1;
            self.taken[0] += 1;
        }
        if let Some(connection) = self.open.get_mut(&id) {
            (connection.phase, connection.since) = (Phase::Busy, now);
            connection.kept &= !moves;
        }
        Admission::Served { last: closing || kept && vital || self.stopping }
    }

    /// Returns whether there is a free place. Closes a connection without a request if that is necessary.
    fn has_room(&mut self, kept: bool, now: Instant) -> bool {
        let place = usize::from(kept);
        self.taken[place] < self.limits[place] || self.close_one(Some(kept), now)
    }

    /// Closes the connection that has been without a request for the longest time. Returns false if each
    /// of them has one.
    pub(super) fn close_one(&mut self, kept: Option<bool>, now: Instant) -> bool {
        let spare = |connection: &&mut Connection| {
            let waited = now.saturating_duration_since(connection.since);
            let suits = !connection.closing && kept.is_none_or(|kept| kept == connection.kept);
            suits && connection.patience().is_some_and(|[_, least]| waited >= least)
        };
        let longest = self.open.values_mut().filter(spare).min_by_key(|connection| connection.since);
        longest.map(|connection| close(connection, &mut self.taken)).is_some()
    }

    /// Closes the connections that have been without a request for too long.
    pub(super) fn close_overdue(&mut self, now: Instant) {
        for connection in self.open.values_mut().filter(|connection| !connection.closing) {
            let waited = now.saturating_duration_since(connection.since);
            if connection.patience().is_some_and(|[most, _]| waited >= most) {
                close(connection, &mut self.taken);
            }
        }
    }

    /// Tells the connections that are being served to close afterwards. The others can still send a request.
    pub(super) fn stop(&mut self) {
        self.stopping = true;
        let is_served = |it: &&mut Connection| !it.closing && it.phase == Phase::Busy;
        for connection in self.open.values_mut().filter(is_served) {
            close(connection, &mut self.taken);
        }
    }

    /// Tells all connections to close as soon as their requests are served.
    pub(super) fn close_all(&mut self) {
        for connection in self.open.values_mut().filter(|connection| !connection.closing) {
            close(connection, &mut self.taken);
        }
    }
}

fn close(connection: &mut Connection, taken: &mut [usize; 2]) {
    taken[usize::from(connection.kept)] -= 1;
    connection.closing = true;
    connection.close.notify_one();
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Hall {
        places: Places,
        now: Instant,
    }

    impl Hall {
        fn new(clients: usize, kept: usize) -> Hall {
            Hall { places: Places::new(clients, kept), now: Instant::now() }
        }

        fn enter(&mut self) -> Option<u64> {
            self.places.enter(&Arc::default(), self.now)
        }

        fn admit(&mut self, id: u64, vital: bool) -> Admission {
            self.places.admit(id, vital, self.now)
        }

        fn wait(&mut self, millis: u64) {
            self.now += Duration::from_millis(millis);
            self.places.close_overdue(self.now);
        }

        fn closing(&self) -> Vec<u64> {
            self.places.open.iter().filter(|(_, it)| it.closing).map(|(id, _)| *id).collect()
        }
    }

    const SERVED: Admission = Admission::Served { last: false };
    const LAST: Admission = Admission::Served { last: true };

    #[test]
    fn clients_get_at_most_half_of_the_files() {
        for (files, limits) in [(0, [16, 8]), (768, [336, 96]), (1 << 20, [4096, 256])] {
            assert_eq!(Places::of_files(files).limits, limits, "{files}");
            assert_eq!(others(files).iter().sum::<usize>(), limits[0], "{files}");
        }
    }

    #[test]
    fn the_cluster_is_served_although_clients_hold_all_places() {
        let mut hall = Hall::new(2, 1);
        for id in 1..=2 {
            assert_eq!((hall.enter(), hall.admit(id, false)), (Some(id), SERVED));
        }
        // Another client waits, until its place is needed.
        assert_eq!((hall.enter(), hall.admit(3, false)), (Some(3), Admission::Later));
        assert_eq!(hall.enter(), None);
        hall.wait(1_000);
        assert_eq!((hall.enter(), hall.admit(4, true)), (Some(4), LAST));
        assert_eq!((hall.admit(3, false), hall.closing()), (Admission::Refused, vec![3]));
        hall.places.leave(3);
        hall.places.leave(4);
        // A client that waits gets the first place that becomes free.
        assert_eq!((hall.enter(), hall.admit(5, false)), (Some(5), Admission::Later));
        hall.places.leave(1);
        assert_eq!(hall.admit(5, false), SERVED);
        assert_eq!(hall.places.taken, [2, 0]);
    }

    #[test]
    fn the_connection_that_was_idle_for_the_longest_time_makes_room() {
        let mut hall = Hall::new(2, 1);
        for id in 1..=2 {
            hall.enter();
            assert_eq!(hall.admit(id, id == 1), SERVED);
            hall.places.enters_phase(id, Phase::Idle, hall.now);
        }
        // Another node may be about to use the first one.
        hall.wait(1_000);
        assert_eq!((hall.enter(), hall.closing()), (Some(3), vec![2]));
        hall.wait(20_000);
        assert_eq!((hall.enter(), hall.closing()), (Some(4), vec![1, 2]));
    }

    #[test]
    fn a_connection_can_be_idle_for_longer_than_a_head_may_take() {
        let mut hall = Hall::new(4, 1);
        for (id, phase) in (1..).zip([Phase::Idle, Phase::Head, Phase::Busy]) {
            hall.enter();
            hall.places.enters_phase(id, phase, hall.now);
        }
        hall.wait(14_999);
        assert!(hall.closing().is_empty());
        hall.wait(1);
        assert_eq!(hall.closing(), [2]);
        hall.wait(59_999);
        assert_eq!(hall.closing(), [2]);
        hall.wait(1);
        assert_eq!(hall.closing(), [1, 2]);
        hall.places.close_all();
        assert_eq!((hall.closing(), hall.places.taken), (vec![1, 2, 3], [0, 0]));
    }
}
