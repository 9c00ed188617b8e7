//! Hashes of entries and logs.

use raft_core::{ConfChangeV2, Entry, NodeId, Payload};

/// Returns the hash of a log that ends with this entry.
pub fn chain(before: u64, entry: &Entry) -> u64 {
    mix(mix(before, entry.term.get()), entry_hash(entry))
}

/// Hashes an entry.
pub fn entry_hash(entry: &Entry) -> u64 {
    let seed = mix(entry.index.get(), entry.kind() as u64);
    match &entry.payload {
        Payload::Normal(data) => {
            let (words, rest) = data.as_chunks();
            let hash = words.iter().fold(seed, |hash, word| mix(hash, u64::from_le_bytes(*word)));
            rest.iter().fold(mix(hash, data.len() as u64), |hash, byte| mix(hash, u64::from(*byte)))
        }
        Payload::ConfChange(change) => change_hash(seed, &change.to_v2()),
        Payload::ConfChangeV2(change) => change_hash(seed, change),
        Payload::TermStart => mix(seed, 1),
        Payload::RefusedChange => mix(seed, 2),
        Payload::LeaveJoint => mix(seed, 3),
    }
}

fn change_hash(seed: u64, change: &ConfChangeV2) -> u64 {
    let seed = mix(seed, change.transition as u64);
    change
        .changes
        .iter()
        .fold(seed, |hash, single| mix(mix(hash, single.kind as u64), single.node.map_or(0, NodeId::get)))
}

/// Adds a value to a hash: FNV-1a on whole words, then a shift to spread the bits.
pub fn mix(hash: u64, value: u64) -> u64 {
    let hash = (hash ^ value).wrapping_mul(0x0000_0100_0000_01b3);
    hash ^ (hash >> 29)
}

/// Adds bytes to a hash. Four lanes keep the processor busy.
pub(crate) fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let (words, tail) = bytes.as_chunks();
    let (blocks, words) = words.as_chunks();
    let add = |hash, word: &[u8; 8]| mix(hash, u64::from_le_bytes(*word));
    let mut lanes = [hash, !hash, 1, bytes.len() as u64];
    for [a, b, c, d] in blocks {
        lanes = [add(lanes[0], a), add(lanes[1], b), add(lanes[2], c), add(lanes[3], d)];
    }
    let mut last = [0; 8];
    last[..tail.len()].copy_from_slice(tail);
    add(words.iter().fold(mix_all(lanes), add), &last)
}

/// Hashes some numbers.
pub(crate) fn mix_all<const N: usize>(values: [u64; N]) -> u64 {
    values.into_iter().fold(0xcbf2_9ce4_8422_2325, mix)
}
