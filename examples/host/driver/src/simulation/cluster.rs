//! Runs the ticks, disk writes and tasks of simulated nodes in the order of simulated time. This takes the
//! place of a host's threads.

mod checks;
mod lifecycle;
mod storage;
mod traffic;
mod transfers;

use std::fmt::{self, Debug};
use std::path::Path;
use std::time::Duration;

use fastrand::Rng;
use raft_proto::{Message, NodeId};
use raft_sim::program::{Event, Hardware};

use super::clients::{Clients, Ended};
use super::files::{Files, unusable};
use super::log::Job;
use super::network::{Envelope, Network, Packet};
use super::node::{Node, Process};
use super::outcome::{Check, Mark, Report};
use super::place::Place;
use super::reference::Reference;
use super::replica::Replica;
use super::settings::{QUICK, Settings, TICK};
use super::subject::{Comparable, Subject};
use super::trail::Trail;
use crate::applier::{DigestJob, SnapshotJob};
use crate::machine::Machine;

/// The longest time until a snapshot is written. Further commands are applied meanwhile.
const SNAPSHOT_TIME: u64 = 200_000;

/// Something that a replica does later.
enum Timer {
    /// The applier runs its next task.
    Task,
    /// The node's own snapshot is written.
    Snapshot(SnapshotJob),
    /// A machine on disk writes its state for this message.
    Offer(Message, SnapshotJob),
    /// The transfer of a snapshot to this node has succeeded or failed.
    Sent(NodeId, bool),
    /// The digest of a frozen state is computed.
    Digest(DigestJob),
}

/// The clients of a group, and the truth about it.
pub(super) struct Group<'a, M: Machine, V> {
    pub(super) clients: Clients<M::Output>,
    pub(super) reference: Reference<'a, M, V>,
}

/// The nodes, the network between them, and their clients.
pub(super) struct Cluster<'a, M: Machine, V> {
    hardware: Hardware<Envelope, (Place, Timer)>,
    pub(super) nodes: Vec<Node<M>>,
    pub(super) groups: Vec<Group<'a, M, V>>,
    pub(super) subject: &'a Subject<'a, M, V>,
    pub(super) settings: Settings,
    pub(super) network: Network,
    /// The calls that have ended since the script last took them.
    pub(super) ended: Vec<(Place, Ended)>,
    pub(super) report: Report,
    pub(super) rng: Rng,
    trail: &'a mut Trail,
}

/// Returns the position of a node among all nodes.
fn slot(id: NodeId) -> usize {
    id.get() as usize - 1
}

/// Returns a function that completes a replica's error to a sentence.
fn about(at: Place) -> impl Fn(String) -> String {
    move |problem| format!("{at} {problem}")
}

impl<'a, M: Machine<Output: Debug>, V: Comparable> Cluster<'a, M, V> {
    /// Creates nodes that are down. They keep their files below `root`.
    pub(super) fn new(
        subject: &'a Subject<'a, M, V>,
        settings: Settings,
        root: &Path,
        trail: &'a mut Trail,
    ) -> Check<Self> {
        let mut rng = Rng::with_seed(settings.seed);
        let node = |id| {
            let is_old = subject.version.is_some() && M::KNOWN_COMMANDS > 1 && rng.bool();
            let files = Files(root.join(format!("node-{id}")));
            Node::new(id, files, &settings, M::KNOWN_COMMANDS - u32::from(is_old))
        };
        let group = |group| {
            let directory = Files(root.join("reference")).machine(group).map_err(unusable)?;
            Ok(Group { clients: Clients::new(), reference: Reference::open(subject, &directory)? })
        };
        Ok(Cluster {
            hardware: Hardware::default(),
            nodes: settings.ids().map(node).collect(),
            groups: settings.groups().map(group).collect::<Check<_>>()?,
            subject,
            settings,
            network: Network::reliable(),
            ended: Vec::new(),
            report: Report::default(),
            rng,
            trail,
        })
    }

    pub(super) fn now(&self) -> u64 {
        self.hardware.now()
    }

    pub(super) fn note(&mut self, event: fmt::Arguments<'_>) {
        self.trail.note(self.hardware.now(), event);
    }

    /// Notes an event, and counts it.
    pub(super) fn mark(&mut self, mark: Mark, event: fmt::Arguments<'_>) {
        self.report.add(mark);
        self.note(event);
    }

    pub(super) fn node(&self, id: NodeId) -> &Node<M> {
        &self.nodes[slot(id)]
    }

