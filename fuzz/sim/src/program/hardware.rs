//! The clocks, disks and network of a simulated cluster.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

/// The sender and the receiver of a message.
type Link = (NodeId, NodeId);

/// Decides when ticks, disk writes and messages reach the nodes of a cluster, and which of them a crash or a
/// cut link loses.
///
/// [`Cluster`](super::Cluster) runs on it with random durations. Use it directly to choose each duration, or
/// to look at the messages in flight. Messages carry a `C`, and your own timers a `T`. You choose the unit of
/// time.
#[derive(Debug)]
pub struct Hardware<C, T> {
    now: u64,
    /// The future events, by their time and the order in which they were scheduled.
    due: BTreeMap<(u64, u64), Due<T>>,
    scheduled: u64,
    /// The end of each node's latest disk write.
    busy_until: BTreeMap<NodeId, u64>,
    flights: BTreeMap<u64, Flight<C>>,
    sent: u64,
    cut: BTreeSet<Link>,
    slow: BTreeMap<Link, u64>,
}

/// Something that happens in the cluster.
#[derive(Debug, PartialEq, Eq)]
pub enum Event<C, T> {
    /// A node's clock ticks.
    Tick(NodeId),
    /// A node's oldest disk write is durable.
    Written(NodeId),
    /// A message is due. Deliver it unless it [is lost](Flight::is_lost).
    Arrival(Flight<C>),
    /// A timer expires.
    Timer(T),
}

#[derive(Debug)]
enum Due<T> {
    Tick(NodeId),
    Written(NodeId),
    Arrival(u64),
    Timer(T),
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flight<C> {
    /// Its number. The first message has 1.
    pub number: u64,
    /// Its contents.
    pub cargo: C,
    /// The time at which it was sent.
    pub sent: u64,
    /// The last time at which it was sent, lost or delayed.
    pub changed: u64,
    /// The time of its arrival.
    pub arrives: u64,
    /// Whether it gets lost on the way.
    pub is_lost: bool,
    link: Option<Link>,
}

impl<C, T> Default for Hardware<C, T> {
    fn default() -> Self {
        Hardware {
            now: 0,
            due: BTreeMap::new(),
            scheduled: 0,
            busy_until: BTreeMap::new(),
            flights: BTreeMap::new(),
            sent: 0,
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
        }
    }
}

impl<C, T> Hardware<C, T> {
    /// Returns the current time.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns the number of events that were ever scheduled.
    pub fn scheduled(&self) -> u64 {
        self.scheduled
    }

    /// Advances to the next event and returns it. If nothing happens up to `end`, advances to that time.
    pub fn next_until(&mut self, end: u64) -> Option<Event<C, T>> {
        while let Some(first) = self.due.first_entry().filter(|first| first.key().0 <= end) {
            let ((now, _), due) = first.remove_entry();
            self.now = now;
            return match due {
                Due::Tick(node) => Some(Event::Tick(node)),
                Due::Written(node) => Some(Event::Written(node)),
                Due::Timer(timer) => Some(Event::Timer(timer)),
                // A delayed message is scheduled more than once.
                Due::Arrival(number) if self.flights.get(&number).is_none_or(|it| it.arrives > now) => {
                    continue;
                }
                Due::Arrival(number) => self.flights.remove(&number).map(Event::Arrival),
            };
        }
        self.now = self.now.max(end);
        None
    }

    /// Starts a timer.
    pub fn set_timer(&mut self, after: u64, timer: T) {
        self.schedule(self.now.saturating_add(after), Due::Timer(timer));
    }

    /// Cancels and drops the timers for which `chosen` returns true.
    pub fn cancel_timers(&mut self, chosen: impl Fn(&T) -> bool) {
        self.due.retain(|_, due| !matches!(due, Due::Timer(timer) if chosen(timer)));
    }

    fn schedule(&mut self, at: u64, due: Due<T>) {
        self.scheduled += 1;
        self.due.insert((at, self.scheduled), due);
    }

    // -- the nodes

    /// Schedules the next tick of a node.
    pub fn tick(&mut self, node: NodeId, after: u64) {
        self.schedule(self.now.saturating_add(after), Due::Tick(node));
    }

    /// Begins a disk write. It doesn't finish before the earlier ones of the node.
    pub fn write(&mut self, node: NodeId, duration: u64) {
        let end = self.busy_until.entry(node).or_default();
        *end = self.now.saturating_add(duration).max(*end);
        let end = *end;
        self.schedule(end, Due::Written(node));
    }

    /// Cancels the ticks and the disk writes of a node. Its disk stays busy until they would have finished.
    pub fn crash(&mut self, node: NodeId) {
        self.due.retain(|_, due| !matches!(due, Due::Tick(of) | Due::Written(of) if *of == node));
    }

    // -- the network

    /// Sends a message that takes `delay` on a good link. `link` has the sender and the receiver, unless one
    /// of them is a client.
    pub fn send(&mut self, link: Option<Link>, delay: u64, cargo: C) {
        let slow = link.and_then(|link| self.slow.get(&link)).copied().unwrap_or_default();
        let is_lost = link.is_some_and(|link| self.cut.contains(&link));
        self.sent += 1;
        let (number, sent) = (self.sent, self.now);
        let arrives = sent.saturating_add(delay).saturating_add(slow);
        self.flights.insert(number, Flight { number, cargo, sent, changed: sent, arrives, is_lost, link });
        self.schedule(arrives, Due::Arrival(number));
    }

    /// Returns the messages in flight, in the order in which they were sent.
    pub fn flights(&self) -> impl ExactSizeIterator<Item = &Flight<C>> {
        self.flights.values()
    }

    /// Loses the message with this number. Returns whether it was going to arrive.
    pub fn lose(&mut self, number: u64) -> bool {
        let Some(flight) = self.flights.get_mut(&number).filter(|it| !it.is_lost) else { return false };
        (flight.is_lost, flight.changed) = (true, self.now);
        true
    }

    /// Delays the message with this number. Returns whether it is going to arrive.
    pub fn hold(&mut self, number: u64, by: u64) -> bool {
        let Some(flight) = self.flights.get_mut(&number).filter(|it| !it.is_lost) else { return false };
        let arrives = flight.arrives.saturating_add(by);
        (flight.arrives, flight.changed) = (arrives, self.now);
        self.schedule(arrives, Due::Arrival(number));
        true
    }

    /// Cuts a link in one direction. Messages in flight on it are lost, too.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
        for flight in self.flights.values_mut().filter(|it| it.link == Some((from, to)) && !it.is_lost) {
            (flight.is_lost, flight.changed) = (true, self.now);
        }
    }

    /// Adds a delay to the next messages on a link, in one direction.
    pub fn delay(&mut self, from: NodeId, to: NodeId, by: u64) {
        self.slow.insert((from, to), by);
    }

    /// Repairs each link for which `chosen(from, to)` returns true.
    pub fn heal(&mut self, chosen: impl Fn(NodeId, NodeId) -> bool) {
        self.cut.retain(|(from, to)| !chosen(*from, *to));
        self.slow.retain(|(from, to), _| !chosen(*from, *to));
    }
}
