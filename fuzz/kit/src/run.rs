//! Carries out a plan, as the clients and as an operator who keeps the assumptions of the guarantees.

use std::rc::Rc;

use raft_core::{ConfChangeV2, Inconsistency, Index, NodeId, RoleKind, WhyPaused};

use crate::checked::Checked;
use crate::clients::{Clients, Summary};
use crate::cluster::{Cluster, id, place};
use crate::duty::{Duty, Neglect, Verdict, require};
use crate::event_loop::{EventLoop, Input};
use crate::files::Files;
use crate::finding::{Finding, Journal, describe, status};
use crate::high_start;
use crate::history::History;
use crate::io::initial_voters;
use crate::members::{Members, Set};
use crate::monitor::{RECOVERY_TIMEOUTS, Shared, needs_snapshot_reports};
use crate::parts::Salt;
use crate::plan::{Action, NODES, Plan, Step, Target};
use crate::process::{Fault, Machine, Process};
use crate::recorder::DiskFault;
use crate::restart::Identity;

/// The number of inputs in a turn of a busy node.
const BATCH: usize = 6;

/// The number of committed entries for each further check with damaged files.
const ENTRIES_PER_DAMAGE: usize = 12;

struct Run<L: EventLoop> {
    cluster: Cluster<L>,
    /// The number of ticks in a tenth of an election timeout.
    unit: u64,
    /// The highest index that a proposed membership change may have.
    proposed: Index,
    /// The nodes that have ever been members.
    used: Set,
    /// Whether there have been only writes so far, so that the first leader stays.
    is_calm: bool,
}

/// Runs exactly this plan.
pub(crate) fn run<L: EventLoop>(
    plan: &Plan,
    checked: &Rc<Checked>,
    is_traced: bool,
) -> Result<Summary, Box<Finding>> {
    let settings = plan
        .steps
        .iter()
        .take_while(|it| matches!(it, Step::Begin(_) | Step::Limit(_) | Step::Commands(_)))
        .count();
    let salt = plan.steps[..settings]
        .iter()
        .find_map(|it| if let Step::Commands(salt) = it { Some(*salt) } else { None });
    let _salt = Salt::set(salt.unwrap_or(0));
    let mut run = Run::<L>::new(plan.seed, &plan.steps[..settings], checked, Journal::new(is_traced));
    let part = |steps: usize| Plan::new(plan.seed, plan.steps[..steps].to_vec());
    run.start(&plan.steps[..settings]).map_err(|neglect| run.finding(neglect, part(settings)))?;
    for (done, step) in plan.steps.iter().enumerate() {
        run.cluster.shared.journal.trace(format_args!("== {step}"));
        run.perform(*step).map_err(|neglect| run.finding(neglect, part(done + 1)))?;
    }
    run.cluster.shared.journal.trace(format_args!("== the end: settle, write, read, settle"));
    run.finish().map_err(|neglect| run.finding(neglect, part(plan.steps.len())))
}

impl<L: EventLoop> Run<L> {
    fn new(seed: u64, settings: &[Step], checked: &Rc<Checked>, journal: Journal) -> Run<L> {
        let used: Set = initial_voters().iter().collect();
        let limit =
            settings.iter().find_map(|it| if let Step::Limit(bytes) = it { Some(*bytes) } else { None });
        let limit = limit.map_or(u64::MAX, u64::from);
        let machines = (0..if L::SNAPSHOTS { NODES } else { used.len() as usize }).map(id).map(|id| {
            let identity = Identity { id, is_initial: used.contains(id), limit, checked: Rc::clone(checked) };
            Machine { identity, files: Files::default(), starts: 0, is_connected: true }
        });
        let shared = Shared {
            history: History::new(),
            clients: Clients::default(),
            journal,
            transfers: Vec::new(),
            threads_lag: false,
            first_start: Ok(()),
        };
        let cluster = Cluster::new(seed, machines.collect(), shared);
        Run { cluster, unit: 1, proposed: Index::ZERO, used, is_calm: true }
    }

    /// Starts the initial voters.
    fn start(&mut self, settings: &[Step]) -> Verdict {
        let voters = self.used.len() as usize;
        if let Some(Step::Begin(index)) = settings.iter().find(|it| matches!(it, Step::Begin(_)))
            && L::DURABLE
            && L::SNAPSHOTS
        {
            let Cluster { machines, shared, .. } = &mut self.cluster;
            machines[..voters].iter_mut().try_for_each(|it| high_start::prepare(it, shared, *index))?;
        }
        (0..voters).try_for_each(|at| self.cluster.start(at))?;
        let ticks = self.cluster.process(0).map_or(1, |it| it.node().inspect().config().election_ticks);
        self.unit = ticks.div_ceil(10).into();
        Ok(())
    }

