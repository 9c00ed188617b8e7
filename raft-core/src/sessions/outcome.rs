//! The results of the table's methods.

use alloc::vec::Vec;
use core::fmt;

/// The outcome of a committed write. It is the same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command was applied now, with this output.
    Applied(Vec<u8>),
    /// An earlier attempt was applied, with this output. Reply as for `Applied`.
    Repeated(Vec<u8>),
    /// This attempt had no effect, but **an earlier one may have been applied**. Tell the client that the
    /// outcome is unknown.
    Expired(Expiry),
    /// This attempt had no effect, because another command was applied with its id. That is a bug of the
    /// client.
    Reused,
}

/// The reason why the table no longer knows the result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// A later write of this client was applied.
    LaterWrite,
    /// The write was applied, but newer outputs have displaced its own.
    OutputDropped,
    /// The table doesn't know the client, and may have forgotten it. The client continues with a new id.
    UnknownClient,
    /// The table has forgotten a client that wrote after [`since`](crate::sessions::RequestId::since).
    Forgotten,
    /// `since` isn't below the index of the write, so it wasn't committed before, or belongs to another
    /// cluster.
    SinceTooHigh,
}

impl Expiry {
    /// Returns a sentence for the client.
    pub fn as_str(self) -> &'static str {
        match self {
            Expiry::LaterWrite => "the client has sent a later write since",
            Expiry::OutputDropped => "the write was applied before, but its output is no longer stored",
            Expiry::UnknownClient => {
                "the client is unknown or was idle for too long: use a new id, and serial 1"
            }
            Expiry::SinceTooHigh => {
                "the id's `since` is beyond the log: take a committed index of this cluster"
            }
            Expiry::Forgotten => {
                "the write may have been applied, because the group has forgotten clients that wrote since it \
                 was first sent: let the table remember more clients"
            }
        }
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A stored record of the table can't be decoded. Treat the node's disk as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedRecord {
    /// The key of the record.
    pub key: u32,
}

impl fmt::Display for DamagedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the record with the key {} is damaged", self.key)
    }
}

impl core::error::Error for DamagedRecord {}
