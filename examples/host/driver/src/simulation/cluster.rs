//! Runs the ticks, disk writes and tasks of simulated nodes in the order of simulated time. This takes the
//! place of a host's threads.

mod traffic;

use std::fmt::{self, Debug};
use std::path::Path;

use fastrand::Rng;
use raft_core::{RoleKind, Storage};
use raft_proto::{Body, ConfChangeKind, Entry, Index, Message, NodeId, Payload};
use raft_sim::program::{Event, Hardware};

use super::clients::{Clients, Ended};
use super::files::Files;
use super::log::{Job, write_snapshot};
use super::network::{Network, Packet};
use super::node::{Node, Process};
use super::outcome::{Check, Report};
use super::reference::Reference;
use super::settings::{Settings, TICK};
use super::subject::{Comparable, Subject};
use super::trail::Trail;
use crate::applier::SnapshotJob;
use crate::driver::admin::change_of;
use crate::machine::Machine;

/// The longest time that a disk write or a task of the applier takes without a fault.
const QUICK: u64 = 2_000;

/// The longest time until a snapshot is written. Further commands are applied meanwhile.
const SNAPSHOT_TIME: u64 = 200_000;

/// Something that a node's process does later.
enum Timer {
    /// The applier runs its next task.
    Task,
    /// The node's own snapshot is written.
    Snapshot(SnapshotJob),
    /// A machine on disk writes its state for this message.
    Offer(Message, SnapshotJob),
    /// The transfer of a snapshot to this node has succeeded or failed.
    Sent(NodeId, bool),
}

/// The nodes, the network between them, and their clients.
pub(super) struct Cluster<'a, M: Machine, V> {
    /// Packets have their sender and their receiver. Timers have their node.
    hardware: Hardware<(NodeId, NodeId, Packet), (NodeId, Timer)>,
    nodes: Vec<Node<M>>,
    pub(super) subject: &'a Subject<'a, M, V>,
    pub(super) settings: Settings,
    pub(super) network: Network,
    pub(super) clients: Clients<M::Output>,
    /// The calls that have ended since the script last took them, each with its node.
    pub(super) ended: Vec<(NodeId, Ended)>,
    pub(super) reference: Reference<'a, M, V>,
    pub(super) report: Report,
    pub(super) rng: Rng,
    trail: &'a mut Trail,
}

/// Returns the position of a node among all nodes.
fn slot(id: NodeId) -> usize {
    id.get() as usize - 1
}

/// Returns a function that completes a node's error to a sentence.
fn about(id: NodeId) -> impl Fn(String) -> String {
    move |problem| format!("node {id} {problem}")
}

impl<'a, M: Machine<Output: Debug>, V: Comparable> Cluster<'a, M, V> {
    /// Creates nodes that are down. Their machines keep their files below `root`.
    pub(super) fn new(
        subject: &'a Subject<'a, M, V>,
        settings: Settings,
        root: &Path,
        trail: &'a mut Trail,
    ) -> Check<Self> {
        let files = |name: &str| {
            Files::create(root.join(name)).map_err(|error| format!("can't create a directory: {error}"))
        };
        let node = |id| Ok(Node::new(id, settings.empty_log(id), files(&format!("node-{id}"))?));
        Ok(Cluster {
            hardware: Hardware::default(),
            nodes: settings.ids().map(node).collect::<Check<_>>()?,
            subject,
            settings,
            network: Network::reliable(),
            clients: Clients::new(),
            ended: Vec::new(),
            reference: Reference::open(subject, files("reference")?.path())?,
            report: Report::default(),
            rng: Rng::with_seed(settings.seed),
            trail,
        })
    }

    pub(super) fn now(&self) -> u64 {
        self.hardware.now()
    }

    pub(super) fn note(&mut self, event: fmt::Arguments<'_>) {
        self.trail.note(self.hardware.now(), event);
    }

    pub(super) fn node(&mut self, id: NodeId) -> &mut Node<M> {
        &mut self.nodes[slot(id)]
    }

    pub(super) fn process(&mut self, id: NodeId) -> Option<&mut Process<M>> {
        self.node(id).process.as_mut()
    }

