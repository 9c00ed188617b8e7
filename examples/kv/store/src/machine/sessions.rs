//! The latest request of each client, to recognise retries (thesis §6.3).
//!
//! The sessions are limited in number and in size. The least recently used one, by log index, is removed
//! first, so that all nodes remove the same ones. A request is refused if its [`Stamp`] is older than a
//! removed session, which may have been its own.

use std::collections::BTreeMap;

use raft_proto::Index;

use crate::command::{ClientId, Session, Stamp};
use crate::outcome::Outcome;

/// The maximum number of remembered sessions.
pub const MAX_SESSIONS: usize = 10_000;
/// The maximum total size of the remembered outcomes, in bytes.
pub const MAX_SESSION_BYTES: usize = 64 << 20;

/// The latest request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Last {
    pub(super) serial: u64,
    pub(super) stamp: Option<Stamp>,
    pub(super) outcome: Outcome,
    /// The index of the session's last command, including retries.
    pub(super) used: Index,
}

/// All sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    by_client: BTreeMap<ClientId, Last>,
    by_use: BTreeMap<Index, ClientId>,
    bytes: usize,
    /// No removed session was used after this index. `None` until a request with a stamp is recorded, because
    /// the snapshots before that don't have it.
    pub(super) horizon: Option<Index>,
}

impl Sessions {
    pub(super) fn len(&self) -> usize {
        self.by_client.len()
    }

    /// Returns the sessions, ordered by client.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&ClientId, &Last)> {
        self.by_client.iter()
    }

    fn horizon(&self) -> Index {
        let oldest = || self.by_use.keys().next().copied().filter(|_| self.len() >= MAX_SESSIONS);
        self.horizon.or_else(oldest).unwrap_or_default()
    }

    /// Returns the outcome of a request that must not be applied, or `None` if the request is new.
    pub(super) fn outcome(&self, session: &Session) -> Option<Outcome> {
        let is_old = session.stamp.is_some_and(|stamp| stamp.since < self.horizon());
        let Some(last) = self.by_client.get(&session.client) else {
            return is_old.then_some(Outcome::Forgotten);
        };
        let stamps = session.stamp.zip(last.stamp);
        if session.serial > last.serial {
            // The session has every request of this client after the stamp that it has accepted.
            let is_covered = stamps.is_some_and(|(new, last)| new.since >= last.since);
            return (is_old && !is_covered).then_some(Outcome::Forgotten);
        }
        Some(match stamps {
            _ if session.serial < last.serial => Outcome::StaleSerial,
            Some((new, last)) if new != last => Outcome::ReusedSerial,
            _ => last.outcome.clone(),
        })
    }

    /// Returns the [`outcome`](Sessions::outcome), and counts a retry as a use of its session.
    pub(super) fn previous_outcome(&mut self, session: &Session, index: Index) -> Option<Outcome> {
        let outcome = self.outcome(session)?;
        if let Some(last) =
            self.by_client.get_mut(&session.client).filter(|last| session.serial <= last.serial)
        {
            if let Some(client) = self.by_use.remove(&last.used) {
                self.by_use.insert(index, client);
            }
            last.used = index;
        }
        Some(outcome)
    }

    /// Records a request and its outcome. Removes the oldest sessions if the limits are exceeded.
    pub(super) fn record(&mut self, session: Session, index: Index, outcome: Outcome) {
        let Session { client, serial, stamp } = session;
        self.horizon = stamp.map(|_| self.horizon()).or(self.horizon);
        self.insert(client.detached(), Last { serial, stamp, outcome, used: index });
        while self.by_client.len() > MAX_SESSIONS || self.bytes > MAX_SESSION_BYTES {
            let Some((used, oldest)) = self.by_use.pop_first() else { break };
            self.horizon = self.horizon.map(|horizon| horizon.max(used));
            if let Some(forgotten) = self.by_client.remove(&oldest) {
                self.bytes = self.bytes.saturating_sub(cost(&forgotten.outcome));
            }
        }
    }

    fn insert(&mut self, client: ClientId, last: Last) {
        self.bytes = self.bytes.saturating_add(cost(&last.outcome));
        let used = last.used;
        if let Some(before) = self.by_client.insert(client.clone(), last) {
            self.by_use.remove(&before.used);
            self.bytes = self.bytes.saturating_sub(cost(&before.outcome));
        }
        self.by_use.insert(used, client);
    }

    /// Adds a session from a snapshot. Sessions must be added in ascending order of clients. Returns false if
    /// the session can't have been recorded.
    #[must_use]
    pub(super) fn restore(&mut self, client: ClientId, last: Last) -> bool {
        let fits = self.by_client.len() < MAX_SESSIONS && self.bytes <= MAX_SESSION_BYTES;
        let ascends = self.by_client.last_key_value().is_none_or(|(before, _)| *before < client);
        let valid = fits && ascends && !self.by_use.contains_key(&last.used);
        if valid {
            self.insert(client, last);
        }
        valid
    }
}

/// Returns the size of an outcome that counts towards the limit.
fn cost(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::NotSwapped { current: Some(value) } => value.len(),
        _ => 0,
    }
}
