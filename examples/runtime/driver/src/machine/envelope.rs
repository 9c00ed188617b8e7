//! The request id in front of a command. Numbers are big-endian.
//!
//! ```text
//! plain       MAGIC, 1, client (8 bytes), serial (8), the state machine's command
//! stamped     MAGIC, 2, client (8), serial (8), since (8), clients (4), the command
//! ```

use bytes::{Buf, BufMut, Bytes};
use raft_proto::Index;
use serde::{Deserialize, Serialize};

/// The first bytes of a command with a [`RequestId`]. They are neither text nor protobuf.
const MAGIC: &[u8; 7] = b"\xff\x00once\xc1";
/// The size of a stamped envelope, in bytes.
const MAX_LEN: usize = 36;

/// Identifies a write, so that it takes effect once: see `Host::write_once` and `Request::write_once`.
///
/// Get it from `request_id` on any node before the first attempt, and **keep all its fields for each retry**.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// A number that no other client uses, for example a random one.
    pub client: u64,
    /// The number of the write. Begin with 1, and raise it for each new write of this client.
    pub serial: u64,
    /// An index that the group had committed before the first attempt, such as that of the client's last
    /// write. The write expires once the group has forgotten a client that wrote later, so take a recent one.
    pub since: Index,
}

/// The part of a [`RequestId`] by which a group looks a write up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteKey {
    pub(crate) client: u64,
    pub(crate) serial: u64,
}

/// Lets a group refuse a write that it may have applied and forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// An index that was committed before the write was first sent.
    pub(crate) since: Index,
    /// The number of clients that the group must remember from this entry on, at least.
    pub(crate) clients: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) id: WriteKey,
    pub(crate) stamp: Option<Stamp>,
}

impl Envelope {
    pub(crate) fn wrap(self, command: &[u8]) -> Bytes {
        let mut bytes = Vec::with_capacity(MAX_LEN + command.len());
        bytes.put_slice(MAGIC);
        bytes.put_u8(1 + u8::from(self.stamp.is_some()));
        bytes.put_u64(self.id.client);
        bytes.put_u64(self.id.serial);
        if let Some(Stamp { since, clients }) = self.stamp {
            bytes.put_u64(since.get());
            bytes.put_u32(clients);
        }
        bytes.put_slice(command);
        bytes.into()
    }

    /// Returns whether a group would recognise or refuse a second copy of the command.
    pub(crate) fn is_deduplicated(self) -> bool {
        // Without a stamp, serial 1 of a forgotten client would count as new.
        self.stamp.is_some() || self.id.serial > 1
    }

    /// Splits a command of the log, if it has an id.
    pub(crate) fn open(command: &Bytes) -> Option<(Envelope, Bytes)> {
        let (kind, mut rest) = command.strip_prefix(MAGIC)?.split_first()?;
        let id = WriteKey { client: rest.try_get_u64().ok()?, serial: rest.try_get_u64().ok()? };
        let stamp = match kind {
            1 => None,
            2 => Some(Stamp { since: rest.try_get_u64().ok()?.into(), clients: rest.try_get_u32().ok()? }),
            _ => return None,
        };
        Some((Envelope { id, stamp }, command.slice(command.len() - rest.len()..)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_survives_its_envelope_and_a_truncated_envelope_is_none() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..1_000 {
            let stamp = rng.bool().then(|| Stamp { since: rng.u64(..).into(), clients: rng.u32(..) });
            let envelope = Envelope { id: WriteKey { client: rng.u64(..), serial: rng.u64(..) }, stamp };
            let command: Bytes = (0..rng.u8(..20)).map(|_| rng.u8(..)).collect();
            let wrapped = envelope.wrap(&command);
            assert_eq!(Envelope::open(&wrapped.slice(..rng.usize(..wrapped.len() - command.len()))), None);
            assert_eq!(Envelope::open(&wrapped), Some((envelope, command)));
        }
    }

    #[test]
    fn the_plain_format_stays() {
        let wrapped = Envelope { id: WriteKey { client: 7, serial: 9 }, stamp: None }.wrap(b"x");
        assert_eq!(wrapped, &b"\xff\x00once\xc1\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x09x"[..]);
    }
}
