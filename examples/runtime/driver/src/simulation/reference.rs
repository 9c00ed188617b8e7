//! The committed log, and a machine that applies each of its commands once, without any fault.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;
use raft_disk::internal::change_of;
use raft_proto::{ConfChangeKind, ConfChangeSingle, Entry, Index, LogPosition, Payload, Term};
use raft_sim::quietly;

use super::difference::Difference;
use super::outcome::Check;
use super::remembered::{Effect, LastWrite, Remembered};
use super::subject::{Model, Output, Subject};
use super::trickle::Trickle;
use crate::applier::{AnyMachine, message_of};
use crate::fatal::Fatal;
use crate::machine::Envelope;

/// The number of commands that the reference draws after a run, and the bytes after which it ends early.
const MORE_COMMANDS: u64 = 1_000;
const MORE_BYTES: usize = 1 << 20;

/// The least number of these commands between two snapshots, and the bytes of a snapshot for which one more
/// command passes. So all snapshots together cost about as much as the commands.
const SNAPSHOT_INTERVAL: usize = 8;
const SNAPSHOT_BYTES_PER_COMMAND: usize = 32;

const WHOLE_SNAPSHOT: &str = "A snapshot must hold the whole state, with each value exactly. It passes a few \
                              bytes at a time, so use `write_all` and `read_exact`, not `write` and `read`";

/// Describes a failure of a machine. An operator's advice for a refused command would mislead here, because
/// all nodes run the same `check`.
pub(super) fn explain_failure(failure: &Fatal) -> String {
    let Fatal::UnknownCommand { index, reason } = failure else { return failure.to_string() };
    format!(
        "`check` refuses the command at index {index} ({reason}), although it has accepted it before. \
         `check` must depend only on the command: test the state in `apply`, and report it in the output"
    )
}

/// Continues a sentence about a node whose state is wrong.
pub(super) fn wrong_state(Difference { found, right }: Difference, applied: Index) -> String {
    format!(
        "has the state {found} at index {applied}, but applying each command up to there once gives {right}"
    )
}

/// A committed command.
pub(super) struct Committed {
    /// Its bytes in the log.
    pub(super) bytes: Bytes,
    pub(super) position: LogPosition,
    pub(super) effect: Effect,
}

/// The truth that nodes and clients are compared with.
pub(super) struct Reference<'a> {
    subject: &'a dyn Subject,
    pub(super) model: Box<dyn Model + 'a>,
    /// False once a fault has allowed the nodes to diverge.
    pub(super) is_binding: bool,
    /// The last entry that is known to be committed.
    last: Index,
    commands: BTreeMap<Index, Committed>,
    /// The changes of the voters and the learners.
    pub(super) changes: Vec<(Index, ConfChangeSingle)>,
    /// The indexes of the commands that took effect.
    effects: Vec<Index>,
    clients: Remembered,
}

impl<'a> Reference<'a> {
    /// Opens the reference machine in an empty directory.
    pub(super) fn open(subject: &'a dyn Subject, directory: &Path) -> Check<Self> {
        let model = subject
            .open_model(directory)
            .map_err(|error| format!("the state machine can't be opened in an empty directory: {error}"))?;
        Ok(Reference {
            subject,
            model,
            is_binding: true,
            last: Index::ZERO,
            commands: BTreeMap::new(),
            changes: Vec::new(),
            effects: Vec::new(),
            clients: Remembered::default(),
        })
    }

    /// Returns the index of the last entry that is known to be committed.
    pub(super) fn last(&self) -> Index {
        self.last
    }

    /// Returns the index of the last command that took effect, or zero.
    pub(super) fn last_effect(&self) -> Index {
        self.effects.last().copied().unwrap_or_default()
    }

    pub(super) fn command_at(&self, index: Index) -> Option<&Committed> {
        self.commands.get(&index)
    }

    /// Returns the commands that were committed after this index.
    pub(super) fn commands_after(&self, index: Index) -> impl Iterator<Item = &Committed> {
        self.commands.range(index.next()..).map(|(_, command)| command)
    }

    /// Returns the number of commands that took effect.
    pub(super) fn effects(&self) -> u64 {
        self.effects.len() as u64
    }

