//! Schedules the events of a run. The seed decides what happens, and when.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use fastrand::Rng;
use raft_core::Term;

use super::action::{Action, MessageId, Sent};
use super::delays::{Archive, Defect, Holds};
use super::fault::Fault;
use super::setup::{Ending, Plan};
use super::trigger::Trigger;
use super::world::World;
use crate::coverage::{InputMark, Mark};
use crate::invariant::Invariant;
use crate::network::{Kind, Links, NetworkConditions};
use crate::parts::{CLIENTS, Parts};
use crate::random::AnyIndex;
use crate::violation::{Check, broken};

/// A scheduled event. The last number of some is the node's incarnation: the event is void if the node has
/// restarted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    Tick(usize, u32),
    Arrival(usize),
    /// An arrival that no hold delays any further.
    LateArrival(usize),
    Write(usize, u32),
    Apply(usize, u32),
    Start(usize),
    Client(usize),
    Campaign(usize),
    Operator,
    Fault,
    Report {
        at: usize,
        peer: usize,
        finished: bool,
    },
    Fetched(usize),
    Rescue(usize),
    Damage(usize),
    Withdraw(usize, u32),
    LeaseCut,
    LeaseRead(usize),
    LeaseRace(usize),
    Tear(usize),
    Wipe(usize),
    Return(usize),
    Trigger {
        trigger: Trigger,
        from: usize,
        to: usize,
    },
    /// The early end of the faults.
    End,
}

/// The driver's state for a node.
#[derive(Clone, Copy, Debug, Default)]
struct Watch {
    /// The incarnation for which the completion of a write or the application of a batch is scheduled.
    write_due: Option<u32>,
    apply_due: Option<u32>,
    /// The end of a pause of the node.
    asleep_until: u64,
    /// The time until which its disk is stuck.
    stuck_until: u64,
    /// The time until which its state machine is stuck.
    applies_from: u64,
    /// The time until which its clock is skewed, and the time between two ticks until then.
    skew: (u64, u64),
    /// The term of the last snapshot that it has sent, and the time at which that transfer ends.
    sending: (Term, u64),
}

/// Draws events from the seed and performs them in the order of simulated time.
#[derive(Debug)]
pub(super) struct Driver {
    pub(super) rng: Rng,
    pub(super) plan: Plan,
    pub(super) conditions: NetworkConditions,
    pub(super) links: Links,
    pub(super) holds: Holds,
    /// The links that stay broken while a bare majority must make progress.
    pub(super) defects: BTreeMap<(usize, usize), Defect>,
    /// The time that a snapshot takes, and the time by which the last one has arrived or is repeated.
    pub(super) transfer: u64,
    pub(super) transfers_until: u64,
    /// The faults that wait for an event.
    pub(super) armed: Vec<Trigger>,
    /// The time before which no fault is drawn, because an earlier one needs a while to take effect.
    pub(super) no_faults_until: u64,
    pub(super) chaos: bool,
    /// The time at which each client repeats its request at another node, and how often it has done so.
    pub(super) patience: [(u64, u32); CLIENTS],
    due: BinaryHeap<Reverse<(u64, u32, Due)>>,
    scheduled: u32,
    in_flight: Vec<Option<Sent>>,
    free: Vec<usize>,
    watches: Vec<Watch>,
    outgoing: Vec<Sent>,
    archive: Archive,
}

/// The largest number of old messages that arrive together.
const ECHOES: usize = 64;

/// More messages than this are in flight only if they multiply. The run would never end then.
const MAX_IN_FLIGHT: usize = 50_000;

impl Driver {
    pub(super) fn new(mut rng: Rng, plan: Plan, nodes: usize) -> Driver {
        Driver {
            conditions: NetworkConditions::any(&mut rng),
            rng,
            plan,
            links: Links::default(),
            holds: Holds::default(),
            defects: BTreeMap::new(),
            transfer: 0,
            transfers_until: 0,
            armed: Vec::new(),
            no_faults_until: 0,
            chaos: true,
            patience: [(0, 0); CLIENTS],
            due: BinaryHeap::new(),
            scheduled: 0,
            in_flight: Vec::new(),
            free: Vec::new(),
            watches: vec![Watch::default(); nodes],
            outgoing: Vec::new(),
            archive: Archive::new(nodes),
        }
    }

