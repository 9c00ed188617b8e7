//! The encoding of outputs.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes the outputs of a state machine, so that `Host::write_once` can repeat them after a restart or on
/// another node.
///
/// The bytes are stored in snapshots, so later versions of your program must be able to decode them.
pub struct Codec<T> {
    pub(super) encode: fn(&T) -> Vec<u8>,
    pub(super) decode: fn(&[u8]) -> Option<T>,
}

impl<T> Codec<T> {
    /// Creates a codec. If `decode` returns `None`, a repeated write fails with
    /// [`WriteError::Expired`](crate::WriteError::Expired).
    pub const fn new(encode: fn(&T) -> Vec<u8>, decode: fn(&[u8]) -> Option<T>) -> Codec<T> {
        Codec { encode, decode }
    }
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    /// Encodes outputs as JSON. An output that has no JSON form, such as a map with tuples as keys, can't be
    /// repeated.
    pub const JSON: Codec<T> = Codec::new(
        |output| serde_json::to_vec(output).unwrap_or_default(),
        |bytes| serde_json::from_slice(bytes).ok(),
    );
}

impl<T> fmt::Debug for Codec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec").finish_non_exhaustive()
    }
}
