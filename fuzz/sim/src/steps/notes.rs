//! Reads the messages of roll calls and of catching up, which travel in the contexts of other messages.
//!
//! `raft-core/src/raft/note.rs` and `catch_up.rs` define the formats.

use raft_core::{Body, Index};

/// The meaning of such a message. `candidate` is the incarnation that holds the roll call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Note {
    /// A candidate asks for the confirmation of a vote.
    Call { candidate: u64, is_second: bool, founds: bool },
    /// A voter confirms its vote.
    Confirmation { candidate: u64, is_second: bool, is_founder: bool },
    /// A follower asks to catch up.
    Request { id: u64 },
    /// A leader tells it that the fence at this index is secured.
    Secured(Index),
}

impl Note {
    pub(super) fn of(body: &Body) -> Option<Note> {
        let is_catching_up = |id: u64, context: &[u8]| id != 0 && context.starts_with(&id.to_be_bytes());
        match body {
            Body::Heartbeat(heartbeat) => Note::of_roll_call(&heartbeat.context),
            Body::HeartbeatReply(reply) => Note::of_roll_call(&reply.context),
            Body::ReadIndex(read) if is_catching_up(read.id, &read.context) => {
                Some(Note::Request { id: read.id })
            }
            Body::ReadIndexReply(reply) if is_catching_up(reply.id, &reply.context) => {
                Some(Note::Secured(reply.index))
            }
            _ => None,
        }
    }

    fn of_roll_call(context: &[u8]) -> Option<Note> {
        let (kind, rest) = context.strip_prefix(&[0xff; 8])?.strip_prefix(b"RAFTNOT")?.split_first()?;
        let candidate = u64::from_be_bytes(*rest.first_chunk()?);
        let [is_second, two, three] = [1, 2, 4].map(|bit| kind & bit != 0);
        match kind >> 4 {
            1 => Some(Note::Call { candidate, is_second, founds: two }),
            2 => Some(Note::Confirmation { candidate, is_second, is_founder: three }),
            _ => None,
        }
    }
}