    pub(super) fn schedule(&mut self, at: u64, due: Due) {
        self.scheduled += 1;
        self.due.push(Reverse((at, self.scheduled, due)));
    }

    /// Records the messages in flight as actions, so that a replay has the same ones when the faults end.
    pub(super) fn linger<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        let mut all = self.in_flight.drain(..).flatten();
        all.try_for_each(|sent| world.perform(Action::Linger(sent.id), &mut Some(sent)))
    }

    /// Ends the faults, and drops all scheduled events, including the nodes' ticks. The lingering messages
    /// are lost, or arrive within `spread` microseconds.
    pub(super) fn calm<P: Parts>(&mut self, world: &mut World<P>, spread: u64) {
        self.chaos = false;
        self.conditions = NetworkConditions::reliable();
        self.links.mend();
        self.due.clear();
        self.in_flight.clear();
        self.holds = Holds::default();
        self.armed.clear();
        self.free.clear();
        self.watches.fill(Watch::default());
        let share = self.rng.u32(0..=2);
        for sent in world.lingering.drain(..) {
            // Shrinking a schedule leaves out messages, which must not change the later random numbers.
            let mut rng = Rng::with_seed(self.rng.get_seed() ^ u64::from(sent.id.number));
            if rng.u32(0..2) < share {
                let slot = self.store(sent);
                self.schedule(world.now + rng.u64(0..spread), Due::LateArrival(slot));
            }
        }
    }

    /// Draws no faults before the time `until`. Ends all holds, and drops the late messages in flight.
    pub(super) fn suspend_faults(&mut self, until: u64) {
        self.no_faults_until = until;
        self.holds = Holds::default();
        self.due.retain(|Reverse((_, _, due))| {
            let Due::LateArrival(slot) = *due else { return true };
            self.in_flight[slot] = None;
            self.free.push(slot);
            false
        });
    }

    /// Schedules the clients, the operator and the faults.
    pub(super) fn begin(&mut self) {
        for client in 0..self.plan.clients {
            self.schedule(0, Due::Client(client));
        }
        self.schedule(self.plan.operator.0, Due::Operator);
        self.schedule(self.plan.fault.0, Due::Fault);
        match self.plan.ending {
            Ending::AfterFirstEntry => self.arm(Trigger::EndAfterFirstEntry),
            Ending::AfterFirstWrite => self.arm(Trigger::EndAfterWrite),
            Ending::OnTime | Ending::InChange { .. } => {}
        }
        if self.plan.has(Fault::Crash) && self.rng.u32(0..if self.plan.changes { 2 } else { 8 }) == 0 {
            self.arm(Trigger::StopAfterAcknowledgement);
        }
    }

    /// Schedules the first tick of a node that has started.
    pub(super) fn start_clock<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let node = &world.nodes[at];
        let phase = self.rng.u64(0..=node.options.tick_every);
        self.schedule(world.now + phase, Due::Tick(at, node.incarnation));
    }

    /// With a chance of one in `one_in`, keeps the node's caller from looking for a `Ready` after the next
    /// event.
    pub(super) fn keep_busy<P: Parts>(&mut self, world: &mut World<P>, at: usize, one_in: u32) -> Check {
        if self.chaos && self.rng.u32(0..one_in) == 0 {
            self.perform(world, Action::Busy(at))
        } else {
            Ok(())
        }
    }

    /// Performs an action and schedules what follows from it.
    pub(super) fn perform<P: Parts>(&mut self, world: &mut World<P>, action: Action) -> Check {
        self.perform_with(world, action, &mut None)
    }

    fn perform_with<P: Parts>(
        &mut self,
        world: &mut World<P>,
        action: Action,
        sent: &mut Option<Sent>,
    ) -> Check {
        world.perform(action, sent)?;
        self.send_all(world);
        if self.in_flight.len() > MAX_IN_FLIGHT {
            return broken(
                Invariant::MessageBound,
                format!("more than {MAX_IN_FLIGHT} messages are in flight"),
            );
        }
        if let Some(at) = world.torn.take() {
            let longest = [10_000, 500_000, self.plan.down][self.rng.index(0..3)];
            let after = self.rng.u64(0..longest);
            self.schedule(world.now + after, Due::Start(at));
        }
        if let Some(at) = action.node() {
            self.schedule_work(world, at);
        }
        Ok(())
    }

    /// Sends the messages that the nodes have produced.
    fn send_all<P: Parts>(&mut self, world: &mut World<P>) {
        if world.sent.is_empty() {
            return;
        }
        std::mem::swap(&mut world.sent, &mut self.outgoing);
        let mut outgoing = std::mem::take(&mut self.outgoing);
        for sent in outgoing.drain(..) {
            self.send(world, sent);
        }
        self.outgoing = outgoing;
    }

    fn send<P: Parts>(&mut self, world: &mut World<P>, sent: Sent) {
        let (from, to) = (sent.id.from, sent.id.to);
        if sent.id.kind == Kind::Snapshot && self.is_transport_busy(world, &sent) {
            world.coverage.hit_input(true, InputMark::TransferRefused);
            world.coverage.hit_input(self.transfer > 0, InputMark::LongTransferRefused);
            world.report.lost += 1;
            return self.schedule(world.now + 10_000, Due::Report { at: from, peer: to, finished: false });
        }
        if self.chaos {
            self.watch(world, &sent);
        }
        let NetworkConditions { loss, repetition, .. } = self.conditions;
        let lost = self.links.is_cut(from, to)
            || self.defects.get(&(from, to)).is_some_and(|defect| defect.loses(&sent))
            || (loss > 0 && self.rng.u32(0..1000) < loss);
        if lost {
            world.report.lost += 1;
            if sent.id.kind == Kind::Snapshot && self.plan.reports {
                let report = Due::Report { at: from, peer: to, finished: false };
                self.schedule(world.now + 500_000, report);
            }
            return;
        }
        if repetition > 0 && self.rng.u32(0..1000) < repetition {
            world.coverage.hit(Mark::Duplicate);
            self.transmit(world, sent.clone());
        }
        self.transmit(world, sent);
    }

    /// Returns whether another snapshot of the same term occupies the sender's transport. Beside a broken
    /// minority there is no limit, because its nodes could take every turn.
    fn is_transport_busy<P: Parts>(&self, world: &World<P>, sent: &Sent) -> bool {
        let (term, until) = self.watches[sent.id.from].sending;
        let is_limited = self.plan.limits_transfers && (self.chaos || self.transfer > 0);
        is_limited && term == sent.message.term && world.now < until
    }

    fn transmit<P: Parts>(&mut self, world: &World<P>, sent: Sent) {
        let (mut delay, straggles) = self.conditions.delay(&mut self.rng);
        if sent.id.kind == Kind::Snapshot {
            let options = &world.nodes[sent.id.from].options;
            self.transfers_until =
                world.now + u64::from(options.config.snapshot_retry_ticks) * options.tick_every;
            delay += self.transfer;
            self.watches[sent.id.from].sending = (sent.message.term, world.now + delay);
        }
        world.coverage.hit_if(straggles, Mark::Straggler);
        let slot = self.store(sent);
        self.schedule(world.now + delay, Due::Arrival(slot));
    }

    /// Stores a message in flight, and returns its slot.
    fn store(&mut self, sent: Sent) -> usize {
        match self.free.pop() {
            Some(slot) => {
                self.in_flight[slot] = Some(sent);
                slot
            }
            None => {
                self.in_flight.push(Some(sent));
                self.in_flight.len() - 1
            }
        }
    }

    /// Archives an outgoing message, and trips the triggers that wait for it.
    fn watch<P: Parts>(&mut self, world: &World<P>, sent: &Sent) {
        let MessageId { from, to, kind, .. } = sent.id;
        self.archive.note(sent, &mut self.rng);
        while let Some(place) = self.armed.iter().position(|trigger| trigger.is_due(world, sent)) {
            let trigger = self.armed.remove(place);
            self.schedule(world.now, Due::Trigger { trigger, from, to });
        }
        // A node that lost its disk may repeat a request that it made before, and take an old reply for the
        // new one.
        let reply = match kind {
            Kind::Vote => Kind::VoteReply,
            Kind::ReadIndex => Kind::ReadIndexReply,
            _ => return,
        };
        let node = &world.nodes[from];
        if node.disks > 0 && sent.message.from == node.id && self.plan.has(Fault::Echo) && self.rng.bool() {
            self.repeat(2, |id| (id.from, id.to, id.kind) == (to, from, reply), world.now, 20_000);
        }
    }

    /// Delivers old messages soon and in any order. Some arrive for the second time, others after they seemed
    /// lost.
    pub(super) fn echo<P: Parts>(&mut self, world: &World<P>) {
        self.repeat(ECHOES, |_| true, world.now, 300_000);
    }

    /// Delivers old messages from and to one node, from the time `start` on.
    pub(super) fn echo_around(&mut self, at: usize, start: u64) {
        let spread = [100_000, 1_000_000, 4_000_000][self.rng.index(0..3)];
        self.repeat(ECHOES / 2, |id| id.to == at, start, spread);
        self.repeat(ECHOES / 4, |id| id.from == at, start, spread);
    }

    /// Delivers up to `count` old messages that are `wanted`, within `spread` microseconds after `start`.
    pub(super) fn repeat(
        &mut self,
        count: usize,
        wanted: impl Fn(MessageId) -> bool,
        start: u64,
        spread: u64,
    ) {
        for sent in self.archive.draw(count, wanted, &mut self.rng) {
            let (delay, slot) = (self.rng.u64(0..spread), self.store(sent));
            self.schedule(start + delay, Due::LateArrival(slot));
        }
    }

    /// Schedules a node's pending fetches, writes and applies.
    pub(super) fn schedule_work<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let node = &world.nodes[at];
        if node.raw.is_none() {
            return;
        }
        let (incarnation, now) = (Some(node.incarnation), world.now);
        if node.disk.take_was_fetching() {
            // A cold log stays cold after the repair, but its fetches are quick then.
            let slowest = if node.is_cold && !self.chaos { 2_000 } else { 300_000 };
            let after = self.rng.u64(1_000..slowest);
            self.schedule(now + after, Due::Fetched(at));
        }
        if !node.is_async() {
            return;
        }
        if self.chaos {
            self.make_trouble(world, at);
        }
        if node.disk.queued() > 0 && self.watches[at].write_due != incarnation {
            let slow = if self.chaos && self.rng.u32(0..20) == 0 { 100 } else { 1 };
            let after = self.rng.u64(self.plan.write.0..self.plan.write.1) * slow;
            let due = (now + after).max(self.watches[at].stuck_until);
            self.watches[at].write_due = incarnation;
            self.schedule(due, Due::Write(at, node.incarnation));
        }
        if !node.to_apply.is_empty() && self.watches[at].apply_due != incarnation {
            // After the repair, a backlog of single entries must not take so long to apply that the cluster
            // seems stuck.
            let slowest = if self.chaos { self.plan.apply } else { 1_000 };
            let after = self.rng.u64(100..slowest);
            self.watches[at].apply_due = incarnation;
            self.schedule((now + after).max(self.watches[at].applies_from), Due::Apply(at, node.incarnation));
        }
    }

    /// Sometimes disturbs a node while writes are pending, because bugs are likely then. While a snapshot is
    /// being written, the node campaigns or needs another snapshot. While entries are being written, any node
    /// campaigns. While a new term is written together with its first entries, the node crashes.
    fn make_trouble<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let disk = &world.nodes[at].disk;
        let (queued, snapshot) = (disk.queued(), disk.queued_snapshot().is_some());
        let soon = world.now + 1_000;
        let last_term = || world.nodes[at].raw.as_ref().map(|raw| raw.inspect().last_position().term);
        let writes_new_term = || last_term() > Some(disk.synced().term);
        if snapshot && self.rng.u32(0..8) == 0 {
            if self.rng.bool() {
                self.schedule(soon, Due::Campaign(at));
            } else if self.plan.has(Fault::Damage) {
                // Leave enough time for another snapshot to arrive.
                let micros = self.rng.u64(500_000..3_000_000);
                self.stick(world, at, micros);
                self.schedule(soon, Due::Damage(at));
            }
        } else if queued == 1 && self.plan.has(Fault::Crash) && writes_new_term() && self.rng.u32(0..16) == 0
        {
            self.schedule(world.now, Due::Tear(at));
        } else if queued > 2 && self.rng.u32(0..64) == 0 {
            let other = self.rng.index(0..world.nodes.len());
            self.schedule(soon, Due::Campaign(other));
        }
    }

    /// Performs the scheduled events up to `end`, in simulated microseconds, or until the faults end early.
    pub(super) fn run_until<P: Parts>(&mut self, world: &mut World<P>, end: u64) -> Check {
        while let Some(Reverse((at, _, due))) = self.due.peek().copied() {
            if at >= end {
                break;
            }
            self.due.pop();
            world.now = at;
            if due == Due::End {
                return Ok(());
            }
            self.fire(world, due)?;
        }
        if self.due.is_empty() {
            return broken(Invariant::Simulation, "no event is scheduled");
        }
        world.now = end;
        Ok(())
    }

    fn fire<P: Parts>(&mut self, world: &mut World<P>, due: Due) -> Check {
        if self.is_asleep(world, due) {
            return Ok(());
        }
        match due {
            Due::Tick(at, incarnation) => {
                if world.nodes[at].incarnation == incarnation && world.nodes[at].raw.is_some() {
                    let (until, skewed) = self.watches[at].skew;
                    let usual = world.now + world.nodes[at].options.tick_every;
                    let next = if world.now < until { (world.now + skewed).min(until) } else { usual };
                    self.schedule(next, Due::Tick(at, incarnation));
                    world.report.ticks += 1;
                    self.keep_busy(world, at, 16)?;
                    self.perform(world, Action::Tick(at))?;
                }
                Ok(())
            }
            Due::Arrival(slot) => {
                let id = self.in_flight[slot].as_ref().map(|sent| sent.id);
                let Some(release) = id.and_then(|id| self.holds.release_of(id, world.now)) else {
                    return self.arrive(world, slot);
                };
                let delay = self.rng.u64(0..100_000);
                self.schedule(release + delay, Due::LateArrival(slot));
                Ok(())
            }
            Due::LateArrival(slot) => self.arrive(world, slot),
            Due::Write(at, incarnation) => {
                if self.watches[at].write_due == Some(incarnation) {
                    self.watches[at].write_due = None;
                }
                if world.nodes[at].incarnation != incarnation || world.nodes[at].disk.is_hung() {
                    return Ok(());
                }
                let count = if self.chaos { self.rng.index(1..=4) } else { usize::MAX };
                self.perform(world, Action::Complete { at, count })
            }
            Due::Apply(at, incarnation) => {
                if self.watches[at].apply_due == Some(incarnation) {
                    self.watches[at].apply_due = None;
                }
                if world.nodes[at].incarnation != incarnation {
                    return Ok(());
                }
                self.perform(world, Action::Apply(at))
            }
            Due::Start(at) => self.start(world, at),
            Due::Campaign(at) => self.perform(world, Action::Campaign(at)),
            Due::Client(client) => self.client(world, client),
            Due::Operator => self.operator(world),
            Due::Fault => self.fault(world),
            Due::Report { at, peer, finished } => self.perform(world, Action::Report { at, peer, finished }),
            Due::Fetched(at) => self.perform(world, Action::Fetched(at)),
            Due::Rescue(at) => self.rescue(world, at),
            Due::Damage(at) => self.damage(world, at).map(|_| ()),
            Due::Withdraw(at, incarnation) if world.nodes[at].incarnation == incarnation => {
                self.perform(world, Action::Withdraw(at))
            }
            Due::Withdraw(..) => Ok(()),
            Due::LeaseCut => self.cut_off_minority(world).map(|_| ()),
            Due::LeaseRead(at) => self.read_by_lease(world, at),
            Due::LeaseRace(at) => self.race_lease(world, at),
            Due::Return(at) => self.bring_back(world, at),
            Due::Tear(at) => self.tear(world, at),
            Due::Wipe(at) => self.wipe(world, at).map(|_| ()),
            Due::Trigger { trigger, from, to } => self.trip(world, trigger, from, to),
            Due::End => Ok(()),
        }
    }

    /// Returns whether the event's node is paused. The event is then postponed.
    fn is_asleep<P: Parts>(&mut self, world: &World<P>, due: Due) -> bool {
        let at = match due {
            Due::Tick(at, _) | Due::Write(at, _) | Due::Apply(at, _) | Due::Fetched(at) => at,
            Due::Arrival(slot) | Due::LateArrival(slot) => {
                self.in_flight[slot].as_ref().map_or(0, |sent| sent.id.to)
            }
            Due::Report { at, .. } => at,
            Due::Start(_)
            | Due::Client(_)
            | Due::Campaign(_)
            | Due::Operator
            | Due::Fault
            | Due::Rescue(_)
            | Due::Damage(_)
            | Due::Withdraw(..)
            | Due::LeaseCut
            | Due::LeaseRead(_)
            | Due::LeaseRace(_)
            | Due::Tear(_)
            | Due::Wipe(_)
            | Due::Return(_)
            | Due::Trigger { .. }
            | Due::End => return false,
        };
        let until = self.watches[at].asleep_until;
        if until > world.now {
            self.schedule(until, due);
        }
        until > world.now
    }

    fn arrive<P: Parts>(&mut self, world: &mut World<P>, slot: usize) -> Check {
        self.free.push(slot);
        let sent = &mut self.in_flight[slot].take();
        let Some(id) = sent.as_ref().map(|sent| sent.id) else { return Ok(()) };
        if id.kind == Kind::Snapshot && self.plan.reports {
            let finished = world.nodes[id.to].raw.is_some();
            let report = Due::Report { at: id.from, peer: id.to, finished };
            self.schedule(world.now + 10_000, report);
        }
        self.perform_with(world, Action::Deliver(id), sent)
    }

    /// Starts a node unless it is running.
    pub(super) fn start<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if world.nodes[at].raw.is_some() {
            if world.nodes[at].crash_point.is_none() {
                return Ok(());
            }
            // The node was meant to crash while it handled a `Ready`, but there was none. Crash it now.
            self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
        }
        if world.nodes[at].corrupt {
            return self.replace_if_out(world, at);
        }
        self.perform(world, Action::Start(at))?;
        self.start_clock(world, at);
        self.set_tears(world, at)
    }

    /// Starts a node with an empty disk in place of a corrupt one once it is removed, or tries again later.
    fn replace_if_out<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if !world.oracle.newest_members().contains(world.nodes[at].id) {
            self.perform(world, Action::Replace(at))?;
            self.start_clock(world, at);
            return Ok(());
        }
        let again = self.rng.u64(500_000..2_000_000);
        self.schedule(world.now + again, Due::Start(at));
        Ok(())
    }

    /// Returns whether clocks may stand still or run at any rate. Only leases rely on them.
    pub(super) fn may_disturb_clocks(&self) -> bool {
        self.plan.has(Fault::Pause) && !self.plan.leases
    }

    /// Makes a node's clock tick every `tick_every` microseconds for a while.
    pub(super) fn skew<P: Parts>(&mut self, world: &World<P>, at: usize, micros: u64, tick_every: u64) {
        self.watches[at].skew = (world.now + micros, tick_every);
    }

    /// Pauses a node.
    pub(super) fn pause<P: Parts>(&mut self, world: &World<P>, at: usize, micros: u64) {
        self.watches[at].asleep_until = world.now + micros;
    }

    /// Makes the state machine of an asynchronous node stuck, so that its apply window fills.
    pub(super) fn stick_machine<P: Parts>(&mut self, world: &World<P>, at: usize, micros: u64) {
        self.watches[at].applies_from = world.now + micros;
    }

    /// Makes a node's disk stuck.
    pub(super) fn stick<P: Parts>(&mut self, world: &World<P>, at: usize, micros: u64) {
        self.watches[at].stuck_until = world.now + micros;
    }
}
