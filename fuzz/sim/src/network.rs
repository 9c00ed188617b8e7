//! The simulated network: it loses, duplicates, delays and reorders messages, and links can fail in one
//! direction.

use fastrand::Rng;
use raft_core::{Body, Message, NodeId, Term, VoteReply};

macro_rules! kinds {
    ($($name:ident($pattern:pat) = $text:literal,)*) => {
        /// The type of a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = $text] $name,)*
        }

        impl Kind {
            /// All types.
            pub const ALL: &[Kind] = &[$(Kind::$name),*];

            /// Returns the type of a message.
            pub fn of(body: &Body) -> Kind {
                match body {
                    $($pattern => Kind::$name,)*
                }
            }

            /// Returns the name in schedules.
            pub fn text(self) -> &'static str {
                match self {
                    $(Kind::$name => $text,)*
                }
            }
        }
    };
}

kinds! {
    Append(Body::AppendEntries(_)) = "append",
    AppendReply(Body::AppendEntriesReply(_)) = "append-reply",
    Heartbeat(Body::Heartbeat(_)) = "heartbeat",
    HeartbeatReply(Body::HeartbeatReply(_)) = "heartbeat-reply",
    Vote(Body::RequestVote(_)) = "vote",
    VoteReply(Body::RequestVoteReply(_)) = "vote-reply",
    PreVote(Body::PreVote(_)) = "pre-vote",
    PreVoteReply(Body::PreVoteReply(_)) = "pre-vote-reply",
    Snapshot(Body::InstallSnapshot(_)) = "snapshot",
    Propose(Body::Propose(_)) = "propose",
    ReadIndex(Body::ReadIndex(_)) = "read",
    ReadIndexReply(Body::ReadIndexReply(_)) = "read-reply",
    TransferLeader(Body::TransferLeader(_)) = "transfer",
    TimeoutNow(Body::TimeoutNow) = "timeout-now",
    Ticket(Body::Ticket(_)) = "ticket",
    Receipt(Body::Receipt(_)) = "receipt",
}

impl Kind {
    /// Returns whether such a message answers another one.
    pub fn is_reply(self) -> bool {
        use Kind::{AppendReply, HeartbeatReply, PreVoteReply, ReadIndexReply, Receipt, VoteReply};
        matches!(self, AppendReply | HeartbeatReply | VoteReply | PreVoteReply | ReadIndexReply | Receipt)
    }
}

/// The properties of a message that the checks need after the core has taken it.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The type.
    pub kind: Kind,
    /// The sender.
    pub from: NodeId,
    /// The term.
    pub term: Term,
    /// Whether it grants a vote or a pre-vote.
    pub granted: bool,
}

impl Summary {
    /// Summarizes a message.
    pub fn of(message: &Message) -> Summary {
        let granted = matches!(
            message.body,
            Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional)
                | Body::PreVoteReply(VoteReply::Granted | VoteReply::Provisional)
        );
        Summary { kind: Kind::of(&message.body), from: message.from, term: message.term, granted }
    }
}

/// The behaviour of the network. Times are in microseconds, probabilities in thousandths.
#[derive(Clone, Copy, Debug)]
pub struct NetworkConditions {
    /// The probability that a message is lost.
    pub loss: u32,
    /// The probability that a message arrives twice.
    pub repetition: u32,
    /// The shortest delay.
    pub min_delay: u64,
    /// The longest delay of most messages.
    pub max_delay: u64,
    /// The probability that a message is delayed up to a hundred times longer.
    pub straggler: u32,
}

impl NetworkConditions {
    /// Returns a network without faults.
    pub fn reliable() -> NetworkConditions {
        NetworkConditions { loss: 0, repetition: 0, min_delay: 5_000, max_delay: 10_000, straggler: 0 }
    }

    /// Draws random conditions.
    pub fn any(rng: &mut Rng) -> NetworkConditions {
        let min_delay = rng.u64(1_000..20_000);
        NetworkConditions {
            loss: if rng.bool() { rng.u32(0..200) } else { 0 },
            repetition: if rng.bool() { rng.u32(0..100) } else { 0 },
            min_delay,
            max_delay: min_delay + rng.u64(1_000..200_000),
            straggler: if rng.bool() { rng.u32(0..50) } else { 0 },
        }
    }

    /// Draws the delay of a message. Also returns whether the delay is unusually long.
    pub fn delay(&self, rng: &mut Rng) -> (u64, bool) {
        let straggles = self.straggler > 0 && rng.u32(0..1000) < self.straggler;
        let scale = if straggles { rng.u64(1..100) } else { 1 };
        (rng.u64(self.min_delay..=self.max_delay) * scale, scale > 20)
    }
}

/// The links that are cut, each in one direction.
#[derive(Clone, Debug, Default)]
pub struct Links(Vec<(usize, usize)>);

impl Links {
    /// Returns whether messages from one node to another are lost.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.0.contains(&(from, to))
    }

    /// Cuts the link from one node to another.
    pub fn cut(&mut self, from: usize, to: usize) {
        if !self.is_cut(from, to) {
            self.0.push((from, to));
        }
    }

    /// Restores all links.
    pub fn mend(&mut self) {
        self.0.clear();
    }
}
