//! The state machine.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, TryGetError};

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counter {
    /// The number of commands that took effect.
    pub count: u64,
    /// The last sequence number of each client.
    sessions: BTreeMap<u64, u64>,
}

impl Counter {
    /// Applies `+1`, or `+1 CLIENT SEQUENCE`, which counts only once however often the client repeats it.
    pub fn apply(&mut self, command: &[u8]) {
        if let Some((client, sequence)) = session(command) {
            if self.sessions.get(&client).is_some_and(|last| sequence <= *last) {
                return;
            }
            self.sessions.insert(client, sequence);
        }
        self.count += 1;
    }

    /// Returns the data of a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut data = self.count.to_be_bytes().to_vec();
        for (client, sequence) in &self.sessions {
            data.put_u64(*client);
            data.put_u64(*sequence);
        }
        data
    }

    /// Reads the data of a snapshot.
    pub fn decode(mut data: &[u8]) -> Result<Counter, TryGetError> {
        let mut counter = Counter { count: data.try_get_u64()?, sessions: BTreeMap::new() };
        while !data.is_empty() {
            counter.sessions.insert(data.try_get_u64()?, data.try_get_u64()?);
        }
        Ok(counter)
    }
}

/// Returns the client and the sequence number of a command that has them.
pub fn session(command: &[u8]) -> Option<(u64, u64)> {
    let (client, sequence) = str::from_utf8(command).ok()?.strip_prefix("+1 ")?.split_once(' ')?;
    Some((client.parse().ok()?, sequence.parse().ok()?))
}
