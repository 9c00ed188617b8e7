//! Runs an [`EventLoop`], one turn at a time.
//!
//! A *turn* is some inputs, the call of [`EventLoop::work`] after them, and the steps that `threads` lets the
//! background take. Nothing interrupts it: `recorder` only notes its effects. Afterwards, `monitor` checks
//! the running node, and `turn` starts copies of the loop from what a crash leaves at each moment. A real
//! crash makes the later effects void.
//!
//! A node is *idle* when its threads have no work, as a blocking loop is after each turn. Then everything
//! must be durable and applied. Until then, only what the loop has acknowledged or sent must be.

use std::mem::take;

use fastrand::Rng;
use raft_core::{Body, Message, RawNode, RoleKind};

use crate::contents::Loss;
use crate::duty::{Duty, Neglect, Verdict, require};
use crate::event_loop::{EventLoop, Input};
use crate::evidence::survivors;
use crate::files::Files;
use crate::guard::{caught, discard, guarded};
use crate::history::History;
use crate::io::Io;
use crate::monitor::{Monitor, Record, Shared, check_output};
use crate::random::AnyIndex;
use crate::recorder::{DiskFault, Effect};
use crate::restart::Identity;
use crate::threads::{Scheduler, drain};
use crate::turn::files_after;
use crate::view::View;

/// The part of a node that outlives its process.
pub(crate) struct Machine {
    pub(crate) identity: Identity,
    /// The files at the end of the last turn.
    pub(crate) files: Files,
    pub(crate) starts: u64,
    pub(crate) is_connected: bool,
}

/// A fault of a process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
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

pub(crate) struct Process<L: EventLoop> {
    program: L,
    io: Io,
    rng: Rng,
    inputs: Vec<Input>,
    pub(crate) monitor: Monitor,
    pub(crate) scheduler: Scheduler,
    /// The way in which the process will end.
    fault: Option<Fault>,
    /// The number of inputs that queue up before a turn, as in a busy process.
    pub(crate) batch: usize,
    /// Whether the clock stands still.
    pub(crate) is_paused: bool,
    /// Whether messages to the node are lost.
    pub(crate) is_deaf: bool,
    /// Whether the network holds back the messages that the node sends.
    pub(crate) is_delayed: bool,
    pub(crate) has_ended: bool,
}

impl<L: EventLoop> Process<L> {
    pub(crate) fn start(machine: &Machine, shared: &mut Shared<L>, seed: u64) -> Verdict<Process<L>> {
        let id = machine.identity.id;
        shared.journal.trace(format_args!("node {id} starts"));
        let process = caught(|| Process::new(machine, &mut shared.history, seed));
        process.map_err(|neglect| neglect.when(format!("Node {id} starts, and")))
    }

