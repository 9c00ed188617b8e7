//! The naive twin of [`Sessions`](crate::machine::Sessions).

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_proto::Index;

use super::outcome::Check;
use crate::machine::Envelope;

/// The right result of a committed command. Outputs are in their `Debug` form.
#[derive(Debug, PartialEq)]
pub(super) enum Effect {
    Applied(String),
    /// It repeats its client's last `write_once`, which had this output.
    Repeated(String),
    /// Its client has sent a later `write_once` since.
    Outdated,
    /// It may repeat the write of a forgotten client.
    Forgotten,
    /// Another command has used its id.
    Reused,
}

pub(super) struct LastWrite {
    pub(super) envelope: Envelope,
    pub(super) command: Bytes,
    pub(super) index: Index,
    pub(super) output: String,
}

#[derive(Default)]
pub(super) struct Remembered {
    /// The oldest first.
    clients: Vec<LastWrite>,
    limit: Option<usize>,
    /// The index of the last write of each forgotten client.
    forgotten: Vec<Index>,
    /// All stamped writes that have taken effect.
    applied: BTreeSet<Bytes>,
}

impl Remembered {
    /// Returns the result of a write, unless it must be applied.
    pub(super) fn look_up(&self, Envelope { id, stamp }: Envelope, command: &Bytes) -> Option<Effect> {
        let last = self.clients.iter().find(|last| last.envelope.id.client == id.client);
        if let Some(last) = last.filter(|last| last.envelope.id >= id) {
            return Some(match last.envelope {
                Envelope { id: later, .. } if later > id => Effect::Outdated,
                Envelope { stamp: Some(_), .. } if last.command != command => Effect::Reused,
                _ => Effect::Repeated(last.output.clone()),
            });
        }
        let may_be_own =
            |index: &Index| (last.is_none() && id.serial > 1) || stamp.is_some_and(|it| *index > it.since);
        self.forgotten.iter().any(may_be_own).then_some(Effect::Forgotten)
    }

    /// Notes an applied write, and checks that these rules haven't allowed it before.
    pub(super) fn note(&mut self, write: LastWrite) -> Check {
        let Envelope { id, stamp } = write.envelope;
        if let Some(stamp) = stamp {
            self.limit = self.limit.max(Some(self.clients.len().max(stamp.clients as usize)));
            if !self.applied.insert(write.envelope.wrap(&write.command)) {
                return Err(format!("the `write_once` with {id:?} takes effect twice"));
            }
        }
        self.clients.retain(|last| last.envelope.id.client != id.client);
        if self.limit == Some(self.clients.len()) {
            self.forgotten.push(self.clients.remove(0).index);
        }
        self.clients.push(write);
        Ok(())
    }
}
