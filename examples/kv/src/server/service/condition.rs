//! Whether this node is a member and has a leader, for requests that end otherwise.

use std::time::Duration;

use raft_host::{Event, Host};
use raft_kv::machine::Replica;
use raft_proto::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// For how long a node has known no leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Leaderless {
    /// It knows one.
    No,
    /// An election may end in a moment.
    #[default]
    Briefly,
    /// The fate of the writes in flight may stay unknown for long.
    TooLongForWrites,
    /// Streams that require a leader should move to another node.
    TooLongForStreams,
}

/// The stages after [`Leaderless::Briefly`], each with the time since the last leader.
const STAGES: [(Leaderless, Duration); 2] = [
    (Leaderless::TooLongForWrites, Duration::from_millis(700)),
    (Leaderless::TooLongForStreams, Duration::from_secs(2)),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) leaderless: Leaderless,
    /// Whether this node knows the members, and isn't one of them.
    pub(super) is_removed: bool,
}

/// Publishes the condition of a node until it ends.
pub(super) async fn follow(node: &Host<Replica>, id: NodeId, published: &watch::Sender<Condition>) {
    let (mut events, mut now, mut lost) =
        (node.events().without_progress(), Condition::default(), Instant::now());
    loop {
        let next =
            STAGES.into_iter().find(|(stage, _)| now.leaderless != Leaderless::No && *stage > now.leaderless);
        let (stage, after) = next.unwrap_or_default();
        tokio::select! {
            event = events.next() => match event {
                Some(Event::View(view)) if view.leader.is_some() => now.leaderless = Leaderless::No,
                Some(Event::View(_)) if now.leaderless == Leaderless::No => {
                    (now.leaderless, lost) = (Leaderless::Briefly, Instant::now());
                }
                Some(Event::Members(members)) => {
                    let lists = [&members.voters, &members.learners, &members.voters_outgoing];
                    now.is_removed = !members.voters.is_empty() && !lists.iter().any(|list| list.contains(&id));
                }
                Some(_) => {}
                None => return,
            },
            () = sleep_until(lost + after), if next.is_some() => now.leaderless = stage,
        }
        published.send_if_modified(|before| std::mem::replace(before, now) != now);
    }
}