    pub(super) fn node_mut(&mut self, id: NodeId) -> &mut Node<M> {
        &mut self.nodes[slot(id)]
    }

    fn process(&mut self, id: NodeId) -> Option<&mut Process<M>> {
        self.node_mut(id).process_mut()
    }

    pub(super) fn replica(&self, at: Place) -> Option<&Replica<M>> {
        Some(&self.node(at.id).process()?.replicas[at.group])
    }

    pub(super) fn replica_mut(&mut self, at: Place) -> Option<&mut Replica<M>> {
        self.process(at.id)?.replicas.get_mut(at.group)
    }

    /// Returns a group's running leader with the highest term.
    pub(super) fn leader(&self, group: usize) -> Option<Place> {
        let running = self.settings.ids().filter_map(|id| Some((id, self.replica(Place { id, group })?)));
        let leader = running.filter(|(_, it)| it.leads()).max_by_key(|(_, it)| it.driver.view().term);
        leader.map(|(id, _)| Place { id, group })
    }

    /// Returns the members of all groups that have a leader.
    pub(super) fn members(&self) -> Vec<Place> {
        let of = |leader: Place| {
            let is_member = move |id: &NodeId| self.replica(leader).is_some_and(|it| it.has_member(*id));
            self.settings.ids().filter(is_member).map(move |id| leader.on(id))
        };
        self.settings.groups().filter_map(|group| self.leader(group)).flat_map(of).collect()
    }

    /// Returns a group's voters, if its leader is current and no membership change is in progress.
    pub(super) fn settled_voters(&self, group: usize) -> Option<Vec<NodeId>> {
        let leader = self.replica(self.leader(group)?)?;
        let (raft, state) = (leader.driver.raft(), leader.conf_state());
        let is_settled = raft.inspect().has_applied_in_term()
            && raft.commit_index() >= self.groups[group].reference.last()
            && !raft.inspect().has_pending_conf_change()
            && state.voters_outgoing.is_empty();
        is_settled.then_some(state.voters)
    }

    /// Ends the faults of a node and of its links, and starts it. Stalled appliers and damage remain.
    pub(super) fn end_faults(&mut self, id: NodeId) -> Check {
        if self.network.reconnect(id) {
            self.note(format_args!("the links of node {id} work again"));
        }
        let node = self.node_mut(id);
        (node.sync_time, node.slowest_task) = (0..QUICK, QUICK);
        self.free_disk(id)?;
        self.start(id)
    }

    /// Ends all faults except damage, and starts all nodes.
    pub(super) fn end_all_faults(&mut self) -> Check {
        self.note(format_args!("all faults end"));
        self.network = Network::reliable();
        self.nodes.iter_mut().for_each(|node| node.stalled_until = 0);
        self.settings.ids().try_for_each(|id| self.end_faults(id))
    }

    /// Passes an input to a replica, if it is running, and does the work that results.
    pub(super) fn with(&mut self, at: Place, input: impl FnOnce(&mut Replica<M>)) -> Check {
        self.replica_mut(at).map(input);
        self.work(at)
    }

    fn with_all(&mut self, id: NodeId, input: impl Fn(&mut Replica<M>)) -> Check {
        self.settings.places(id).try_for_each(|at| self.with(at, &input))
    }

    /// Lets time pass.
    pub(super) fn run_for(&mut self, micros: u64) -> Check {
        let end = self.now() + micros;
        while self.step(end)? {}
        Ok(())
    }

    /// Handles the next event. Returns false if there is none until `end`.
    pub(super) fn step(&mut self, end: u64) -> Check<bool> {
        let Some(event) = self.hardware.next_until(end) else { return Ok(false) };
        match event {
            Event::Tick(id) => self.tick(id)?,
            Event::Written(id) => self.finish_write(id)?,
            Event::Arrival(flight) if flight.is_lost => {}
            Event::Arrival(flight) if self.network.withholds(&flight.cargo.packet) => {
                self.network.withheld.push(flight.cargo)
            }
            Event::Arrival(flight) => self.receive(flight.cargo)?,
            Event::Timer((at, timer)) => self.fire(at, timer)?,
        }
        Ok(true)
    }

