//! Carries out a plan, as the clients and as an operator who keeps the assumptions of the guarantees.

use std::cell::RefCell;
use std::rc::Rc;

use raft_core::{ConfChangeV2, Inconsistency, Index, NodeId, RoleKind, WhyPaused};

use super::clients::{Clients, Summary};
use super::duty::{Duty, Neglect, Verdict, require};
use super::event_loop::{EventLoop, Input};
use super::files::Files;
use super::finding::{Finding, Journal, describe, status};
use super::high_start;
use super::history::History;
use super::io::initial_voters;
use super::monitor::Shared;
use super::plan::{Action, NODES, Plan, Step};
use super::process::{Fault, Machine, Process};
use super::recorder::DiskFault;
use super::restart::Identity;
use crate::members::{Members, Set};
use crate::network::NetworkConditions;
use crate::program::cluster::{Cluster, id, place};
use crate::violation::Violation;

/// The number of election timeouts in which a repaired cluster must recover.
const RECOVERY_TIMEOUTS: u32 = 100;

/// The number of inputs in a turn of a busy node.
const BATCH: usize = 6;

impl From<Box<Violation>> for Neglect {
    fn from(violation: Box<Violation>) -> Neglect {
        Neglect::new(None, violation.what)
    }
}

struct Run<L: EventLoop> {
    cluster: Cluster<Process<L>>,
    shared: Rc<RefCell<Shared<L>>>,
    /// The number of ticks in a tenth of an election timeout.
    unit: u64,
    /// The highest index that a proposed membership change may have.
    proposed: Index,
    /// The nodes that have ever been members.
    used: Set,
    /// Whether there have been only writes so far, so that the first leader stays.
    is_calm: bool,
}

/// Runs a plan. After a failure, also tries it without the faults that can disguise a plainer mistake.
pub(super) fn run<L: EventLoop>(plan: &Plan) -> Result<Summary, Box<Finding>> {
    use Action::{FailDirectorySync, FailSync, FailWrite, Fill, Kill, Shorten, Stall, Tear};

    attempt::<L>(plan).map_err(|finding| {
        let mut simpler = plan.clone();
        simpler.steps.retain(|step| match step {
Step::Lag | Step::On(Stall | Tear | Kill | FailSync | FailDirectorySync | FailWrite | Fill | Shorten, _) => false,
            Step::Begin(_) => !finding.statuses.is_empty(),
            _ => true,
        });
        if simpler == *plan { finding } else { attempt::<L>(&simpler).err().unwrap_or(finding) }
    })
}

fn attempt<L: EventLoop>(plan: &Plan) -> Result<Summary, Box<Finding>> {
    let shared = Shared {
        history: History::<L>::new(),
        clients: Clients::default(),
        journal: Journal::default(),
        transfers: Vec::new(),
        threads_lag: false,
        first_start: Ok(()),
    };
    let shared = Rc::new(RefCell::new(shared));
    let finding = |neglect, steps: usize, statuses| {
        let mut journal = std::mem::take(&mut shared.borrow_mut().journal);
        // The cluster passes on only the text of a process's evidence.
        let neglect = journal.neglect.take().unwrap_or(neglect);
        let plan = Plan { seed: plan.seed, steps: plan.steps[..steps].to_vec() };
        Box::new(Finding { neglect, plan, journal, statuses, type_name: std::any::type_name::<L>() })
    };
    let settings = plan.steps.iter().take_while(|it| matches!(it, Step::Begin(_) | Step::Limit(_))).count();
    let mut run = Run::new(plan.seed, &plan.steps[..settings], &shared)
        .map_err(|neglect| finding(neglect, settings, Vec::new()))?;
    for (done, step) in plan.steps.iter().enumerate() {
        run.perform(*step).map_err(|neglect| finding(neglect, done + 1, run.statuses()))?;
    }
    run.finish().map_err(|neglect| finding(neglect, plan.steps.len(), run.statuses()))
}

