//! Runs an [`EventLoop`] as a [`Program`] of the cluster, one turn at a time.

use std::cell::RefCell;
use std::convert::Infallible;
use std::mem::take;
use std::rc::Rc;

use fastrand::Rng;
use raft_core::{Body, Message, NodeId, RawNode, RoleKind};

use super::contents::Loss;
use super::duty::{Duty, Neglect, Verdict, require};
use super::event_loop::{EventLoop, Input};
use super::files::Files;
use super::guard::{caught, guarded};
use super::io::Io;
use super::monitor::{Monitor, Record, Shared, check_output};
use super::recorder::{DiskFault, Effect};
use super::restart::Identity;
use super::threads::{Scheduler, drain};
use super::turn::files_after;
use super::view::View;
use crate::program::{Program, Work};
use crate::simulation::random::AnyIndex;

/// The part of a node that outlives its process.
pub(super) struct Machine<L: EventLoop> {
    pub(super) identity: Identity,
    /// The files at the end of the last turn.
    pub(super) files: Files,
    pub(super) shared: Rc<RefCell<Shared<L>>>,
}

/// A fault of a process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The machine crashes in the next turn.
    Crash,
    /// The machine crashes in the next turn that writes.
    Tear,
    /// The process is killed in the next turn that writes. Its changes stay, but aren't synced.
    Kill,
    /// The disk misbehaves soon.
    Disk(DiskFault),
    /// A background thread stops.
    Stall,
}

