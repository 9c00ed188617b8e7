//! Runs an [`EventLoop`] as a [`Program`] of the cluster, one turn at a time.

use std::cell::RefCell;
use std::convert::Infallible;
use std::mem::take;
use std::rc::Rc;

use fastrand::Rng;
use raft_core::{Body, Index, LogPosition, Message, NodeId, RawNode, RoleKind, Storage};

use super::clients::Clients;
use super::duty::{Duty, Neglect, Verdict, require};
use super::event_loop::{EventLoop, Input};
use super::files::{Files, Loss};
use super::finding::Journal;
use super::guard::guarded;
use super::history::History;
use super::io::{Effect, Io};
use super::restart::Identity;
use super::turn::{Turn, files_after};
use super::view::View;
use crate::members::Members;
use crate::program::{Program, Work};
use crate::simulation::random::AnyIndex;

/// Crashes are tried in every unusual turn, and in one of this many others.
const SAMPLED_TURNS: u32 = 8;

/// The number of calls in which a loop must have taken all `Ready`s.
const MAX_WORK: usize = 100;

/// The observers of a run.
pub(super) struct Shared<L: EventLoop> {
    pub(super) history: History<L>,
    pub(super) clients: Clients,
    pub(super) journal: Journal,
}

/// The part of a node that outlives its process.
pub(super) struct Machine<L: EventLoop> {
    pub(super) identity: Identity,
    /// The files at the end of the last turn.
    pub(super) files: Files,
    pub(super) shared: Rc<RefCell<Shared<L>>>,
}

/// A way to end a process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The machine crashes in the next turn.
    Crash,
    /// The machine crashes in the next turn that writes.
    Tear,
    /// The process is killed in the next turn that writes. Its changes stay, but aren't synced.
    Kill,
    /// The next sync fails.
    FailSync,
}

pub(super) struct Process<L: EventLoop> {
    program: L,
    io: Io,
    machine: Rc<RefCell<Machine<L>>>,
    rng: Rng,
    inputs: Vec<Input>,
    /// The node at the end of the last turn.
    pub(super) view: View,
    stored: Option<View>,
    /// The files that the previous process left unsynced, and that still are.
    inherited: Vec<String>,
    is_starting: bool,
    pub(super) fault: Option<Fault>,
    /// The number of inputs that queue up before a turn, as in a busy process.
    pub(super) batch: usize,
    /// Whether the clock stands still.
    pub(super) is_paused: bool,
    /// Whether messages to the node are lost.
    pub(super) is_deaf: bool,
    pub(super) has_ended: bool,
}

impl<L: EventLoop> Process<L> {
    fn new(machine: &Rc<RefCell<Machine<L>>>, seed: u64) -> Verdict<Process<L>> {
        let Machine { identity, files, shared } = &*machine.borrow();
        let history = &mut shared.borrow_mut().history;
        let io = identity.io(seed, files.clone());
        let program = guarded(|| L::start(io.clone()))?;
        let view = View::of(program.node());
        if io.is_new_cluster() {
            history.begin_at(view.last);
        } else if files.is_empty() {
            require!(!view.is_full, Duty::BootstrapOnce, "has full standing, although its disk is empty");
        }
        identity.check_seed::<L>(files)?;
        Ok(Process {
            view: identity.examine(&program, history)?,
            program,
            io,
            machine: Rc::clone(machine),
            rng: Rng::with_seed(seed),
            inputs: Vec::new(),
            stored: None,
            inherited: files.unsynced(),
            is_starting: true,
            fault: None,
            batch: 1,
            is_paused: false,
            is_deaf: false,
            has_ended: false,
        })
    }

    pub(super) fn node(&self) -> &RawNode<L::Storage> {
        self.program.node()
    }

    pub(super) fn push(&mut self, input: Input) {
        self.inputs.push(input);
    }

    pub(super) fn heal(&mut self) {
        (self.fault, self.batch, self.is_paused, self.is_deaf) = (None, 1, false, false);
    }

    /// Runs the checks after which the node is of no further use.
    pub(super) fn finish(&mut self) -> Verdict {
        let Machine { identity, files, shared } = &*self.machine.borrow();
        if L::DURABLE && L::CHECKSUMS {
            identity.check_damage(files, &self.view, &shared.borrow().history, &mut self.rng)?;
        }
        self.has_ended = true;
        identity.check_step_errors(&mut self.program)
    }