    fn tick(&mut self, id: NodeId) -> Check {
        self.hardware.tick(id, self.settings.tick);
        let Some(process) = self.process(id) else { return self.await_majority(id) };
        process.ticks += 1;
        let first = process.replicas[0].driver.formats();
        process.replicas[1..].iter_mut().for_each(|replica| replica.driver.limit_formats(first));
        let sync_time = process.log.sync_times.summary();
        let uptime = Duration::from_micros(self.now());
        self.notice_connections(id)?;
        for at in self.settings.places(id) {
            let awake = self.replica_mut(at).filter(|replica| !replica.driver.is_asleep());
            let Some(Replica { driver, .. }) = awake else { continue };
            driver.set_sync_time(sync_time);
            driver.set_uptime(uptime);
            match driver.fall_asleep() {
                None => driver.tick(),
                Some(sleep) => {
                    self.report.add(Mark::FellAsleep);
                    self.settings.peers(id).for_each(|peer| self.send(at, peer, Packet::Sleep(sleep)));
                }
            }
            self.work(at)?;
        }
        self.verify_files(id)
    }

    fn fire(&mut self, at: Place, timer: Timer) -> Check {
        match timer {
            Timer::Task => self.run_task(at),
            Timer::Snapshot(job) => self.write_snapshot(at, job),
            Timer::Offer(message, job) => self.stream_snapshot(at, message, job),
            Timer::Sent(to, ok) => self.with(at, |replica| replica.driver.snapshot_sent(to, ok)),
            Timer::Digest(job) => {
                let digest =
                    job.run(|| false).map_err(|error| format!("{at} can't write a digest: {error}"))?;
                self.report.add(Mark::Digest);
                self.with(at, |replica| {
                    replica.gate.has_digest = false;
                    replica.driver.digest_made(Ok(digest));
                })
            }
        }
    }

    /// Runs a task of the applier. As in a host, the driver works afterwards only if it has asked for that.
    fn run_task(&mut self, at: Place) -> Check {
        let is_stalled = self.node(at.id).stalled_until > self.now();
        let Some(process) = self.nodes[slot(at.id)].process_mut() else { return Ok(()) };
        let replica = &mut process.replicas[at.group];
        if is_stalled || replica.gate.is_closed() {
            self.set_timer(at, TICK, Timer::Task);
            return Ok(());
        }
        let has_installed = replica.run_task(&self.groups[at.group].reference).map_err(about(at))?;
        let (applied, mailbox) = (replica.applier.applied(), replica.applier.mailbox.clone());
        if has_installed {
            self.report.installed += 1;
            self.note(format_args!("{at} installs a snapshot of index {applied}"));
        }
        if mailbox.keep_claim() {
            self.schedule_task(at);
        }
        if mailbox.must_wake() { self.work(at) } else { self.collect(at) }
    }

    /// Does the work that results from the inputs of a replica.
    fn work(&mut self, at: Place) -> Check {
        loop {
            self.send_relays(at);
            let Some(Replica { driver, applier, gate }) = self.replica_mut(at) else { return Ok(()) };
            match driver.work() {
                Err(fatal) => return self.stop(at, &fatal),
                Ok(None) => {}
                Ok(Some(work)) => {
                    self.send_messages(at, work.messages);
                    work.write.into_iter().for_each(|write| self.store(at.id, Job::Write(write)));
                    continue;
                }
            }
            drop(driver.make_offers());
            let (snapshot, digest) = (driver.due_snapshot(), driver.due_digest());
            gate.has_digest |= digest.is_some();
            let is_due = applier.mailbox.await_applied(driver.awaited());
            if applier.mailbox.claim() {
                self.schedule_task(at);
            }
            if let Some(job) = snapshot {
                self.set_timer_within(at, SNAPSHOT_TIME, Timer::Snapshot(job));
            }
            if let Some(job) = digest {
                self.set_timer_within(at, TICK / 2, Timer::Digest(job));
            }
            if !is_due {
                if self.settings.setup.bad_machines {
                    self.send_relays(at);
                }
                self.publish_members(at)?;
                self.bootstrap_groups(at)?;
                self.learn_commits(at)?;
                return self.collect(at);
            }
        }
    }

    fn set_timer(&mut self, at: Place, after: u64, timer: Timer) {
        self.hardware.set_timer(after, (at, timer));
    }

    fn set_timer_within(&mut self, at: Place, longest: u64, timer: Timer) {
        self.hardware.set_timer(self.rng.u64(0..longest), (at, timer));
    }

    fn schedule_task(&mut self, at: Place) {
        self.set_timer_within(at, self.node(at.id).slowest_task, Timer::Task);
    }
}
