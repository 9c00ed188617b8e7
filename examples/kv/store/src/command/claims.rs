//! The commands by which a call of `Lock` or `Campaign` claims its key, and withdraws that claim.
//!
//! All calls with the same name and lease share one key. The store remembers which calls have written it, so
//! a failed call can clean up without knowing whether its write was applied, and without taking the lock from
//! another call. Each command may be repeated.
//!
//! ```text
//! command   version, tag, u64 node, u64 process, u64 number, u64 epoch, key, then one of these:
//!   'j' i64 lease, value
//!   'w'
//!   'a'
//! ```

use bytes::{BufMut, Bytes, BytesMut};

use super::import::{get_i64, get_u64};
use super::{CLAIM, CommandError, MAX_KEY, VERSION, get_bytes, get_u8, get_value, put_bytes};

/// The version of commands that brought these. Encode none while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 5;

/// The identity of a call: the id of its node, a random id of the server process, and a random number.
pub type CallId = [u64; 3];

/// The change that a [`Claim`] makes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Action {
    /// Writes the key with this lease and value, unless the call has done that already.
    Join(i64, Bytes),
    /// Records that the call has failed. Deletes the key if only failed calls have written it, or if this is
    /// its latest call and an older key is ahead of it.
    Withdraw,
    /// Withdraws a call whose server has gone, but only if an older key is ahead. Otherwise the client may
    /// have got the lock.
    Abandon,
}

/// A command about the key of one call.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Claim {
    /// The call.
    pub call: CallId,
    /// The key: the name of the queue, a slash, and the lease.
    pub key: Bytes,
    /// A fencing token. The store refuses to join with a lower epoch than any earlier command had. Raise it
    /// after an attempt with an unknown outcome, so that the attempt can't take effect later.
    pub epoch: u64,
}

impl Claim {
    /// Creates a claim with epoch 0.
    pub fn new(call: CallId, key: Bytes) -> Claim {
        Claim { call, key, epoch: 0 }
    }

    /// Encodes a command. The store refuses it if the key or the value is too long.
    pub fn encode(&self, action: &Action) -> Bytes {
        let mut out = BytesMut::from(&[VERSION, CLAIM][..]);
        self.call.into_iter().chain([self.epoch]).for_each(|number| out.put_u64_le(number));
        put_bytes(&mut out, &self.key);
        match action {
            Action::Join(lease, value) => {
                out.put_u8(b'j');
                out.put_i64_le(*lease);
                put_bytes(&mut out, value);
            }
            Action::Withdraw => out.put_u8(b'w'),
            Action::Abandon => out.put_u8(b'a'),
        }
        out.freeze()
    }

    /// Decodes a command, or returns `None` if it is of another kind.
    pub(crate) fn decode(command: &Bytes) -> Option<Result<(Claim, Action), CommandError>> {
        command.starts_with(&[VERSION, CLAIM]).then(|| {
            let from = &mut command.slice(2..);
            let (call, epoch) = ([get_u64(from)?, get_u64(from)?, get_u64(from)?], get_u64(from)?);
            let claim = Claim { call, epoch, key: get_bytes(from, MAX_KEY, CommandError::KeyTooLong)? };
            let action = match get_u8(from)? {
                b'j' => Action::Join(get_i64(from)?, get_value(from)?),
                b'w' => Action::Withdraw,
                b'a' => Action::Abandon,
                _ => return Err(CommandError::UnknownTag(CLAIM)),
            };
            if from.is_empty() { Ok((claim, action)) } else { Err(CommandError::TrailingBytes(from.len())) }
        })
    }
}
