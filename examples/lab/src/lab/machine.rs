//! The state machine of a simulated node: a small key-value store.

use std::collections::BTreeMap;

use raft_proto::{ConfState, Entry, LogPosition, Snapshot};
use serde_json::Value;

/// The values, and the last entry that they contain.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) applied: LogPosition,
    pub(super) values: BTreeMap<String, String>,
}

impl Machine {
    /// Applies a committed entry. Its data is a [`pair`].
    pub(super) fn apply(&mut self, entry: &Entry) {
        self.applied = entry.position();
        let text = entry.data().map(|data| String::from_utf8_lossy(data).into_owned());
        self.values.extend(text.as_deref().and_then(parse_pair));
    }

    /// Answers a read.
    pub(super) fn read(&self, key: &str) -> String {
        self.values.get(key).map_or(format!("{} isn't set", quoted(key)), |value| pair(key, value))
    }

    pub(super) fn snapshot(&self, conf_state: ConfState) -> Snapshot {
        let lines: Vec<_> = self.values.iter().map(|(key, value)| pair(key, value)).collect();
        Snapshot::new(self.applied, conf_state, lines.join("\n"))
    }

    pub(super) fn restore(snapshot: &Snapshot) -> Machine {
        let text = String::from_utf8_lossy(&snapshot.data);
        Machine { applied: snapshot.position(), values: text.lines().filter_map(parse_pair).collect() }
    }
}

/// Returns a key or a value as it is if it is a single word, and otherwise as a string of JSON.
pub(super) fn quoted(text: &str) -> String {
    let is_word = !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || it == '-' || it == '_');
    if is_word { text.to_owned() } else { Value::from(text).to_string() }
}

/// Returns `key=value`, on one line.
pub(super) fn pair(key: &str, value: &str) -> String {
    format!("{}={}", quoted(key), quoted(value))
}

fn parse_pair(pair: &str) -> Option<(String, String)> {
    let parse = |text: &str| {
        if text.starts_with('"') { serde_json::from_str(text).ok() } else { Some(text.to_owned()) }
    };
    // A quoted key may contain `=` too, but the text before that one is no complete string.
    pair.match_indices('=').find_map(|(at, _)| parse(&pair[..at]).zip(parse(&pair[at + 1..])))
}
