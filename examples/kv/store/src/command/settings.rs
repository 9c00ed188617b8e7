//! The commands that change the [settings](crate::machine::Settings) that all nodes share.
//!
//! ```text
//! limit   version, tag, 'l', u64 bytes
//! alarm   version, tag, 'a' (raise) or 'd' (disarm), u64 member
//! URL     version, tag, 'u', u64 member, then the URL
//! ```

use bytes::{BufMut, Bytes, BytesMut};

use super::{CommandError, SETTING, VERSION};

/// The version of commands that brought these. Encode none while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 4;
/// The maximum length of a URL, in bytes.
pub const MAX_URL: usize = 2048;

/// A change of the settings. Applying it twice has the effect of applying it once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Setting {
    /// Sets the size of the keys and values at which puts of both protocols fail, in bytes.
    Limit(u64),
    /// Raises the alarm `NOSPACE` in the name of this member.
    Raise(u64),
    /// Ends the alarm that was raised in the name of this member.
    Disarm(u64),
    /// Sets the URL at which a member serves etcd's clients, of at most [`MAX_URL`] bytes. An empty one
    /// removes the member's entry.
    ClientUrl(u64, String),
}

impl Setting {
    /// Encodes the command.
    pub fn encode(&self) -> Bytes {
        let (kind, number, text) = match self {
            Setting::Limit(bytes) => (b'l', bytes, ""),
            Setting::Raise(member) => (b'a', member, ""),
            Setting::Disarm(member) => (b'd', member, ""),
            Setting::ClientUrl(member, url) => (b'u', member, url.as_str()),
        };
        let mut out = BytesMut::new();
        out.put_slice(&[VERSION, SETTING, kind]);
        out.put_u64_le(*number);
        out.put_slice(text.as_bytes());
        out.freeze()
    }

    /// Decodes a command, or returns `None` if it is of another kind.
    ///
    /// # Errors
    /// Returns an error if the command is damaged, or changes a setting that only later versions know.
    pub fn decode(command: &[u8]) -> Option<Result<Setting, CommandError>> {
        let fields = command.strip_prefix(&[VERSION, SETTING])?;
        let Some((&[kind, ref number @ ..], rest)) = fields.split_first_chunk::<9>() else {
            return Some(Err(CommandError::Truncated));
        };
        let number = u64::from_le_bytes(*number);
        Some(match (kind, rest) {
            (b'l', []) => Ok(Setting::Limit(number)),
            (b'a', []) => Ok(Setting::Raise(number)),
            (b'd', []) => Ok(Setting::Disarm(number)),
            (b'u', url) if url.len() <= MAX_URL => match str::from_utf8(url) {
                Ok(url) => Ok(Setting::ClientUrl(number, url.to_owned())),
                Err(_) => Err(CommandError::Truncated),
            },
            (b'l' | b'a' | b'd' | b'u', rest) => Err(CommandError::TrailingBytes(rest.len())),
            _ => Err(CommandError::UnknownTag(SETTING)),
        })
    }
}
