//! The committed log, and a machine that applies each of its commands once, without any fault.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;
use raft_proto::{ConfChangeKind, ConfChangeSingle, Entry, Index, LogPosition, Payload, Term};
use raft_sim::quietly;

use super::outcome::Check;
use super::remembered::{Effect, LastWrite, Remembered};
use super::subject::{Comparable, Subject};
use crate::applier::message_of;
use crate::disk::internal::change_of;
use crate::disk::{GroupId, Uid};
use crate::machine::{Batch, Bookmark, Command, Envelope, Machine, Sessions};

/// The number of commands that the reference draws after a run, and the bytes after which it ends early.
const MORE_COMMANDS: u64 = 1_000;
const MORE_BYTES: usize = 1 << 20;

/// A committed command.
pub(super) struct Committed {
    /// Its bytes in the log.
    pub(super) bytes: Bytes,
    pub(super) position: LogPosition,
    pub(super) effect: Effect,
}

/// The truth that nodes and clients are compared with.
pub(super) struct Reference<'a, M: Machine, V> {
    subject: &'a Subject<'a, M, V>,
    pub(super) machine: M,
    /// False once a fault has allowed the nodes to diverge.
    pub(super) is_binding: bool,
    /// The last entry that is known to be committed.
    last: Index,
    commands: BTreeMap<Index, Committed>,
    /// The changes of the voters and the learners.
    pub(super) changes: Vec<(Index, ConfChangeSingle)>,
    /// The state before the first command, and after each one that took effect.
    first_state: V,
    states: BTreeMap<Index, V>,
    clients: Remembered,
}

impl<'a, M: Machine<Output: Debug>, V: Comparable> Reference<'a, M, V> {
    /// Opens the reference machine in an empty directory.
    pub(super) fn open(subject: &'a Subject<'a, M, V>, directory: &Path) -> Check<Self> {
        let machine = (subject.open)(directory)
            .map_err(|error| format!("the state machine can't be opened in an empty directory: {error}"))?;
        Ok(Reference {
            subject,
            first_state: subject.view_of(&machine),
            machine,
            is_binding: true,
            last: Index::ZERO,
            commands: BTreeMap::new(),
            changes: Vec::new(),
            states: BTreeMap::new(),
            clients: Remembered::default(),
        })
    }

    /// Returns the index of the last entry that is known to be committed.
    pub(super) fn last(&self) -> Index {
        self.last
    }

    /// Returns the index of the last command that took effect, or zero.
    pub(super) fn last_effect(&self) -> Index {
        self.states.last_key_value().map_or(Index::ZERO, |(index, _)| *index)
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
        self.states.len() as u64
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
        let effect = match Envelope::open(bytes).filter(|_| M::OUTPUTS.is_some()) {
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
    pub(super) fn continue_alone(mut self, mut rng: Rng) -> Check {
        let term = self.commands.values().next_back().map_or(Term::new(1), |last| last.position.term);
        let mut bytes = 0;
        for _ in 0..MORE_COMMANDS {
            let command = (self.subject.command)(&mut rng);
            bytes += command.len();
            if bytes > MORE_BYTES {
                break;
            }
            if self.accepts(&command) {
                self.last = self.last.next();
                self.execute(LogPosition { term, index: self.last }, command)?;
            }
        }
        Ok(())
    }

    fn accepts(&self, command: &Bytes) -> bool {
        self.subject.version_of(command) <= M::KNOWN_COMMANDS
            && M::check_command(&self.machine, command).is_ok()
    }

    /// Applies one command, and notes the state after it. Returns its output.
    fn apply(&mut self, position: LogPosition, bytes: Bytes) -> Check<String> {
        let output = self.execute(position, bytes)?;
        self.states.insert(position.index, self.subject.view_of(&self.machine));
        Ok(format!("{output:?}"))
    }

    /// Applies one command in a batch of its own.
    fn execute(&mut self, position: LogPosition, bytes: Bytes) -> Check<M::Output> {
        let (commands, mut sessions) = ([Command { position, bytes, caller: None }], Sessions::default());
        let bookmark = Bookmark { directory: Uid(0), group: GroupId::FIRST, position };
        let mut batch = Batch::new(&commands, &mut sessions, None, bookmark);
        let failed = |why: &dyn ToString| {
            let (index, command) = (position.index, &commands[0].bytes);
            format!("the command {command:?} at index {index} fails without any fault: {}", why.to_string())
        };
        quietly(|| M::apply_batch(&mut self.machine, &mut batch))
            .map_err(|panic| failed(&format!("`apply` panics: {}", message_of(&*panic))))?
            .map_err(|error| failed(&error))?;
        let output = batch.finish().and_then(|mut outputs| outputs.pop()?.ok());
        output.ok_or_else(|| failed(&"`apply` must call `Batch::run`, and return its error"))
    }

    /// Checks the state of a machine that claims to include the log up to `applied`. The error continues a
    /// sentence about its node.
    pub(super) fn compare(&self, machine: &M, applied: Index) -> Check {
        if !self.is_binding {
            return Ok(());
        }
        if applied > self.last {
            return Err(format!("has applied index {applied}, but only {} is committed", self.last));
        }
        let found = self.subject.view_of(machine);
        let right = self.states.range(..=applied).next_back().map_or(&self.first_state, |(_, state)| state);
        if found == *right {
            return Ok(());
        }
        Err(format!(
            "has the state {found:?} at index {applied}, but applying each command up to there once gives \
             {right:?}"
        ))
    }
}