pub(super) struct Process<L: EventLoop> {
    program: L,
    io: Io,
    machine: Rc<RefCell<Machine<L>>>,
    rng: Rng,
    inputs: Vec<Input>,
    pub(super) monitor: Monitor,
    pub(super) scheduler: Scheduler,
    /// The way in which the process will end.
    fault: Option<Fault>,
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
        } else if files.is_empty() && !L::VOUCHES {
            require!(!view.is_full, Duty::BootstrapOnce, "has full standing, although its disk is empty");
        }
        if identity.id.get() == 1 {
            identity.check_seed::<L>(files)?;
        }
        let mut rng = Rng::with_seed(seed);
        Ok(Process {
            monitor: Monitor::new(*identity, identity.examine(&program, history)?, files, rng.fork()),
            scheduler: Scheduler::new(L::THREADS, rng.fork()),
            program,
            io,
            machine: Rc::clone(machine),
            rng,
            inputs: Vec::new(),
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

    pub(super) fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Disk(fault) => {
                self.io.recorder().fault = Some((fault, self.rng.u32(0..8).saturating_sub(3)))
            }
            Fault::Stall => self.scheduler.stall(),
            Fault::Crash | Fault::Tear | Fault::Kill => self.fault = Some(fault),
        }
    }

    pub(super) fn heal(&mut self) {
        self.io.recorder().fault = None;
        (self.fault, self.batch, self.is_paused, self.is_deaf) = (None, 1, false, false);
    }

    /// Runs the checks after which the node is of no further use.
    pub(super) fn finish(&mut self) -> Verdict {
        let Machine { identity, files, shared } = &*self.machine.borrow();
        if L::DURABLE && L::CHECKSUMS {
            identity.check_damage(files, &self.monitor.view, &shared.borrow().history, &mut self.rng)?;
        }
        self.has_ended = true;
        identity.check_step_errors(&mut self.program)
    }

    /// Runs and checks a turn. Returns the messages that leave the node.
    fn turn(&mut self, machine: &mut Machine<L>, shared: &mut Shared<L>) -> Result<Vec<Message>, String> {
        let (id, inputs, role) = (machine.identity.id, take(&mut self.inputs), self.node().role());
        let lags = shared.threads_lag && !self.monitor.is_starting;
        let mut result = guarded(|| self.scheduler.turn(&mut self.program, &inputs, lags));
        let (files_before, is_idle) = (machine.files.clone(), matches!(result, Ok(true)));
        let has_stopped = result.is_err() && self.io.recorder().has_failed;
        if has_stopped {
            result = Ok(false);
        }
        let mut record = Record {
            files_before,
            inputs,
            effects: self.take_effects(shared),
            is_idle,
            has_stopped,
            end: None,
        };
        record.end = self.choose_end(&record);
        // A leader's own write may have completed a quorum. The history learns of that, so it can't be void.
        if !self.monitor.is_idle() && self.node().commit_index() > shared.history.committed() {
            record.end = record.end.map(|(_, loss)| (record.effects.len(), loss));
        }
        if role != RoleKind::Leader && self.node().role() == RoleKind::Leader {
            shared.journal.note(format!("node {id} leads term {}", self.node().term()));
        }
        let verdict = caught(|| match result {
            Ok(_) => self.check(&mut record, shared),
            Err(neglect) if neglect.is_unstored() && self.has_queued_write() => {
                Err(neglect.blame(Duty::AcknowledgeDurable))
            }
            Err(neglect) => Err(self.monitor.explain(&self.program, &record, &mut shared.history, neglect)),
        });
        let Record { inputs, mut effects, end, .. } = record;
        if let Err(neglect) = verdict {
            shared.journal.set_turn(id, &inputs, &effects);
            return Err(shared
                .journal
                .fail(self.blame_disk(neglect, has_stopped).when(format!("Node {id}"))));
        }
        effects.truncate(end.map_or(effects.len(), |(moment, _)| moment));
        if effects.iter().any(|effect| matches!(effect, Effect::Disk(..))) {
            machine.files = files_after(&effects, &machine.files).clone();
        }
        if let Some((_, loss)) = end {
            machine.files = machine.files.after(loss);
            let how = if !matches!(loss, Loss::Nothing) {
                "crashes"
            } else if has_stopped {
                "stops"
            } else {
                "is killed"
            };
            let last = effects.last().map(|effect| format!(" after it {effect}")).unwrap_or_default();
            shared.journal.note(format!("node {id} {how}{last}"));
            shared.clients.summary.crashes += 1;
            self.has_ended = true;
        }
        Ok(effects
            .into_iter()
            .filter_map(|it| if let Effect::Send(message) = it { Some(message) } else { None })
            .collect())
    }

    fn take_effects(&self, shared: &mut Shared<L>) -> Vec<Effect> {
        let mut recorder = self.io.recorder();
        shared.transfers.append(&mut recorder.transfers);
        for effect in &recorder.effects {
            if let Effect::Send(Message { body: Body::AppendEntries(append), .. }) = effect {
                shared.history.on_sent(append.prev, &append.entries);
            }
        }
        take(&mut recorder.effects)
    }

    /// Checks a turn. If that fails on a busy node, lets its threads finish, which may show a deeper cause.
    fn check(&mut self, record: &mut Record, shared: &mut Shared<L>) -> Verdict {
        let verdict =
            self.monitor.check(&self.program, record, shared).and_then(|()| check_output(record, shared));
        if verdict.is_err() && !record.is_idle && !record.has_stopped {
            self.heal();
            if guarded(|| drain(&mut self.program)).is_ok() {
                let count = record.effects.len();
                record.effects.extend(self.take_effects(shared));
                record.is_idle = true;
                self.monitor.check(&self.program, record, shared)?;
                record.effects.truncate(count);
            }
        }
        verdict
    }

    /// Lets the threads of a failed loop run on, and returns whether they sync anything.
    fn has_queued_write(&mut self) -> bool {
        let syncs = self.io.recorder().files.syncs;
        let mut steps = (0..L::THREADS).cycle().take(10 * L::THREADS);
        let _ = guarded(|| steps.try_for_each(|thread| self.program.background(thread).map(drop)));
        self.io.recorder().files.syncs > syncs
    }

    /// Names the duty if the loop has ignored a fault of the disk.
    fn blame_disk(&self, neglect: Neglect, has_stopped: bool) -> Neglect {
        let recorder = self.io.recorder();
        let has_promised =
            matches!(neglect.duty, Some(Duty::PersistBeforeSend | Duty::Sync | Duty::SyncAtStart));
        if !recorder.unwritten.is_empty() {
            neglect.blame(Duty::StopOnWriteError).when("doesn't finish a short write, and")
        } else if recorder.has_failed && (!has_stopped || recorder.has_continued || has_promised) {
            neglect.blame(Duty::StopOnWriteError).when("continues after an error of the disk, and")
        } else {
            neglect
        }
    }

    /// Returns the number of effects after which the process ends, if it does, and what is lost.
    fn choose_end(&mut self, record: &Record) -> Option<(usize, Loss)> {
        let (moment, keeps_cache) = if record.has_stopped {
            (record.effects.len(), self.rng.u32(0..4) > 0)
        } else if self.fault? == Fault::Crash {
            (record.effects.len(), false)
        } else {
            let writes = record.writes();
            (self.rng.index(*writes.first()?..=*writes.last()?), self.fault == Some(Fault::Kill))
        };
        Some((moment, if keeps_cache { Loss::Nothing } else { Loss::random(self.rng.u64(..)) }))
    }
}

impl<L: EventLoop> Program for Process<L> {
    type Disk = Rc<RefCell<Machine<L>>>;
    /// The loop writes its files itself.
    type Write = Infallible;

    fn start(id: NodeId, machine: &Self::Disk, seed: u64) -> Result<Self, String> {
        caught(|| Process::new(machine, seed)).map_err(|neglect: Neglect| {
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
            let file = self
                .machine
                .borrow()
                .shared
                .borrow()
                .transfers
                .iter()
                .rfind(|(it, _)| *it == message)
                .cloned();
            self.push(
                file.map_or(Input::Message(message), |(message, contents)| Input::File(message, contents)),
            );
        }
    }

    fn work(&mut self) -> Result<Option<Work<Infallible>>, String> {
        let is_due =
            self.monitor.is_starting || self.inputs.len() >= self.batch || self.fault == Some(Fault::Crash);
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