    fn finding(&mut self, neglect: Neglect, plan: Plan) -> Box<Finding> {
        let line = |at| self.cluster.process(at).map_or("down".to_owned(), |process| status(process.node()));
        let started = self.cluster.machines.iter().rposition(|it| it.starts > 0).map_or(0, |at| at + 1);
        let statuses = (0..started).map(line).collect();
        let journal = std::mem::take(&mut self.cluster.shared.journal);
        Box::new(Finding { neglect, plan, journal, statuses, type_name: std::any::type_name::<L>() })
    }

    fn note(&mut self, event: String) {
        self.cluster.shared.journal.note(event);
    }

    fn members(&self) -> Members {
        self.cluster.shared.history.newest().members
    }

    fn committed(&self) -> Index {
        self.cluster.shared.history.committed()
    }

    fn running(&self, at: usize) -> Option<&Process<L>> {
        self.cluster.process(at).filter(|process| !process.has_ended)
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let nodes = (0..NODES).filter_map(|at| Some((at, self.running(at)?.node())));
        let leaders = nodes.filter(|(_, node)| node.role() == RoleKind::Leader);
        leaders.max_by_key(|(_, node)| node.term()).map(|(at, _)| at)
    }

    /// Returns the first running voter other than the leader.
    fn follower(&self) -> Option<usize> {
        let (members, leader) = (self.members(), self.leader());
        (0..NODES).find(|at| members.is_voter(id(*at)) && Some(*at) != leader && self.running(*at).is_some())
    }

    /// Returns whether all members run, have full standing and have applied the last membership change.
    fn is_stable(&self) -> bool {
        let (members, change) = (self.members(), self.cluster.shared.history.newest().change);
        let is_ready =
            |it: &Process<L>| it.monitor.view.is_full && it.monitor.view.applied >= change.max(Index::new(1));
        !members.is_joint() && members.all().iter().all(|id| self.running(place(id)).is_some_and(is_ready))
    }