    /// Returns the running leader with the highest term.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let views =
            self.nodes.iter().filter_map(|node| Some((node.process.as_ref()?.driver.view(), node.id)));
        let leaders = views.filter(|(view, _)| view.role == RoleKind::Leader);
        leaders.max_by_key(|(view, _)| view.term).map(|(_, id)| id)
    }

    /// Starts a node unless it is running.
    pub(super) fn start(&mut self, id: NodeId) -> Check {
        if self.process(id).is_some() {
            return Ok(());
        }
        self.note(format_args!("node {id} starts"));
        let options = self.settings.options(id, self.rng.u64(..));
        let started = self.nodes[slot(id)].start(options, self.subject, &self.reference);
        self.report.starts_ahead += u64::from(started.map_err(about(id))?);
        self.hardware.tick(id, self.rng.u64(0..TICK));
        self.work(id)
    }

    /// Crashes a node, if it is running. Only some of its unfinished writes reach the disk.
    pub(super) fn crash(&mut self, id: NodeId) -> Check {
        if self.process(id).is_none() {
            return Ok(());
        }
        self.note(format_args!("node {id} crashes"));
        self.report.crashes += 1;
        self.hardware.crash(id);
        self.hardware.cancel_timers(|(node, _)| *node == id);
        self.clients.abandon(id);
        let jobs = self.node(id).disk.jobs.len() as u64;
        let (finished, is_killed) = (self.rng.u64(0..=jobs) as usize, self.rng.bool());
        self.node(id).crash(finished, is_killed).map_err(about(id))
    }

    /// Ends the faults of a node and of its links, and starts it. A stalled applier stays so.
    pub(super) fn repair(&mut self, id: NodeId) -> Check {
        if self.network.reconnect(id) {
            self.note(format_args!("the links of node {id} work again"));
        }
        let node = self.node(id);
        (node.slowest_write, node.slowest_task) = (0, 0);
        self.with(id, |process| process.driver.disk_full(false))?;
        self.start(id)
    }

    /// Ends all faults, and starts all nodes.
    pub(super) fn repair_all(&mut self) -> Check {
        self.note(format_args!("all faults end"));
        self.network = Network::reliable();
        self.nodes.iter_mut().for_each(|node| node.stalled_until = 0);
        self.settings.ids().try_for_each(|id| self.repair(id))
    }

    /// Passes an input to a node, if it is running, and does the work that results.
    pub(super) fn with(&mut self, id: NodeId, input: impl FnOnce(&mut Process<M>)) -> Check {
        self.process(id).map(input);
        self.work(id)
    }

    /// Lets time pass.
    pub(super) fn run_for(&mut self, micros: u64) -> Check {
        let end = self.now() + micros;
        while let Some(event) = self.hardware.next_until(end) {
            match event {
                Event::Tick(id) => self.tick(id)?,
                Event::Written(id) => {
                    let messages = self.node(id).finish_job().map_err(about(id))?;
                    messages.into_iter().for_each(|it| self.send(id, it.to, Packet::Message(it)));
                    self.work(id)?;
                }
                Event::Arrival(flight) => self.receive(flight.cargo)?,
                Event::Timer((id, timer)) => self.fire(id, timer)?,
            }
        }
        Ok(())
    }

    fn tick(&mut self, id: NodeId) -> Check {
        self.hardware.tick(id, TICK);
        let has_noticed = self.notice_connections(id);
        let Some(Process { driver, .. }) = self.process(id) else { return Ok(()) };
        if driver.is_asleep() {
            return if has_noticed { self.work(id) } else { Ok(()) };
        }
        match driver.fall_asleep() {
            None => driver.tick(),
            Some(sleep) => {
                let peers = self.settings.ids().filter(|peer| *peer != id);
                peers.for_each(|peer| self.send(id, peer, Packet::Sleep(sleep)));
            }
        }
        self.work(id)
    }

    fn fire(&mut self, id: NodeId, timer: Timer) -> Check {
        let unwritten = |error| format!("node {id} can't write a snapshot: {error}");
        match timer {
            Timer::Task => self.run_task(id),
            Timer::Snapshot(job) => {
                let snapshot = write_snapshot(job).map_err(unwritten)?;
                let (index, keep) = (snapshot.metadata.index, self.settings.keep_entries);
                let Some(Process { driver, .. }) = self.process(id) else { return Ok(()) };
                driver.snapshot_made(Ok(&snapshot));
                let cut = Index::new(index.get().saturating_sub(keep));
                let cut = driver.kept_after().map_or(cut, |kept| kept.min(cut));
                self.store(id, Job::Record(snapshot, cut));
                self.work(id)
            }
            Timer::Offer(mut message, job) => {
                if let Body::InstallSnapshot(install) = &mut message.body {
                    install.snapshot = write_snapshot(job).map_err(unwritten)?;
                }
                self.send(id, message.to, Packet::Message(message));
                Ok(())
            }
            Timer::Sent(to, ok) => self.with(id, |process| process.driver.snapshot_sent(to, ok)),
        }
    }

    /// Runs a task of the applier. As in a host, the driver works afterwards only if it has asked for that.
    fn run_task(&mut self, id: NodeId) -> Check {
        let (now, node) = (self.now(), &mut self.nodes[slot(id)]);
        let Some(process) = &mut node.process else { return Ok(()) };
        if node.stalled_until > now || process.gate.is_closed() {
            self.set_timer(id, TICK, Timer::Task);
            return Ok(());
        }
        let has_installed = process.run_task(&self.reference).map_err(about(id))?;
        let (applied, mailbox) = (process.applier.applied(), process.applier.mailbox.clone());
        if has_installed {
            self.report.installed += 1;
            self.note(format_args!("node {id} installs a snapshot of index {applied}"));
        }
        if mailbox.keep_claim() {
            self.schedule_task(id);
        }
        if mailbox.must_wake() { self.work(id) } else { self.collect(id) }
    }

    /// Does the work that results from the inputs of a node.
    fn work(&mut self, id: NodeId) -> Check {
        loop {
            self.send_relays(id);
            let Some(Process { driver, .. }) = self.process(id) else { return Ok(()) };
            if let Some(work) = driver.work().map_err(|error| format!("node {id} stops: {error}"))? {
                self.send_messages(id, work.messages);
                work.write.into_iter().for_each(|write| self.store(id, Job::Write(write)));
                continue;
            }
            drop(driver.make_offers());
            if let Some(job) = driver.due_snapshot() {
                let after = self.rng.u64(0..SNAPSHOT_TIME);
                self.set_timer(id, after, Timer::Snapshot(job));
            }
            let Some(Process { driver, applier, .. }) = self.process(id) else { return Ok(()) };
            let is_due = applier.mailbox.await_applied(driver.awaited());
            if applier.mailbox.claim() {
                self.schedule_task(id);
            }
            if !is_due {
                self.learn_commits(id)?;
                return self.collect(id);
            }
        }
    }

    /// Passes the entries that a node is the first to know as committed to the reference.
    fn learn_commits(&mut self, id: NodeId) -> Check {
        let next = self.reference.last().next();
        let Some(Process { driver, .. }) = self.process(id) else { return Ok(()) };
        let end = driver.raft().commit_index().min(driver.raft().basic_status().durable).next();
        if next >= end {
            return Ok(());
        }
        let entries = driver.raft().storage().entries(next..end, u64::MAX);
        for entry in &entries.map_err(|error| format!("node {id} lacks entry {next}: {error}"))? {
            match &entry.payload {
                Payload::Normal(command) => self.clients.on_committed(command)?,
                _ => self.report.changes += u64::from(changes_members(entry)),
            }
            self.reference.commit(entry)?;
        }
        self.report.commands = self.reference.effects();
        // The storage may return fewer entries than requested.
        self.learn_commits(id)
    }

    /// Checks the calls that have ended on a node.
    fn collect(&mut self, id: NodeId) -> Check {
        let Some(applied) = self.process(id).map(|process| process.applier.applied()) else { return Ok(()) };
        for ended in self.clients.collect((id, applied), &self.reference, &mut self.report)? {
            match &ended {
                Ended::Write(number, _, Ok(index)) => {
                    self.note(format_args!("write {number} is applied at index {index}"));
                }
                Ended::Write(number, _, Err(error)) => {
                    self.note(format_args!("write {number} fails: {error}"))
                }
                Ended::Read(_) => {}
            }
            self.ended.push((id, ended));
        }
        Ok(())
    }

    fn set_timer(&mut self, id: NodeId, after: u64, timer: Timer) {
        self.hardware.set_timer(after, (id, timer));
    }

    fn schedule_task(&mut self, id: NodeId) {
        let slowest = self.node(id).slowest_task.max(QUICK);
        let after = self.rng.u64(0..slowest);
        self.set_timer(id, after, Timer::Task);
    }

    fn store(&mut self, id: NodeId, job: Job) {
        let node = self.node(id);
        node.disk.jobs.push_back(job);
        let slowest = node.slowest_write.max(QUICK);
        self.hardware.write(id, self.rng.u64(0..slowest));
    }
}

/// Returns whether an entry changes the voters or the learners, and not only the address book.
fn changes_members(entry: &Entry) -> bool {
    let changes = change_of(entry).map(|change| change.changes).unwrap_or_default();
    changes.iter().any(|change| change.kind != ConfChangeKind::Update)
}
