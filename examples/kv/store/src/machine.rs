//! The replicated state machine: a map, and client sessions that make retries safe.
//!
//! It is deterministic: the same commands at the same indexes produce the same state and outcomes on every
//! node. It is kept in memory. At start it is rebuilt from the latest snapshot and the committed entries
//! after it.
//!
//! The keys and their history are in persistent trees, whose copies share their memory. So long reads
//! ([`Machine::pin`]) and snapshots ([`Machine::freeze`]) run beside later commands.

mod claims;
mod cost;
mod deadlines;
mod events;
mod history;
mod import;
mod leases;
mod order;
mod pinned;
mod plan;
mod range;
mod reading;
mod replica;
mod revisions;
mod sessions;
mod settings;
mod snapshot;
mod staged;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod txn;
mod view;
mod work;

use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use raft_etcd::Error;
use raft_etcd::messages::{WriteOutcome, Written};
use raft_host::{StateMachine, WriteSnapshot};
use raft_proto::Index;
use tokio::sync::watch;

pub use crate::outcome::Outcome;
pub use cost::Cost;
pub use import::{ImportError, MAX_IDLE, Skipped, size_of_key};
pub use leases::{Renewed, Ticked};
pub use pinned::Pinned;
pub use reading::Reading;
pub use replica::Replica;
pub use revisions::{Lease, MAX_DATA, MIN_HISTORY};
pub use sessions::{MAX_SESSION_BYTES, MAX_SESSIONS};
pub use settings::{MAX_ALARMS, Settings, Space};
pub(crate) use snapshot::Contents;
pub use snapshot::{Frozen, RestoreError};
pub use store::Versioned;
pub use txn::MAX_RESPONSE;
pub use view::View;
pub use work::{MAX_READ_WORK, MAX_WRITE_WORK};

use crate::command::claims::Claim;
use crate::command::import::Import;
use crate::command::leases::LeaseCommand;
use crate::command::settings::Setting;
use crate::command::{self, Command, CommandError, Operation, Session};
use claims::Claims;
use history::Change;
use import::Imports;
use revisions::Revisions;
use sessions::Sessions;
use store::{Record, Store, lease_of};

/// The result of a command of any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// The outcome of a [`Command`], of a [`Setting`], or of bytes that are no command.
    Plain(Outcome),
    /// The result of a [write of etcd's protocol](command::etcd). An error means that nothing changed, unless
    /// its code is [`Unknown`](raft_etcd::Code::Unknown).
    Etcd(Result<Written, Error>),
    /// The result of [`LeaseCommand::Renew`].
    Renewed(Renewed),
    /// The result of [`LeaseCommand::Tick`], or `None` if the tick had no effect.
    Ticked(Option<Ticked>),
    /// A [`Command`] that sets a value was refused for lack of [space](Space::refuses_all_puts). Nothing
    /// changed, and its session doesn't remember it.
    Full,
    /// The result of a step of an [`Import`]: the revision at which the store continues, once it has
    /// finished.
    Imported(Result<Option<i64>, ImportError>),
    /// An import has finished at this revision, but has left items out to protect locks.
    ImportedPartly(i64, Skipped),
    /// The result of a [`Claim`]: the revision that created the key, if the call has joined. A call with an
    /// outdated epoch hasn't.
    Claimed(Result<Option<i64>, Error>),
}

/// The state machine. See the [module](self).
#[derive(Debug, Default)]
pub struct Machine {
    applied: Index,
    store: Store,
    sessions: Sessions,
    revisions: Revisions,
    imports: Imports,
    claims: Claims,
    /// Tells the server's watches about new revisions.
    news: watch::Sender<i64>,
}

impl Machine {
    /// Creates an empty state machine.
    pub fn new() -> Machine {
        Machine::default()
    }