    /// Applies the next committed entry.
    pub(super) fn commit(&mut self, entry: &Entry) -> Check {
        self.last = entry.index;
        let changes = change_of(entry).map(|change| change.changes).unwrap_or_default();
        self.changes.extend(
            changes.into_iter().filter(|it| it.kind != ConfChangeKind::Update).map(|it| (entry.index, it)),
        );
        let Payload::Normal(bytes) = &entry.payload else { return Ok(()) };
        let position = entry.position();
        let effect = match Envelope::open(bytes).filter(|_| self.subject.profile().has_codec) {
            None => Effect::Applied(self.apply(position, bytes.clone())?),
            Some((envelope, command)) => match self.clients.look_up(envelope, &command) {
                Some(effect) => effect,
                None => {
                    let output = self.apply(position, command.clone())?;
                    self.clients.note(LastWrite {
                        envelope,
                        command,
                        index: entry.index,
                        output: output.clone(),
                    })?;
                    Effect::Applied(output)
                }
            },
        };
        self.commands.insert(entry.index, Committed { bytes: bytes.clone(), position, effect });
        Ok(())
    }

    /// Applies further commands without the cluster, which commits too few to meet a rare one.
    pub(super) fn continue_alone(&mut self, mut rng: Rng) -> Check {
        let term = self.commands.values().next_back().map_or(Term::new(1), |last| last.position.term);
        let mut bytes = 0;
        // Each snapshot of a machine on disk costs files and syncs.
        let mut until_snapshot =
            if self.subject.profile().is_on_disk { usize::MAX } else { SNAPSHOT_INTERVAL };
        for _ in 0..MORE_COMMANDS {
            let command = self.subject.command(&mut rng);
            bytes += command.len();
            if bytes > MORE_BYTES {
                break;
            }
            if self.accepts(&command) {
                self.last = self.last.next();
                self.execute(LogPosition { term, index: self.last }, command)?;
            }
            until_snapshot -= 1;
            if until_snapshot == 0 {
                until_snapshot =
                    SNAPSHOT_INTERVAL + self.restore_own_snapshot()? / SNAPSHOT_BYTES_PER_COMMAND;
            }
        }
        Ok(())
    }

    /// Checks that a snapshot gives the same state again. Returns its size in bytes.
    pub(super) fn restore_own_snapshot(&mut self) -> Check<usize> {
        let mut bytes = Vec::new();
        let restored = quietly(|| {
            self.model.snapshot(&mut Trickle::new(&mut bytes))?;
            self.model.restore(&mut Trickle::new(&bytes[..]))
        });
        let problem = match restored {
            Ok(Ok(None)) => return Ok(bytes.len()),
            Ok(Ok(Some(Difference { found, right }))) => format!("turns the state {right} into {found}"),
            Ok(Err(error)) => format!("fails: {error}"),
            Err(panic) => format!("panics: {}", message_of(&*panic)),
        };
        Err(format!("taking and restoring a snapshot at index {} {problem}. {WHOLE_SNAPSHOT}", self.last))
    }

    fn accepts(&mut self, command: &Bytes) -> bool {
        self.subject.version_of(command) <= self.subject.profile().commands && self.model.accepts(command)
    }

    /// Applies one command, and notes the state after it. Returns its output.
    fn apply(&mut self, position: LogPosition, bytes: Bytes) -> Check<String> {
        let output = self.execute(position, bytes)?;
        self.model.remember(position.index);
        self.effects.push(position.index);
        Ok(format!("{output:?}"))
    }

    fn execute(&mut self, position: LogPosition, command: Bytes) -> Check<Box<dyn Output>> {
        let why = match quietly(|| self.model.apply(position, command.clone())) {
            Ok(Ok(Some(output))) => return Ok(output),
            Ok(Ok(None)) => "`apply` must call `Batch::run`, and return its error".to_owned(),
            Ok(Err(failure)) => explain_failure(&failure),
            Err(panic) => format!("`apply` panics: {}", message_of(&*panic)),
        };
        Err(format!("the command {command:?} at index {} fails without any fault: {why}", position.index))
    }

    /// Checks the state of a machine, at the index that it has applied. The error continues a sentence about
    /// its node.
    pub(super) fn compare(&self, machine: &AnyMachine) -> Check {
        if !self.is_binding {
            return Ok(());
        }
        let applied = machine.applier.applied();
        if applied > self.last {
            return Err(format!("has applied index {applied}, but only {} is committed", self.last));
        }
        match self.model.compare(machine, applied) {
            Some(difference) => Err(wrong_state(difference, applied)),
            None => Ok(()),
        }
    }
}