    /// Runs and checks a turn. Returns the messages that leave the node.
    fn turn(&mut self, machine: &mut Machine<L>, shared: &mut Shared<L>) -> Result<Vec<Message>, String> {
        let (id, inputs, role) = (machine.identity.id, take(&mut self.inputs), self.node().role());
        self.io.recorder().fails_next_sync = self.fault == Some(Fault::FailSync);
        let result = self.call(&inputs);
        let mut effects = take(&mut self.io.recorder().effects);
        let has_failed = self.io.recorder().has_failed;
        for effect in &effects {
            if let Effect::Send(Message { body: Body::AppendEntries(append), .. }) = effect {
                shared.history.on_sent(append.prev, &append.entries);
            }
        }
        if role != RoleKind::Leader && self.node().role() == RoleKind::Leader {
            shared.journal.note(format!("node {id} leads term {}", self.node().term()));
        }
        let end = self.choose_end(&effects, has_failed);
        let verdict = match result {
            Err(_) if has_failed => self.learn_commit(&mut shared.history),
            result => result.and_then(|()| self.check(machine, shared, &inputs, &effects, end)),
        };
        if let Err(mut neglect) = verdict {
            if has_failed {
                neglect = neglect.blame(Duty::StopOnWriteError).when("continues after a failed sync, and");
            }
            shared.journal.set_turn(id, &inputs, &effects);
            return Err(shared.journal.fail(neglect.when(format!("Node {id}"))));
        }
        effects.truncate(end.map_or(effects.len(), |(moment, _)| moment));
        if effects.iter().any(|effect| matches!(effect, Effect::Disk(..))) {
            machine.files = files_after(&effects, &machine.files).clone();
        }
        if let Some((_, seed)) = end {
            let is_killed = self.fault == Some(Fault::Kill);
            machine.files = machine.files.after(if is_killed { Loss::Nothing } else { Loss::Torn(seed) });
            let last = effects.last().map(|effect| format!(" after it {effect}")).unwrap_or_default();
            shared
                .journal
                .note(format!("node {id} {}{last}", if is_killed { "is killed" } else { "crashes" }));
            shared.clients.summary.crashes += 1;
            self.has_ended = true;
        }
        self.is_starting = false;
        Ok(effects
            .into_iter()
            .filter_map(|it| if let Effect::Send(message) = it { Some(message) } else { None })
            .collect())
    }