impl<L: EventLoop> Run<L> {
    fn new(seed: u64, settings: &[Step], shared: &Rc<RefCell<Shared<L>>>) -> Verdict<Run<L>> {
        let used: Set = initial_voters().iter().collect();
        let limit =
            settings.iter().find_map(|it| if let Step::Limit(bytes) = it { Some(*bytes) } else { None });
        let limit = limit.map_or(u64::MAX, u64::from);
        let machines = (0..if L::SNAPSHOTS { NODES } else { used.len() as usize }).map(|at| {
            let identity = Identity { id: id(at), is_initial: used.contains(id(at)), limit };
            Rc::new(RefCell::new(Machine { identity, files: Files::default(), shared: Rc::clone(shared) }))
        });
        let machines: Vec<_> = machines.collect();
        if let Some(Step::Begin(index)) = settings.iter().find(|it| matches!(it, Step::Begin(_)))
            && L::DURABLE
            && L::SNAPSHOTS
        {
            machines[..used.len() as usize]
                .iter()
                .try_for_each(|machine| high_start::prepare(machine, *index))?;
        }
        let cluster = Cluster::<Process<L>>::new(seed, machines)?;
        let unit =
            cluster.program(0).map_or(1, |it| it.node().inspect().config().election_ticks.div_ceil(10));
        Ok(Run {
            cluster,
            shared: Rc::clone(shared),
            unit: unit.into(),
            proposed: Index::ZERO,
            used,
            is_calm: true,
        })
    }

    fn statuses(&self) -> Vec<String> {
        let line = |at| self.cluster.program(at).map_or("down".to_owned(), |process| status(process.node()));
        (0..self.cluster.size()).map(line).collect()
    }

    fn note(&self, event: String) {
        self.shared.borrow_mut().journal.note(event);
    }

    fn members(&self) -> Members {
        self.shared.borrow().history.newest().members
    }

    fn committed(&self) -> Index {
        self.shared.borrow().history.committed()
    }

    fn running(&self, at: usize) -> Option<&Process<L>> {
        (at < self.cluster.size()).then(|| self.cluster.program(at))?.filter(|process| !process.has_ended)
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let nodes = (0..NODES).filter_map(|at| Some((at, self.running(at)?.node())));
        let leaders = nodes.filter(|(_, node)| node.role() == RoleKind::Leader);
        leaders.max_by_key(|(_, node)| node.term()).map(|(at, _)| at)
    }

    /// Returns whether all members run, have full standing and have applied the last membership change.
    fn is_stable(&self) -> bool {
        let (members, change) = (self.members(), self.shared.borrow().history.newest().change);
        let is_ready =
            |it: &Process<L>| it.monitor.view.is_full && it.monitor.view.applied >= change.max(Index::new(1));
        !members.is_joint() && members.all().iter().all(|id| self.running(place(id)).is_some_and(is_ready))
    }

    fn perform(&mut self, step: Step) -> Verdict {
        let is_fault = matches!(step, Step::Lose(_) | Step::Lag);
        self.is_calm &= !is_fault && !matches!(step, Step::On(action, _) if action != Action::Write);
        match step {
            Step::On(action, node) => {
                if let Some(at) = node.or_else(|| self.leader()).filter(|at| self.running(*at).is_some()) {
                    self.act(action, at)?;
                }
            }
            Step::Begin(_) | Step::Limit(_) => {}
            Step::Settle => {
                self.shared.borrow_mut().threads_lag = false;
                let last = self.leader().and_then(|at| self.running(at)).map(|it| it.monitor.view.last);
                self.perform(Step::Resume)?;
                self.perform(Step::Heal)?;
                self.settle()?;
                if let Some(last) = last.filter(|_| self.is_calm) {
                    let is_committed = self.shared.borrow().history.check_committed(last).is_ok();
                    require!(
                        is_committed,
                        Duty::Drive,
                        "The entry {last} never reaches a quorum, although nothing has failed"
                    );
                }
            }
            Step::Resume => {
                for at in 0..self.cluster.size() {
                    self.cluster.call(at, |process| process.scheduler.resume())?;
                }
            }
            Step::Lag => self.shared.borrow_mut().threads_lag = true,
            Step::Pad(bytes) => self.shared.borrow_mut().clients.padding = bytes as usize,
            Step::Flood(count) => self.flood(count)?,
            Step::Wait(time) => (0..time).try_for_each(|_| self.wait())?,
            Step::Elect => {
                for _ in 0..50 {
                    if self.leader().is_some_and(|at| self.cluster.is_connected(at)) {
                        break;
                    }
                    self.wait()?;
                }
            }
            Step::Lose(percent) => {
                self.note(format!("the network begins to lose {percent}% of the messages"));
                let (loss, max_delay) = (u32::from(percent) * 10, self.cluster.tick_every);
                self.cluster.conditions =
                    NetworkConditions { loss, repetition: 50, min_delay: 100, max_delay, straggler: 10 };
            }
            Step::Heal => {
                self.note("all nodes run, and the network is reliable".to_owned());
                for at in 0..self.cluster.size() {
                    self.cluster.call(at, Process::heal)?;
                }
                self.cluster.repair()?;
            }
        }
        Ok(())
    }

