//! The notes that nodes exchange around an election, besides requests and votes.
//!
//! A note travels as the context of a heartbeat or of its reply, because every Raft library repeats such a
//! context. It is six big-endian words:
//!
//! | word | contents |
//! |---|---|
//! | 0 | all bits set, which is no round of heartbeats and asks for no lease; or zero, for etcd |
//! | 1 | the text `RAFTNOT`, then the kind in the upper half of a byte and its flags in the lower half |
//! | 2, 3 | the incarnations of the candidate and of the voter, or zero; with a commit, the term and zero |
//! | 4, 5 | the term and the index of a log position, or zero |
//!
//! In a survey, words 2 to 5 are the first four fields of [`Route`]. Each further word of a heartbeat
//! is the voter of another route through the same hub.

use bytes::Bytes;
use raft_proto::{Index, LogPosition, NodeId, Term};

const LEN: usize = 48;
const MARK: u64 = u64::from_be_bytes(*b"RAFTNOT\0");
const CALL: u64 = 0x10;
const CONFIRMATION: u64 = 0x20;
const COMMIT: u64 = 0x30;
// Nodes of 0.1.1 use 0x40.
const SURVEY: u64 = 0x50;

/// The contents of a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// A candidate asks a voter to confirm its vote.
    Call(Call),
    /// The voter does so.
    Confirmation(Confirmation),
    /// The last entry that a candidate knows to be committed, and the candidate's term.
    Commit(LogPosition, Term),
    /// A node finds out whether two others work and reach each other.
    Survey(Route),
}

/// The note of a survey, which travels from its origin through a hub to a voter, and back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) origin: NodeId,
    pub(crate) voter: NodeId,
    /// The origin's tick at which the survey began.
    pub(crate) began: u64,
    /// The highest commit index on the way. No node adopts it.
    pub(crate) commit: Index,
    /// Whether the note has reached the voter.
    pub(crate) returns: bool,
}

impl Route {
    /// Encodes this route and those to `more` voters for a heartbeat.
    pub(crate) fn encode_with(self, more: impl Iterator<Item = NodeId>) -> Bytes {
        Note::Survey(self).encode().into_iter().chain(more.flat_map(|id| id.get().to_be_bytes())).collect()
    }

    /// Returns this route, and the others in the context that it came from.
    pub(crate) fn all_in(self, context: &[u8]) -> impl Iterator<Item = Route> {
        let (more, _) = context.get(LEN..).unwrap_or_default().as_chunks();
        let more = more.iter().filter_map(|word| NodeId::new(u64::from_be_bytes(*word)));
        core::iter::once(self.voter).chain(more).map(move |voter| Route { voter, ..self })
    }
}

/// A request in a [roll call](super::roll_call).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The candidate's incarnation.
    pub(crate) candidate: u64,
    /// The candidate's last entry.
    pub(crate) last: LogPosition,
    /// In the second round, the incarnation of the voter that replied in the first.
    pub(crate) voter: Option<u64>,
    /// Whether all voters replied in the first round, and the cluster is new.
    pub(crate) founds: bool,
}

/// The reply to a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Confirmation {
    /// The candidate's incarnation.
    pub(crate) candidate: u64,
    /// The voter's incarnation. Zero from a node that knows no roll calls.
    pub(crate) voter: u64,
    /// Whether this is a reply in the second round.
    pub(crate) is_second: bool,
    /// Whether the vote is that of a voter with full standing.
    pub(crate) is_full: bool,
    /// Whether the voter knows the members, but no committed entry.
    pub(crate) is_founder: bool,
}

impl Note {
    /// Returns whether this context may be a note. Nearly no context is.
    #[inline(always)]
    pub(crate) fn may_be(context: &[u8]) -> bool {
        context.len() >= LEN
    }

    /// Reads the context of a heartbeat.
    pub(crate) fn in_heartbeat(context: &[u8]) -> Option<Note> {
        Note::decode(context).filter(|note| matches!(note, Note::Call(_) | Note::Survey(_)))
    }

    /// Reads the context of a heartbeat reply. A node that knows no roll calls repeats the call, and appends
    /// a byte if it lacks full standing. That counts as a confirmation.
    pub(crate) fn in_reply(context: &[u8]) -> Option<Note> {
        Some(match Note::decode(context)? {
            Note::Call(call) => Note::Confirmation(Confirmation {
                candidate: call.candidate,
                voter: 0,
                is_second: call.voter.is_some(),
                is_full: context.len() == LEN,
                is_founder: true,
            }),
            note @ (Note::Confirmation(_) | Note::Commit(..) | Note::Survey(_)) => note,
        })
    }

    fn decode(context: &[u8]) -> Option<Note> {
        let (words, _) = context.as_chunks::<8>();
        let [first, kind, candidate, voter, term, index] = words.first_chunk()?.map(u64::from_be_bytes);
        if !matches!(first, 0 | u64::MAX) || kind & !0xff != MARK {
            return None;
        }
        let position = LogPosition::new(Term::new(term), Index::new(index));
        let [one, two, three] = [1, 2, 4].map(|bit| kind & bit != 0);
        match kind & 0xf0 {
            CALL => {
                Some(Note::Call(Call { candidate, last: position, voter: one.then_some(voter), founds: two }))
            }
            CONFIRMATION => Some(Note::Confirmation(Confirmation {
                candidate,
                voter,
                is_second: one,
                is_full: two,
                is_founder: three,
            })),
            COMMIT => Some(Note::Commit(position, Term::new(candidate))),
            SURVEY => Some(Note::Survey(Route {
                origin: NodeId::new(candidate)?,
                voter: NodeId::new(voter)?,
                began: term,
                commit: position.index,
                returns: one,
            })),
            _ => None,
        }
    }

    pub(crate) fn encode(self) -> Bytes {
        self.encode_after(u64::MAX)
    }

    /// Encodes a note for a heartbeat reply that a leader of another library may get. etcd's raft 3.7 takes
    /// the first word for the number of reads that the sender confirms, so it must be zero. Nodes of commit
    /// 59cd4ac8 ignore this form.
    pub(crate) fn encode_for_any(self) -> Bytes {
        self.encode_after(0)
    }

    fn encode_after(self, first: u64) -> Bytes {
        let (kind, [one, two, three], candidate, voter, position) = match self {
            Note::Call(Call { candidate, last, voter, founds }) => {
                (CALL, [voter.is_some(), founds, false], candidate, voter.unwrap_or(0), last)
            }
            Note::Confirmation(Confirmation { candidate, voter, is_second, is_full, is_founder }) => {
                (CONFIRMATION, [is_second, is_full, is_founder], candidate, voter, LogPosition::ZERO)
            }
            Note::Commit(position, term) => (COMMIT, [false; 3], term.get(), 0, position),
            Note::Survey(Route { origin, voter, began, commit, returns }) => {
                let words = LogPosition::new(Term::new(began), commit);
                (SURVEY, [returns, false, false], origin.get(), voter.get(), words)
            }
        };
        let kind = MARK | kind | u64::from(one) | u64::from(two) << 1 | u64::from(three) << 2;
        let words = [first, kind, candidate, voter, position.term.get(), position.index.get()];
        Bytes::copy_from_slice(words.map(u64::to_be_bytes).as_flattened())
    }
}
