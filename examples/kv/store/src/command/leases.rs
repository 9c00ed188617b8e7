//! The commands that renew leases and advance their clock.
//!
//! ```text
//! renew   version, tag, then an i64 for each lease
//! tick    version, tag, u64 number, u64 elapsed microseconds, u64 seen
//! ```

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::Index;

use super::{CommandError, RENEW, TICK, VERSION};

/// The interval of ticks. A lease ends at most two intervals after its time, plus the time for a commit.
pub const INTERVAL: Duration = Duration::from_millis(500);

/// The version of commands that brought these. Encode none while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 4;

/// Advances the replicated clock by which leases end. [`Ticker`](crate::ticker::Ticker) makes ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tick {
    /// The number of ticks before this one. A tick with any other number has no effect, so no time counts
    /// twice, even if two nodes take themselves for the leader.
    pub number: u64,
    /// At most the time between the moments at which the previous tick and this one were made.
    pub elapsed: Duration,
    /// An index that was applied before this tick was made. The time of a lease that was granted or renewed
    /// up to there begins with this tick.
    pub seen: Index,
}

/// A command about leases.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseCommand {
    /// Gives these leases their full time again.
    Renew(Vec<i64>),
    /// Advances the clock, and ends the leases whose time is over.
    Tick(Tick),
}

impl LeaseCommand {
    /// Encodes the command.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            LeaseCommand::Renew(ids) => {
                out.reserve(2 + 8 * ids.len());
                out.put_slice(&[VERSION, RENEW]);
                ids.iter().for_each(|id| out.put_i64_le(*id));
            }
            LeaseCommand::Tick(Tick { number, elapsed, seen }) => {
                out.put_slice(&[VERSION, TICK]);
                let elapsed = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
                [*number, elapsed, seen.get()].into_iter().for_each(|field| out.put_u64_le(field));
            }
        }
        out.freeze()
    }

    /// Decodes a command, or returns `None` if it is of another kind.
    ///
    /// # Errors
    /// Returns an error if the command has the wrong length.
    pub fn decode(command: &[u8]) -> Option<Result<LeaseCommand, CommandError>> {
        Some(match command {
            [VERSION, RENEW, ids @ ..] if ids.len().is_multiple_of(8) => {
                Ok(LeaseCommand::Renew(ids.chunks_exact(8).map(|mut id| id.get_i64_le()).collect()))
            }
            [VERSION, TICK, fields @ ..] if fields.len() == 24 => {
                let mut fields = fields;
                let [number, elapsed, seen] = [(); 3].map(|()| fields.get_u64_le());
                let (elapsed, seen) = (Duration::from_micros(elapsed), Index::new(seen));
                Ok(LeaseCommand::Tick(Tick { number, elapsed, seen }))
            }
            [VERSION, RENEW | TICK, ..] => Err(CommandError::Truncated),
            _ => return None,
        })
    }
}
