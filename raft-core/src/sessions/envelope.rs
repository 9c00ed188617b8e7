//! The request id in front of a command. Numbers are big-endian.
//!
//! ```text
//! plain       MAGIC, 1, client (8 bytes), serial (8), the state machine's command
//! stamped     MAGIC, 2, client (8), serial (8), since (8), clients (4), the command
//! ```

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes};
use raft_proto::Index;

/// The number of clients that a table remembers by default.
pub const DEFAULT_CLIENTS: u32 = 65_536;
/// The first bytes of a command with a [`RequestId`]. They are neither text nor protobuf.
const MAGIC: &[u8; 7] = b"\xff\x00once\xc1";
/// The size of a stamped envelope, in bytes.
const MAX_LEN: usize = 36;

/// Identifies a write, so that it takes effect once. Create it before the first attempt, and **keep all its
/// fields for each retry**.
///
/// A client has one write in flight at a time. For concurrent writes, use several clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestId {
    /// A number that no other client uses, for example a random one.
    pub client: u64,
    /// The number of the write. Begin with 1, and raise it for each new write of this client.
    pub serial: u64,
    /// An index that the group had committed before the first attempt, such as that of the client's last
    /// write, or the commit index of any node. The write expires once the group has forgotten a client that
    /// wrote later, so take a recent one.
    pub since: Index,
}

impl RequestId {
    /// Returns the data to propose: this id, and then the command. The id takes 36 bytes.
    pub fn wrap(self, command: &[u8]) -> Bytes {
        self.wrap_with_clients(DEFAULT_CLIENTS, command)
    }

    /// Like [`wrap`](RequestId::wrap), but lets the table remember this number of clients, from 1 to 2²⁴. The
    /// number travels in the log, so that all nodes agree. A table keeps the largest one that it has seen.
    pub fn wrap_with_clients(self, clients: u32, command: &[u8]) -> Bytes {
        let RequestId { client, serial, since } = self;
        Envelope { id: WriteKey { client, serial }, stamp: Some(Stamp { since, clients }) }.wrap(command)
    }
}

/// The part of a [`RequestId`] by which a group looks a write up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteKey {
    /// See [`RequestId::client`].
    pub client: u64,
    /// See [`RequestId::serial`].
    pub serial: u64,
}

/// Lets a group refuse a write that it may have applied and forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// An index that was committed before the write was first sent.
    pub since: Index,
    /// The number of clients that the group must remember from this entry on, at least.
    pub clients: u32,
}

/// The id in front of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The client and the number of its write.
    pub id: WriteKey,
    /// `None` only in logs of the first releases.
    pub stamp: Option<Stamp>,
}

impl Envelope {
    /// Returns the data of an entry with this envelope and this command.
    pub fn wrap(self, command: &[u8]) -> Bytes {
        let mut bytes = Vec::with_capacity(MAX_LEN.saturating_add(command.len()));
        bytes.put_slice(MAGIC);
        bytes.put_u8(if self.stamp.is_some() { 2 } else { 1 });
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
    pub fn is_deduplicated(self) -> bool {
        // Without a stamp, serial 1 of a forgotten client would count as new.
        self.stamp.is_some() || self.id.serial > 1
    }

    /// Splits a command of the log, if it has an id.
    pub fn open(command: &Bytes) -> Option<(Envelope, Bytes)> {
        let (kind, mut rest) = command.strip_prefix(MAGIC)?.split_first()?;
        let id = WriteKey { client: rest.try_get_u64().ok()?, serial: rest.try_get_u64().ok()? };
        let stamp = match kind {
            1 => None,
            2 => Some(Stamp { since: rest.try_get_u64().ok()?.into(), clients: rest.try_get_u32().ok()? }),
            _ => return None,
        };
        Some((Envelope { id, stamp }, command.slice_ref(rest)))
    }
}