    fn new(Machine { identity, files, .. }: &Machine, history: &mut History<L>, seed: u64) -> Verdict<Self> {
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
            monitor: Monitor::new(identity.clone(), identity.examine(&program, history)?, files, rng.fork()),
            scheduler: Scheduler::new(L::THREADS, rng.fork()),
            program,
            io,
            rng,
            inputs: Vec::new(),
            fault: None,
            batch: 1,
            is_paused: false,
            is_deaf: false,
            is_delayed: false,
            has_ended: false,
        })
    }

    pub(crate) fn node(&self) -> &RawNode<L::Storage> {
        self.program.node()
    }

    pub(crate) fn push(&mut self, input: Input) {
        self.inputs.push(input);
    }

    pub(crate) fn tick(&mut self) {
        if !self.is_paused {
            self.push(Input::Tick);
        }
    }

    pub(crate) fn receive(&mut self, message: Input) {
        if !self.is_deaf {
            self.push(message);
        }
    }

    pub(crate) fn discard(self) {
        discard(self.program, &self.io);
    }

    pub(crate) fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Disk(fault) => {
                self.io.recorder().fault = Some((fault, self.rng.u32(0..8).saturating_sub(3)))
            }
            Fault::Stall => self.scheduler.stall(),
            Fault::Crash | Fault::Tear | Fault::Kill => self.fault = Some(fault),
        }
    }

    pub(crate) fn heal(&mut self) {
        self.io.recorder().fault = None;
        (self.fault, self.batch) = (None, 1);
        (self.is_paused, self.is_deaf, self.is_delayed) = (false, false, false);
    }

    /// Runs the checks after which the node is of no further use.
    pub(crate) fn finish(&mut self, machine: &Machine, history: &History<L>, damages: usize) -> Verdict {
        let Machine { identity, files, .. } = machine;
        if L::DURABLE && L::CHECKSUMS {
            let mut rng = Rng::with_seed(self.rng.u64(..) ^ history.newest().digest);
            (0..damages)
                .try_for_each(|_| identity.check_damage(files, &self.monitor.view, history, &mut rng))?;
        }
        self.has_ended = true;
        identity.check_step_errors(&mut self.program, &self.io)
    }

    /// Takes a turn if one is due. Returns the messages that leave the node.
    pub(crate) fn work(
        &mut self,
        machine: &mut Machine,
        shared: &mut Shared<L>,
    ) -> Verdict<impl Iterator<Item = Box<Message>> + use<L>> {
        let is_due =
            self.monitor.is_starting || self.inputs.len() >= self.batch || self.fault == Some(Fault::Crash);
        let effects = if is_due && !self.has_ended { self.turn(machine, shared)? } else { Vec::new() };
        Ok(effects
            .into_iter()
            .filter_map(|it| if let Effect::Send(message) = it { Some(message) } else { None }))
    }

    /// Runs and checks a turn. Returns the effects that no crash has made void.
    fn turn(&mut self, machine: &mut Machine, shared: &mut Shared<L>) -> Verdict<Vec<Effect>> {
        let (id, inputs, role) = (machine.identity.id, take(&mut self.inputs), self.node().role());
        let lags = shared.threads_lag && !self.monitor.is_starting;
        shared.journal.trace_inputs(id, &inputs);
        let mut result = guarded(|| self.scheduler.turn(&mut self.program, &self.io, &inputs, lags));
        let (files_before, is_idle) = (&machine.files, matches!(result, Ok(true)));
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
        shared.journal.trace_effects(&record.effects);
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
            return Err(self.blame_disk(neglect, has_stopped).when(format!("Node {id}")));
        }
        self.inputs = inputs;
        self.inputs.clear();
        effects.truncate(end.map_or(effects.len(), |(moment, _)| moment));
        if effects.iter().any(|effect| matches!(effect, Effect::Disk(..))) {
            machine.files = files_after(&effects, &machine.files).clone();
        }
        if let Some((_, loss)) = end {
            let left = machine.files.after(loss);
            let kept = survivors(&machine.files, &left);
            machine.files = left;
            let how = if !matches!(loss, Loss::Nothing) {
                "crashes"
            } else if has_stopped {
                "stops"
            } else {
                "is killed"
            };
            let last = effects.last().map(|effect| format!(" after it {effect}")).unwrap_or_default();
            shared.journal.note(format!("node {id} {how}{last}{kept}"));
            shared.clients.summary.crashes += 1;
            self.has_ended = true;
        }
        Ok(effects)
    }

    fn take_effects(&self, shared: &mut Shared<L>) -> Vec<Effect> {
        let mut recorder = self.io.recorder();
        shared.transfers.append(&mut recorder.transfers);
        for effect in &recorder.effects {
            if let Effect::Send(message) = effect
                && let Body::AppendEntries(append) = &message.body
            {
                shared.history.on_sent(append.prev, &append.entries);
            }
        }
        take(&mut recorder.effects)
    }

    /// Checks a turn. If that fails on a busy node, lets its threads finish, which may show a deeper cause.
    fn check(&mut self, record: &mut Record<'_>, shared: &mut Shared<L>) -> Verdict {
        let verdict = self
            .monitor
            .check(&self.program, record, shared)
            .and_then(|()| check_output(self.io.id, record, shared));
        if verdict.is_err() && !record.is_idle && !record.has_stopped {
            self.heal();
            if guarded(|| drain(&mut self.program, &self.io)).is_ok() {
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
    fn choose_end(&mut self, record: &Record<'_>) -> Option<(usize, Loss)> {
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
