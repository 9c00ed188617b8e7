//! The state machine.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::{Buf, BufMut, TryGetError};
use raft_core::{ConfChangeV2, NodeId};

/// In a snapshot, this precedes each address. The count, which follows them, never reaches it.
const ADDRESS: [u8; 8] = [u8::MAX; 8];

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counter {
    /// The number of commands that took effect.
    pub count: u64,
    /// The last sequence number of each client.
    sessions: BTreeMap<u64, u64>,
    /// The addresses with which nodes were added.
    pub addresses: BTreeMap<NodeId, SocketAddr>,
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

    /// Applies a membership change. Its context may [introduce](introduction) a node.
    pub fn apply_change(&mut self, change: &ConfChangeV2) {
        self.addresses.extend(introduction(&change.context));
    }

    /// Returns the data of a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut data = Vec::new();
        for (id, address) in &self.addresses {
            let text = format!("{id} {address}");
            data.extend([&ADDRESS[..], &[text.len() as u8], text.as_bytes()].concat());
        }
        data.put_u64(self.count);
        for (client, sequence) in &self.sessions {
            data.put_u64(*client);
            data.put_u64(*sequence);
        }
        data
    }

    /// Reads the data of a snapshot.
    pub fn decode(mut data: &[u8]) -> Result<Counter, TryGetError> {
        let mut counter = Counter::default();
        while let Some(rest) = data.strip_prefix(&ADDRESS) {
            data = rest;
            let mut text = vec![0; data.try_get_u8()?.into()];
            data.try_copy_to_slice(&mut text)?;
            counter.addresses.extend(introduction(&text));
        }
        counter.count = data.try_get_u64()?;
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

/// Reads `ID ADDRESS`.
pub fn introduction(text: &[u8]) -> Option<(NodeId, SocketAddr)> {
    let (id, address) = str::from_utf8(text).ok()?.split_once(' ')?;
    Some((id.parse().ok()?, address.parse().ok()?))
}
