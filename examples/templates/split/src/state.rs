//! The state machine of a group.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number of a group.
pub type GroupId = u64;

/// The group that has all keys at first. Clients that don't know where a key is ask it.
pub const FIRST: GroupId = 1;

/// The state of a group, which all of its replicas share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The first key of the range.
    pub start: String,
    /// The first key after the range, and the group that begins there.
    pub next: Option<(String, GroupId)>,
    /// The counters.
    pub counts: BTreeMap<String, u64>,
    /// The last sequence number of each client, with the answer. A repeated command gets the same answer.
    pub sessions: BTreeMap<u64, (u64, u64)>,
}

/// A command in a group's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Adds 1 to a counter. A client repeats the command, with its number, until it gets a count.
    Increment {
        /// The counter.
        key: String,
        /// The client.
        client: u64,
        /// The number of the command, which is higher than those of the client's earlier commands.
        sequence: u64,
    },
    /// Reads a counter.
    Read {
        /// The counter.
        key: String,
    },
    /// Lets a new group begin at a key. Repeating the command does no harm.
    Split {
        /// The first key of the new group.
        key: String,
        /// The number of the new group, which no other group may ever have had.
        group: GroupId,
    },
}

/// The answer to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The counter has this value.
    Count(u64),
    /// A group begins at the key.
    Split,
    /// Another group has the key, or knows which one does. Send the command there.
    Elsewhere(GroupId),
    /// The outcome is unknown, or this machine doesn't lead the group. Send the command to another machine.
    Again,
}

impl State {
    /// Applies a command. If it splits the group, also returns the new group and its first state.
    ///
    /// The range is checked here, and not when the command is proposed, because a split may be in the log
    /// before the command.
    pub fn apply(&mut self, command: Command) -> (Answer, Option<(GroupId, State)>) {
        let (Command::Increment { key, .. } | Command::Read { key } | Command::Split { key, .. }) = &command;
        if let Some(group) = self.elsewhere(key) {
            return (Answer::Elsewhere(group), None);
        }
        match command {
            Command::Increment { key, client, sequence } => {
                let (last, mut count) = self.sessions.get(&client).copied().unwrap_or_default();
                if sequence > last {
                    let counter = self.counts.entry(key).or_default();
                    *counter += 1;
                    count = *counter;
                    self.sessions.insert(client, (sequence, count));
                }
                (Answer::Count(count), None)
            }
            Command::Read { key } => {
                (Answer::Count(self.counts.get(&key).copied().unwrap_or_default()), None)
            }
            Command::Split { key, .. } if key == self.start => (Answer::Split, None),
            Command::Split { key, group } => {
                let right = State {
                    start: key.clone(),
                    counts: self.counts.split_off(&key),
                    next: self.next.replace((key, group)),
                    // A client may repeat a command in the new group that this one has applied.
                    sessions: self.sessions.clone(),
                };
                (Answer::Split, Some((group, right)))
            }
        }
    }

    /// Returns the group to ask for a key that is outside the range.
    fn elsewhere(&self, key: &str) -> Option<GroupId> {
        match &self.next {
            _ if *key < *self.start => Some(FIRST),
            Some((end, group)) if *key >= **end => Some(*group),
            _ => None,
        }
    }
}