    fn call(&mut self, inputs: &[Input]) -> Verdict {
        guarded(|| {
            inputs.iter().try_for_each(|input| self.program.handle(input.clone()))?;
            for _ in 0..MAX_WORK {
                self.program.work()?;
                if !self.node().has_ready() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Returns the number of effects after which the process ends, if it does, and the seed of the loss.
    fn choose_end(&mut self, effects: &[Effect], has_failed: bool) -> Option<(usize, u64)> {
        let is_write = |effect: &Effect| matches!(effect, Effect::Disk(..));
        let moment = match self.fault? {
            Fault::Crash => effects.len(),
            Fault::FailSync => has_failed.then_some(effects.len())?,
            Fault::Tear | Fault::Kill => {
                1 + self.rng.index(effects.iter().position(is_write)?..=effects.iter().rposition(is_write)?)
            }
        };
        Some((moment, self.rng.u64(..)))
    }

    fn learn_commit(&self, history: &mut History<L>) -> Verdict {
        let commit = self.node().commit_index();
        let term = self.node().inspect().term_at(commit);
        term.map_or(Ok(()), |term| history.on_committed(LogPosition::new(term, commit)))
    }

    fn check(
        &mut self,
        machine: &Machine<L>,
        shared: &mut Shared<L>,
        inputs: &[Input],
        effects: &[Effect],
        end: Option<(usize, u64)>,
    ) -> Verdict {
        // A loop that works only in `handle` hasn't had its chance at the start.
        require!(!self.node().has_ready() || inputs.is_empty(), Duty::Drive, "doesn't take its `Ready`");
        let has_written = effects.iter().any(|effect| matches!(effect, Effect::Disk(..)));
        if has_written || self.is_starting || end.is_some() || !self.view.shows(self.node()) {
            self.check_changes(machine, shared, inputs, effects, end)?;
        }
        for effect in effects {
            match effect {
                Effect::Reply(number, reply) => shared.clients.on_reply(*number, reply, &shared.history)?,
                Effect::Send(Message { body: Body::InstallSnapshot(install), .. }) => {
                    let metadata = &install.snapshot.metadata;
                    let members = Members::of_state(&metadata.conf_state);
                    let verdict = shared.history.check_members(members, metadata.index, Duty::StoreMembers);
                    verdict.map_err(|neglect| neglect.when("sends a snapshot that"))?;
                }
                Effect::Send(_) | Effect::Disk(..) => {}
            }
        }
        Ok(())
    }

    /// Checks a turn that has changed the node or its files.
    fn check_changes(
        &mut self,
        machine: &Machine<L>,
        Shared { history, clients, journal }: &mut Shared<L>,
        inputs: &[Input],
        effects: &[Effect],
        end: Option<(usize, u64)>,
    ) -> Verdict {
        let (id, after) = (machine.identity.id, View::of(self.node()));
        let learned = self.learn_commit(history);
        let is_new = |index: &Index| self.view.applied < *index && *index <= after.applied;
        let snapshot = inputs.iter().filter_map(snapshot_index).find(is_new);
        if let Some(index) = snapshot {
            clients.summary.snapshots += 1;
            journal.note(format!("node {id} receives a snapshot at index {index}"));
        } else if after.compacted > self.view.compacted {
            journal.note(format!("node {id} compacts its log up to index {}", after.compacted));
        }
        self.inherited.retain(|name| files_after(effects, &machine.files).unsynced().contains(name));
        let turn = Turn {
            identity: machine.identity,
            history,
            before: &self.view,
            after: &after,
            files_before: &machine.files,
            effects,
            has_received_snapshot: snapshot.is_some(),
            has_inherited_changes: !self.inherited.is_empty(),
        };
        learned.map_err(|neglect| neglect.blame(turn.log_duty()))?;
        self.check_memory(&turn)?;
        if L::DURABLE {
            turn.check_end(&mut self.stored)?;
            turn.check_messages()?;
            // An operator whose first start crashes begins again.
            let is_sampled = if self.is_starting {
                !machine.files.is_empty()
            } else {
                turn.is_unusual() || self.rng.u32(0..SAMPLED_TURNS) == 0
            };
            let writes =
                (1..=effects.len()).filter(|at| is_sampled && matches!(effects[at - 1], Effect::Disk(..)));
            // Until a start has synced the files, a crash may lose what the node has found in them.
            let is_exposed = self.is_starting && !machine.files.unsynced().is_empty();
            for (moment, seed) in writes.filter(|_| !is_exposed).map(|at| (at, self.rng.u64(..))).chain(end) {
                turn.check_crash(moment, seed)?;
            }
        }
        self.view = after;
        Ok(())
    }

    /// Checks the running node, its storage and its state machine.
    fn check_memory(&self, turn: &Turn<'_, L>) -> Verdict {
        let (node, history) = (self.node(), turn.history);
        let status = node.inspect().basic_status();
        let (applied, commit, last) = (status.applied, status.commit, status.last);
        let stored = node.storage().last_index().unwrap_or(last);
        require!(
            stored == last,
            turn.log_duty(),
            "has a `Storage` that ends at index {stored} instead of {last}"
        );
        if status.snapshot_wanted.is_none() && !node.has_ready() {
            if !commit.is_zero() && !node.membership().is_empty() {
                history.check_members(Members::of(node.membership()), commit, Duty::ApplyConfChange)?;
            }
            require!(
                applied == commit,
                Duty::Advance,
                "hasn't acknowledged the committed entries after index {applied}"
            );
        }
        require!(
            status.writes_in_flight == 0,
            Duty::Advance,
            "hasn't acknowledged a `Ready` that it has taken"
        );
        require!(
            turn.after.compacted <= applied,
            Duty::CompactSafely,
            "has removed entries after its applied index {applied}"
        );
        let duty = if turn.has_received_snapshot { Duty::RestoreSnapshot } else { Duty::ApplyCommitted };
        history.check_state(&self.program, duty)
    }
}

fn snapshot_index(input: &Input) -> Option<Index> {
    let Input::Message(Message { body: Body::InstallSnapshot(install), .. }) = input else { return None };
    Some(install.snapshot.metadata.index)
}

impl<L: EventLoop> Program for Process<L> {
    type Disk = Rc<RefCell<Machine<L>>>;
    /// The loop writes its files itself.
    type Write = Infallible;

    fn start(id: NodeId, machine: &Self::Disk, seed: u64) -> Result<Self, String> {
        Process::new(machine, seed).map_err(|neglect: Neglect| {
            machine.borrow().shared.borrow_mut().journal.fail(neglect.when(format!("Node {id} starts, and")))
        })
    }

    fn tick(&mut self) {
        if !self.is_paused {
            self.push(Input::Tick);
        }
    }

    fn step(&mut self, message: Message) {
        if !self.is_deaf {
            self.push(Input::Message(message));
        }
    }

    fn work(&mut self) -> Result<Option<Work<Infallible>>, String> {
        let is_due = self.is_starting || self.inputs.len() >= self.batch || self.fault == Some(Fault::Crash);
        if self.has_ended || !is_due {
            return Ok(None);
        }
        let machine = Rc::clone(&self.machine);
        let shared = Rc::clone(&machine.borrow().shared);
        let messages = self.turn(&mut machine.borrow_mut(), &mut shared.borrow_mut())?;
        Ok(Some(Work { messages, write: None, restored: None, applied: Vec::new() }))
    }

    fn write(_: &Self::Disk, write: &Infallible) -> Result<(), String> {
        match *write {}
    }

    fn persisted(&mut self, write: Infallible) -> Result<(), String> {
        match write {}
    }
}