    fn act(&mut self, action: Action, at: usize) -> Verdict {
        let (node, committed) = (id(at), self.committed());
        match action {
            Action::Write => self.request(at, |clients| clients.write::<L>(node))?,
            Action::Repeat if L::SESSIONS => self.request(at, |clients| Ok(clients.repeat(node)))?,
            Action::Read => self.request(at, |clients| Ok(Some(clients.read(node, committed))))?,
            Action::Change if L::SNAPSHOTS && self.is_stable() => self.change(node)?,
            Action::Crash if L::DURABLE => {
                self.inject(at, Fault::Crash)?;
                self.stop(at)?;
            }
            Action::Tear if L::DURABLE => self.inject(at, Fault::Tear)?,
            Action::Kill if L::DURABLE => self.inject(at, Fault::Kill)?,
            Action::FailSync if L::DURABLE => self.inject(at, Fault::Disk(DiskFault::Sync))?,
            Action::FailDirectorySync if L::DURABLE => {
                self.inject(at, Fault::Disk(DiskFault::DirectorySync))?
            }
            Action::FailWrite if L::DURABLE => self.inject(at, Fault::Disk(DiskFault::Write))?,
            Action::Fill if L::DURABLE => self.inject(at, Fault::Disk(DiskFault::Full))?,
            Action::Shorten if L::DURABLE => self.inject(at, Fault::Disk(DiskFault::Short))?,
            Action::Stall if L::THREADS > 0 => {
                self.note(format!("a thread of node {node} stalls"));
                self.inject(at, Fault::Stall)?;
            }
            Action::Wipe if L::SNAPSHOTS && !L::VOUCHES && self.is_stable() && committed >= self.proposed => {
                self.wipe(at)?
            }
            Action::Isolate => {
                self.note(format!("node {node} is partitioned from the others"));
                self.cluster.disconnect(at);
            }
            Action::Pause if self.running(at).is_some_and(|it| !it.node().inspect().config().lease_reads) => {
                self.note(format!("the clock of node {node} stops"));
                self.cluster.call(at, |process| process.is_paused = true)?;
            }
            Action::Deafen => {
                self.note(format!("node {node} stops receiving messages"));
                self.cluster.call(at, |process| process.is_deaf = true)?;
            }
            Action::Batch => _ = self.cluster.call(at, |process| process.batch = BATCH)?,
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self, at: usize, make: impl FnOnce(&mut Clients) -> Verdict<Option<Input>>) -> Verdict {
        let Some(input) = make(&mut self.shared.borrow_mut().clients)? else { return Ok(()) };
        self.note(format!("node {} gets {}", id(at), describe(&input)));
        self.cluster.call(at, |process| process.push(input))?;
        Ok(())
    }

    fn flood(&mut self, count: u8) -> Verdict {
        let Some(at) = self.leader() else { return Ok(()) };
        let writes =
            (0..count).filter_map(|_| self.shared.borrow_mut().clients.write::<L>(id(at)).transpose());
        let writes: Vec<Input> = writes.collect::<Verdict<_>>()?;
        self.note(format!("node {} gets writes, {} at once", id(at), writes.len()));
        self.cluster.call(at, |process| writes.into_iter().for_each(|write| process.push(write)))?;
        Ok(())
    }

    fn inject(&mut self, at: usize, fault: Fault) -> Verdict {
        self.cluster.call(at, |process| process.inject(fault))?;
        Ok(())
    }

    fn stop(&mut self, at: usize) -> Verdict {
        self.shared.borrow_mut().clients.on_crash(id(at));
        Ok(self.cluster.crash(at)?)
    }

    fn wipe(&mut self, at: usize) -> Verdict {
        self.note(format!("node {} restarts with an empty disk", id(at)));
        self.shared.borrow_mut().clients.summary.wipes += 1;
        self.stop(at)?;
        let mut machine = self.cluster.disk(at).borrow_mut();
        (machine.files, machine.identity.is_initial) = (Files::default(), false);
        drop(machine);
        Ok(self.cluster.start(at)?)
    }

    /// Proposes the next change, after which there are three or four voters. No id is used twice.
    fn change(&mut self, old: NodeId) -> Verdict {
        let (members, Some(leader)) = (self.members(), self.leader()) else { return Ok(()) };
        let spare = (0..NODES).map(id).find(|id| !self.used.contains(*id));
        let change = match (members.learners.iter().next(), spare) {
            (Some(new), _) if members.is_voter(old) && old.get() % 2 == 1 => {
                let changes =
                    [ConfChangeV2::add_voter(new).changes, ConfChangeV2::remove(old).changes].concat();
                ConfChangeV2 { changes, ..ConfChangeV2::default() }
            }
            (Some(new), _) => ConfChangeV2::add_voter(new),
            (None, _) if members.voters.len() > 3 => ConfChangeV2::remove(old),
            (None, Some(new)) => ConfChangeV2::add_learner(new),
            (None, None) => return Ok(()),
        };
        // The change must not wait in a queue while its preconditions end.
        self.cluster.call(leader, |process| process.batch = 1)?;
        if self.members() == members && self.leader() == Some(leader) {
            self.request(leader, |_| Ok(Some(Input::Change(change))))?;
            let last = self.cluster.program(leader).map(|process| process.node().inspect().last_index());
            self.proposed = self.proposed.max(last.unwrap_or_default());
        }
        Ok(())
    }

    /// Lets a tenth of an election timeout pass. Then restarts ended processes, and isolates removed nodes.
    fn wait(&mut self) -> Verdict {
        self.shared.borrow_mut().journal.tick += self.unit;
        self.cluster.run_for(self.unit * self.cluster.tick_every)?;
        let members = self.members().all();
        self.used = self.used.or(members);
        for at in 0..self.cluster.size() {
            if self.cluster.program(at).is_some_and(|process| process.has_ended) {
                self.stop(at)?;
                self.cluster.start(at)?;
            }
            if self.used.contains(id(at)) && !members.contains(id(at)) && self.is_stable() {
                self.cluster.disconnect(at);
            }
        }
        Ok(())
    }

    /// Repairs the cluster, and demands progress: first without new requests, which could hide a stuck one.
    fn finish(&mut self) -> Verdict<Summary> {
        self.perform(Step::Settle)?;
        self.perform(Step::On(Action::Write, None))?;
        self.perform(Step::On(Action::Read, None))?;
        self.settle()?;
        let shared = Rc::clone(&self.shared);
        shared.borrow().clients.check_effects(&shared.borrow().history)?;
        for id in self.members().all().iter() {
            let verdict = self.cluster.call(place(id), Process::finish)?.transpose();
            verdict.map_err(|neglect| neglect.when(format!("Node {id}")))?;
        }
        let Shared { history, clients, first_start, .. } = &*shared.borrow();
        first_start.clone()?;
        let changes = history.since(Index::ZERO).windows(2).filter(|two| two[0].members != two[1].members);
        Ok(Summary { changes: changes.count() as u64, ..clients.summary })
    }

    fn settle(&mut self) -> Verdict {
        for _ in 0..RECOVERY_TIMEOUTS * 10 {
            self.wait()?;
            if self.check_settled().is_ok() {
                return Ok(());
            }
        }
        self.check_settled()
            .map_err(|it| it.when(format!("After {RECOVERY_TIMEOUTS} election timeouts without faults,")))
    }

    fn check_settled(&self) -> Verdict {
        let Some(leader) = self.leader().and_then(|at| self.running(at)) else {
            let waits = |it: &Process<L>| it.node().inspect().basic_status().writes_in_flight > 0;
            let is_unacknowledged = (0..NODES).filter_map(|at| self.running(at)).any(waits);
            require!(!is_unacknowledged, Duty::Advance, "no node leads, and a `Ready` isn't acknowledged");
            return Err(Neglect::new(Duty::Drive, "no node leads".to_owned()));
        };
        let (members, last) = (self.members(), leader.monitor.view.last.index);
        for id in members.all().iter() {
            let Some(why) = leader.node().inspect().why_paused(id) else { continue };
            let duty = match why {
                WhyPaused::SnapshotRefused {
                    reason: Inconsistency::SnapshotConfState | Inconsistency::SnapshotOfOtherMembers,
                } => Duty::StoreMembers,
                WhyPaused::SnapshotNeeded { .. } | WhyPaused::SnapshotRefused { .. } => Duty::ProvideSnapshot,
                WhyPaused::EntriesUnreadable { .. } => Duty::StorageContract,
                _ => continue,
            };
            return Err(Neglect::new(duty, format!("the leader sends nothing to node {id}: {why}")));
        }
        for id in members.all().iter() {
            let has_caught_up = self.running(place(id)).is_some_and(|it| {
                it.monitor.is_idle() && it.monitor.view.is_full && it.monitor.view.applied == last
            });
            require!(has_caught_up, Duty::Drive, "node {id} hasn't caught up with the leader");
        }
        self.shared.borrow().clients.check_answered(|id| members.contains(id))
    }
}