    /// Returns the index of the last command that was applied.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.store.len()
    }

    /// Returns whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.store.len() == 0
    }

    /// Returns the number of remembered sessions.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the settings of the cluster.
    pub fn settings(&self) -> &Settings {
        &self.revisions.settings
    }

    /// Returns the sizes of the store, and its limit.
    pub fn space(&self) -> Space {
        let staged = self.imports.staged.as_ref().map_or(0, |staged| staged.store.size());
        Space { staged, ..self.revisions.space(&self.store) }
    }

    /// Returns whether a command with this session would be executed. Otherwise it changes no key, and gets
    /// the outcome of an earlier attempt or an error.
    pub fn is_new(&self, session: &Session) -> bool {
        self.sessions.outcome(session).is_none()
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Versioned> {
        self.store.get(key).map(|(_, record)| &record.versioned)
    }

    /// Returns the keys that start with `prefix` and come after `after`, in order, with their values.
    pub fn range<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Versioned)> {
        self.store
            .starting(prefix, after)
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(key, record)| (key, &record.versioned))
    }

    /// Returns the keys as etcd's protocol shows them, or `None` until the first write of that protocol. Any
    /// such write will do, for example [`Write::Enable`](raft_etcd::messages::Write::Enable).
    pub fn view(&self) -> Option<View<'_>> {
        self.revisions.started().then(|| View::new(&self.store, &self.revisions))
    }

    /// Returns the state of [`view`](Machine::view) in a form that later commands don't change. This takes
    /// constant time.
    pub fn pin(&self) -> Option<Pinned> {
        self.revisions.started().then(|| Pinned::new(&self.store, &self.revisions))
    }

    /// Returns a receiver that is notified of each new revision, and contains the latest one.
    ///
    /// The receiver's channel closes when a snapshot from another node replaces this machine. Call this
    /// again then, and continue with the events from the last known revision on.
    pub fn subscribe(&self) -> watch::Receiver<i64> {
        self.news.subscribe()
    }

    /// Applies a committed command like [`answer`](Machine::answer), and converts the result.
    /// [`Answer::Full`] and a refused import become [`Outcome::Malformed`].
    pub fn apply(&mut self, index: Index, data: &Bytes) -> Outcome {
        match self.answer(index, data) {
            Answer::Plain(outcome) => outcome,
            Answer::Etcd(answer) => Outcome::NotSwapped { current: Some(WriteOutcome::of(answer)) },
            Answer::Renewed(_) | Answer::Ticked(_) | Answer::Imported(Ok(_)) => Outcome::Done,
            Answer::ImportedPartly(..) | Answer::Claimed(Ok(_)) => Outcome::Done,
            Answer::Full | Answer::Imported(Err(_)) | Answer::Claimed(Err(_)) => Outcome::Malformed,
        }
    }

    /// Applies a committed command. Commands must be applied in order.
    ///
    /// Stored keys and values are copies, so that a small value doesn't keep its whole message in memory.
    pub fn answer(&mut self, index: Index, data: &Bytes) -> Answer {
        if index <= self.applied {
            return Answer::Plain(Outcome::AlreadyApplied);
        }
        self.applied = index;
        let changes = self.revisions.history.end();
        let answer = self.dispatch(index, data).unwrap_or(Answer::Plain(Outcome::Malformed));
        self.revisions.settle(&self.store, self.revisions.history.end() - changes);
        let now = self.revisions.current;
        self.news.send_if_modified(|known| std::mem::replace(known, now) != now);
        answer
    }

    fn dispatch(&mut self, index: Index, data: &Bytes) -> Result<Answer, CommandError> {
        Ok(if let Some((write, rules)) = command::etcd::decode(data).zip(command::etcd::rules(data)) {
            Answer::Etcd(self.apply_etcd(index, write?, rules))
        } else if let Some(command) = LeaseCommand::decode(data) {
            match command? {
                LeaseCommand::Renew(ids) => Answer::Renewed(self.renew(index, &ids)),
                LeaseCommand::Tick(tick) => Answer::Ticked(self.tick(index, &tick)),
            }
        } else if let Some(setting) = Setting::decode(data) {
            Arc::make_mut(&mut self.revisions.settings).change(setting?);
            Answer::Plain(Outcome::Done)
        } else if let Some(import) = Import::decode(data) {
            match (self.import(index, import?, Import::is_lock_safe(data)), self.imports.skipped) {
                (Ok(Some(revision)), skipped) if skipped.keys > 0 => {
                    Answer::ImportedPartly(revision, skipped)
                }
                (result, _) => Answer::Imported(result),
            }
        } else if let Some(decoded) = Claim::decode(data) {
            let (claim, action) = decoded?;
            Answer::Claimed(self.claim(index, &claim, action))
        } else {
            self.apply_command(index, data)
        })
    }

    fn apply_command(&mut self, index: Index, data: &Bytes) -> Answer {
        let Ok(Command { session, operation }) = Command::decode(data.clone()) else {
            return Answer::Plain(Outcome::Malformed);
        };
        if let Some(recorded) = session.as_ref().and_then(|it| self.sessions.previous_outcome(it, index)) {
            return Answer::Plain(recorded);
        }
        let sets = matches!(operation, Operation::Put { .. } | Operation::CompareAndSet { new: Some(_), .. });
        if sets && self.space().refuses_all_puts() {
            return Answer::Full;
        }
        let outcome = self.execute(index, operation);
        if let Some(session) = session {
            self.sessions.record(session, index, outcome.clone());
        }
        Answer::Plain(outcome)
    }

    fn execute(&mut self, index: Index, operation: Operation) -> Outcome {
        match operation {
            Operation::Put { key, value } => {
                self.put(index, &key, &value, 0);
                Outcome::Done
            }
            Operation::Delete { key } => Outcome::Deleted { existed: self.remove(index, &key) },
            Operation::CompareAndSet { key, expected, new } => {
                let current = self.get(&key).map(|versioned| &versioned.value);
                if current != expected.as_ref() {
                    return Outcome::NotSwapped { current: current.cloned() };
                }
                match new {
                    Some(value) => self.put(index, &key, &value, 0),
                    None => drop(self.remove(index, &key)),
                }
                Outcome::Swapped
            }
        }
    }

    /// Sets the value of a key, and attaches the key to the lease, unless it is 0.
    fn put(&mut self, index: Index, key: &[u8], value: &[u8], lease: i64) {
        let revisions = &mut self.revisions;
        let (key, before) = self.store.put(key, |before| {
            let revised =
                revisions.started().then(|| revisions.revise(index, before.map(Record::revised), lease));
            Record::new(Versioned { value: Bytes::copy_from_slice(value), modified: index }, revised)
        });
        revisions.record_put(key, before, lease);
    }

    /// Removes a key. Returns whether it existed.
    fn remove(&mut self, index: Index, key: &[u8]) -> bool {
        let Some((key, before)) = self.store.remove(key) else { return false };
        self.revisions.record_delete(index, key, before);
        true
    }

    /// Undoes the changes that the present command has made. `revision` is the revision before that command.
    fn undo(&mut self, revision: i64) {
        while let Some(Change { key, before, .. }) = self.revisions.history.pop_after(revision) {
            let lease = lease_of(before.as_deref());
            let undone = match before {
                Some(before) => self.store.put(&key, |_| *before).1,
                None => self.store.remove(&key).map(|(_, record)| record),
            };
            self.revisions.reattach(&key, lease_of(undone.as_ref()), lease);
        }
        self.revisions.current = revision;
    }
}

impl StateMachine for Machine {
    type Output = Outcome;
    const COMMAND_VERSION: u32 = command::KNOWN;

    fn check(&self, command: &Bytes) -> Result<(), String> {
        if command::etcd::is_known(command) {
            return Ok(());
        }
        let decoded = match command::etcd::decode(command) {
            Some(write) => write.map(drop),
            None if LeaseCommand::decode(command).is_some() => Ok(()),
            None => match (Setting::decode(command), Import::decode(command), Claim::decode(command)) {
                (Some(setting), ..) => setting.map(drop),
                (_, Some(import), _) => import.map(drop),
                (.., Some(claim)) => claim.map(drop),
                (None, None, None) => Command::decode(command.clone()).map(drop),
            },
        };
        match decoded {
            Err(error @ (CommandError::UnknownVersion(_) | CommandError::UnknownTag(_))) => {
                Err(error.to_string())
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn apply(&mut self, index: Index, command: &Bytes) -> Outcome {
        Machine::apply(self, index, command)
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let frozen = self.freeze();
        Box::new(move |to| frozen.write_to(to))
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        Some(self.freeze_digest())
    }

    fn restore(from: &mut dyn Read) -> io::Result<Machine> {
        Machine::restore(from).map_err(io::Error::other)
    }
}