    fn perform(&mut self, step: Step) -> Verdict {
        let is_fault = matches!(step, Step::Lose(_) | Step::Lag);
        self.is_calm &= !is_fault && !matches!(step, Step::On(action, _) if action != Action::Write);
        match step {
            Step::On(action, target) => {
                let node = match target {
                    Target::Leader => self.leader(),
                    Target::Follower => self.follower(),
                    Target::Node(at) => self.cluster.provide(at).map(|()| Some(at))?,
                };
                if let Some(at) = node.filter(|at| self.running(*at).is_some()) {
                    self.act(action, at)?;
                }
            }
            Step::Begin(_) | Step::Limit(_) | Step::Commands(_) => {}
            Step::Settle => {
                self.cluster.shared.threads_lag = false;
                let last = self.leader().and_then(|at| self.running(at)).map(|it| it.monitor.view.last);
                self.perform(Step::Resume)?;
                self.perform(Step::Heal)?;
                // A node may have sent more between these two steps.
                self.settle()?;
                if let Some(last) = last.filter(|_| self.is_calm) {
                    let is_committed = self.cluster.shared.history.check_committed(last).is_ok();
                    require!(
                        is_committed,
                        Duty::Drive,
                        "The entry {last} never reaches a quorum, although nothing has failed"
                    );
                }
            }
            Step::Resume => {
                self.cluster.release();
                for at in 0..self.cluster.size() {
                    self.cluster.call(at, |process| process.scheduler.resume())?;
                }
                self.cluster.release();
            }
            Step::ReuseNumbers => self.cluster.shared.clients.reuses_numbers = !L::UNIQUE_REQUESTS,
            Step::Lag => self.cluster.shared.threads_lag = true,
            Step::Pad(bytes) => self.cluster.shared.clients.padding = bytes as usize,
            Step::Flood(count) => self.flood(count)?,
            Step::Wait(time) => (0..time).try_for_each(|_| self.wait())?,
            Step::Elect => {
                for _ in 0..50 {
                    if self.leader().is_some_and(|at| self.cluster.machines[at].is_connected) {
                        break;
                    }
                    self.wait()?;
                }
            }
            Step::Lose(percent) => {
                self.note(format!("the network begins to lose {percent}% of the messages"));
                self.cluster.loss = Some(percent);
            }
            Step::Heal => {
                self.note("all nodes run, and the network is reliable".to_owned());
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
                self.cluster.stop(at);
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
                self.cluster.machines[at].is_connected = false;
            }
            Action::Pause if self.running(at).is_some_and(|it| !it.node().inspect().config().lease_reads) => {
                self.note(format!("the clock of node {node} stops"));
                self.cluster.call(at, |process| process.is_paused = true)?;
            }
            Action::Deafen => {
                self.note(format!("node {node} stops receiving messages"));
                self.cluster.call(at, |process| process.is_deaf = true)?;
            }
            Action::Delay => {
                self.note(format!("the network begins to delay the messages of node {node}"));
                self.cluster.call(at, |process| process.is_delayed = true)?;
            }
            Action::Batch => self.cluster.call(at, |process| process.batch = BATCH)?,
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self, at: usize, make: impl FnOnce(&mut Clients) -> Verdict<Option<Input>>) -> Verdict {
        let Some(input) = make(&mut self.cluster.shared.clients)? else { return Ok(()) };
        self.note(format!("node {} gets {}", id(at), describe(&input)));
        self.cluster.call(at, |process| process.push(input))
    }

    fn flood(&mut self, count: u8) -> Verdict {
        let Some(at) = self.leader() else { return Ok(()) };
        let writes = (0..count).filter_map(|_| self.cluster.shared.clients.write::<L>(id(at)).transpose());
        let writes: Vec<Input> = writes.collect::<Verdict<_>>()?;
        self.note(format!("node {} gets writes, {} at once", id(at), writes.len()));
        self.cluster.call(at, |process| writes.into_iter().for_each(|write| process.push(write)))
    }

    fn inject(&mut self, at: usize, fault: Fault) -> Verdict {
        self.cluster.call(at, |process| process.inject(fault))
    }

    fn wipe(&mut self, at: usize) -> Verdict {
        self.note(format!("node {} restarts with an empty disk", id(at)));
        self.cluster.shared.clients.summary.wipes += 1;
        self.cluster.stop(at);
        let machine = &mut self.cluster.machines[at];
        (machine.files, machine.identity.is_initial) = (Files::default(), false);
        self.cluster.start(at)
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
        let change = ConfChangeV2 { context: L::context(&change), ..change };
        // The change must not wait in a queue while its preconditions end.
        self.cluster.call(leader, |process| process.batch = 1)?;
        if self.members() == members && self.leader() == Some(leader) {
            self.request(leader, |_| Ok(Some(Input::Change(change))))?;
            let last = self.cluster.process(leader).map(|process| process.node().inspect().last_index());
            self.proposed = self.proposed.max(last.unwrap_or_default());
        }
        Ok(())
    }

    /// Lets a tenth of an election timeout pass. Then restarts ended processes, and isolates removed nodes.
    fn wait(&mut self) -> Verdict {
        self.cluster.run_for(self.unit)?;
        let members = self.members().all();
        self.used = self.used.or(members);
        for at in 0..self.cluster.size() {
            if self.cluster.process(at).is_some_and(|process| process.has_ended) {
                self.cluster.stop(at);
                self.cluster.start(at)?;
            }
            if self.used.contains(id(at)) && !members.contains(id(at)) && self.is_stable() {
                self.cluster.machines[at].is_connected = false;
            }
        }
        Ok(())
    }

    /// Repairs the cluster, and demands progress: first without new requests, which could hide a stuck one.
    fn finish(&mut self) -> Verdict<Summary> {
        self.perform(Step::Settle)?;
        self.perform(Step::On(Action::Write, Target::Leader))?;
        self.perform(Step::On(Action::Read, Target::Leader))?;
        self.settle()?;
        let Shared { history, clients, .. } = &self.cluster.shared;
        clients.check_effects(history)?;
        let (members, entries) = (self.members().all(), history.since(Index::ZERO).len());
        let (count, damages) = (members.len() as usize, (1 + entries / ENTRIES_PER_DAMAGE).min(12));
        for (id, turn) in members.iter().zip(entries..) {
            self.cluster.finish(place(id), (damages + turn % count) / count)?;
        }
        let Shared { history, clients, first_start, .. } = &self.cluster.shared;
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
                WhyPaused::SnapshotOnItsWay { .. } if needs_snapshot_reports(leader.node()) => {
                    Duty::ReportSnapshot
                }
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
        self.cluster.shared.clients.check_answered(|id| members.contains(id)).map_err(|it| {
            let advice = "A forwarded write can be lost without any notice. Track it with `Pending`, or give \
                          each node a timeout";
            let forwards = leader.node().inspect().config().forward_proposals;
            if forwards && it.duty == Some(Duty::AnswerWrites) { it.note(advice) } else { it }
        })
    }
}
