//! Disturbs chosen messages: loses them, holds them back for seconds, or keeps copies to repeat much later.

use std::fmt;

use fastrand::Rng;
use raft_core::Body;

use super::action::{MessageId, Sent};
use crate::network::Kind;
use crate::random::AnyIndex;

/// A set of nodes or of message types, as a bit for each position.
pub(super) type Bits = u16;

/// The set of all nodes, or of all message types.
pub(super) const ALL: Bits = Bits::MAX;

/// Returns the set of one node.
pub(super) fn only(at: usize) -> Bits {
    1 << at
}

/// Returns the set of one message type.
pub(super) fn of_kind(kind: Kind) -> Bits {
    only(kind as usize)
}

/// A lasting fault of a link, in one direction.
#[derive(Clone, Copy, Debug)]
pub(super) enum Defect {
    /// Loses all messages of these types.
    Loses(Bits),
    /// Loses snapshots and large appends.
    LosesLarge,
}

impl Defect {
    /// The size of a large append, in bytes of payload.
    pub(super) const LARGE: usize = 200;

    pub(super) fn loses(self, sent: &Sent) -> bool {
        match (self, &sent.message.body) {
            (Defect::Loses(kinds), _) => kinds & of_kind(sent.id.kind) != 0,
            (Defect::LosesLarge, Body::AppendEntries(append)) => {
                append.entries.iter().map(|entry| entry.payload.len()).sum::<u64>() >= Defect::LARGE as u64
            }
            (Defect::LosesLarge, _) => sent.id.kind == Kind::Snapshot,
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Defect::LosesLarge => f.write_str("loses large messages"),
            Defect::Loses(ALL) => f.write_str("loses everything"),
            Defect::Loses(kinds) => {
                let lost = Kind::ALL.iter().filter(|kind| kinds & of_kind(**kind) != 0);
                write!(f, "loses [{}]", lost.map(|kind| kind.text()).collect::<Vec<_>>().join(" "))
            }
        }
    }
}

/// Holds back messages of some types on some links.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    from: Bits,
    to: Bits,
    kinds: Bits,
    /// The number of these messages that still pass.
    passing: u32,
    /// The time until which it catches messages, and the time at which it releases them.
    until: u64,
    release: u64,
}

impl Hold {
    /// Returns a hold that starts at once and ends at the time `until`.
    pub(super) fn new(from: Bits, to: Bits, kinds: Bits, until: u64) -> Hold {
        Hold { from, to, kinds, passing: 0, until, release: until }
    }

    /// Keeps the messages that it has caught until this later time.
    pub(super) fn released_at(self, release: u64) -> Hold {
        Hold { release, ..self }
    }

    /// Lets this many messages pass first.
    pub(super) fn after(self, passing: u32) -> Hold {
        Hold { passing, ..self }
    }
}

/// The holds that are in effect.
#[derive(Debug, Default)]
pub(super) struct Holds(Vec<Hold>);

impl Holds {
    pub(super) fn add(&mut self, hold: Hold) {
        self.0.push(hold);
    }

    /// Returns the time until which a message that is about to arrive is held back, if it is.
    pub(super) fn release_of(&mut self, id: MessageId, now: u64) -> Option<u64> {
        self.0.retain(|hold| hold.until > now);
        let mut release = None;
        for hold in &mut self.0 {
            if hold.from & only(id.from) == 0
                || hold.to & only(id.to) == 0
                || hold.kinds & of_kind(id.kind) == 0
            {
                continue;
            }
            match hold.passing.checked_sub(1) {
                Some(rest) => hold.passing = rest,
                None => release = release.max(Some(hold.release)),
            }
        }
        release
    }
}

/// The copies of the messages of one type on one link.
#[derive(Debug)]
struct Copies {
    first: Sent,
    first_of_term: Sent,
    recent: Sent,
}

/// Copies of old messages: a few of each type on each link, however old they are.
#[derive(Debug)]
pub(super) struct Archive {
    nodes: usize,
    /// The position in `copies` for each link and type.
    places: Vec<Option<u16>>,
    copies: Vec<Copies>,
}

impl Archive {
    pub(super) fn new(nodes: usize) -> Archive {
        Archive { nodes, places: vec![None; nodes * nodes * Kind::ALL.len()], copies: Vec::new() }
    }

    /// Keeps the first message of its type and link, the first of each term, and some of the others.
    pub(super) fn note(&mut self, sent: &Sent, rng: &mut Rng) {
        let MessageId { from, to, kind, .. } = sent.id;
        let place = &mut self.places[(from * self.nodes + to) * Kind::ALL.len() + kind as usize];
        let Some(copies) = place.map(|place| &mut self.copies[usize::from(place)]) else {
            *place = u16::try_from(self.copies.len()).ok();
            self.copies.push(Copies {
                first: sent.clone(),
                first_of_term: sent.clone(),
                recent: sent.clone(),
            });
            return;
        };
        let one_in = match kind {
            Kind::Append | Kind::Heartbeat | Kind::HeartbeatReply | Kind::AppendReply => 16,
            _ => 2,
        };
        if sent.message.term > copies.first_of_term.message.term {
            copies.first_of_term = sent.clone();
        } else if rng.u32(0..one_in) == 0 {
            copies.recent = sent.clone();
        }
    }

    /// Draws up to `count` of the messages that are `wanted`. The same message may be drawn several times.
    pub(super) fn draw(&self, count: usize, wanted: impl Fn(MessageId) -> bool, rng: &mut Rng) -> Vec<Sent> {
        let fit: Vec<&Copies> = self.copies.iter().filter(|copies| wanted(copies.first.id)).collect();
        let any = |_| {
            let Copies { first, first_of_term, recent } = fit[rng.index(0..fit.len())];
            [first, first_of_term, first_of_term, recent, recent][rng.index(0..5)].clone()
        };
        (0..count.min(4 * fit.len())).map(any).collect()
    }
}
