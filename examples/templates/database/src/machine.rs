//! The state machine: a row with the count, and a row for each client with its last sequence number.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};

use crate::database::Result;

/// Rows of the state. A missing row has the value 0.
pub type Rows = BTreeMap<u64, u64>;

/// The row with the number of commands that took effect.
pub const COUNT: u64 = u64::MAX;

/// Returns a command that counts once, however often the client repeats it. Sequence numbers start at 1.
pub fn command(client: u32, sequence: u64) -> Bytes {
    [&client.to_be_bytes()[..], &sequence.to_be_bytes()].concat().into()
}

/// Adds a command's effect to `changed`, and returns the count. Fails only if `stored` can't read a row: an
/// invalid command has no effect, because an error would stop all nodes.
pub fn apply(mut command: &[u8], changed: &mut Rows, stored: impl Fn(u64) -> Result<u64>) -> Result<u64> {
    let read = |row| changed.get(&row).map_or_else(|| stored(row), |value| Ok(*value));
    let mut count = read(COUNT)?;
    if let (Ok(client), Ok(sequence)) = (command.try_get_u32(), command.try_get_u64())
        && sequence > read(client.into())?
    {
        count += 1;
        changed.extend([(COUNT, count), (client.into(), sequence)]);
    }
    Ok(count)
}
