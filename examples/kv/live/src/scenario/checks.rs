//! The claims of the scenarios, checked against the logs alone.

use std::collections::BTreeMap;

use super::logs::{Event, Logs, Mark};
use super::report::{Failure, claim, phrase};

/// Returns the leader of the highest term and that term, once the other nodes follow it and have its whole
/// log. Returns `None` if a node's role changed since then.
pub(super) fn settled(logs: &Logs, since: &Mark, among: &[u64]) -> Option<(u64, u64)> {
    let role = |id: u64| logs.of(id, since).iter().rev().find(|event| event.msg == "role");
    let led = |id: u64| role(id).filter(|event| event.is("role", [("role", "leader")]))?.number("term");
    let (leader, term) =
        among.iter().filter_map(|id| Some((*id, led(*id)?))).max_by_key(|(_, term)| *term)?;
    let own = logs.of(leader, since);
    let start = own.iter().rposition(|event| event.msg == "role")?;
    let own = own.get(start..)?;
    // The leader's role event gives the position of its last entry, which is the first of its term.
    let first = own.first()?.text("last").split_once('/')?.1.parse::<u64>().ok()?;
    let followed = among.iter().filter(|id| **id != leader).all(|id| {
        let said = logs.of(*id, since);
        let follows = said.iter().rev().find(|event| event.msg == "leader found" || event.msg == "role");
        let follows = follows.is_some_and(|event| event.has("leader", leader) && event.has("term", term));
        let acked = own.iter().any(|event| {
            event.msg == "peer acknowledged" && event.has("peer", *id) && event.number("match") >= Some(first)
        });
        let applied = said.iter().any(|event| event.msg == "entry applied" && event.has("index", first));
        follows && acked && applied
    });
    followed.then_some((leader, term))
}

/// Checks that no campaign of a node was won, and returns the terms. Each campaign of a `candidate` must
/// raise the term by one. Those of a `pre-candidate` must not change it.
///
/// # Errors
/// Returns a [`Failure`] if a rule is broken.
pub(super) fn lost_campaigns(events: &[Event], role: &str) -> Result<Vec<u64>, Failure> {
    let mut terms: Vec<u64> = Vec::new();
    for event in events.iter().filter(|event| event.msg == "role") {
        let (became, term) = (event.text("role"), event.number("term").unwrap_or(0));
        claim(became != "leader", "no campaign to be won", phrase(event))?;
        if became != role {
            claim(became == "follower", format!("the node to become {role} at each attempt"), phrase(event))?;
            continue;
        }
        let last = terms.last().copied();
        if role == "candidate" {
            let grows = last.is_none_or(|last| term == last + 1);
            claim(grows, "the term to grow by one with each attempt", format!("term {term} after {last:?}"))?;
        } else {
            let stays = last.is_none_or(|last| term == last);
            claim(stays, "the same term at each attempt", format!("term {term} after {last:?}"))?;
        }
        terms.push(term);
    }
    for event in events.iter().filter(|event| event.msg == "vote received") {
        claim(event.number("have") < event.number("needed"), "fewer votes than needed", phrase(event))?;
    }
    Ok(terms)
}

/// Checks that each election timeout was between one and two times the configured ticks, and returns them.
///
/// # Errors
/// Returns a [`Failure`] if one wasn't.
pub(super) fn timeouts(events: &[Event], election_ticks: u64) -> Result<Vec<u64>, Failure> {
    let timeouts = events.iter().filter(|event| event.msg == "election timeout");
    timeouts
        .map(|event| {
            let ticks = event.number("ticks").unwrap_or(0);
            claim(
                (election_ticks..2 * election_ticks).contains(&ticks),
                format!("a timeout of {election_ticks} to {} ticks", 2 * election_ticks - 1),
                phrase(event),
            )?;
            Ok(ticks)
        })
        .collect()
}

/// Returns the leader of each term, and checks that no term has two (§5.2).
///
/// # Errors
/// Returns a [`Failure`] if one has.
pub(super) fn leaders(logs: &Logs) -> Result<BTreeMap<u64, u64>, Failure> {
    let mut leaders = BTreeMap::new();
    for event in logs.all(&Mark::default()) {
        if !event.is("role", [("role", "leader")]) {
            continue;
        }
        let term = event.number("term").unwrap_or(0);
        let before = leaders.insert(term, event.node);
        claim(
            before.is_none_or(|before| before == event.node),
            format!("one leader in term {term}"),
            format!("two: node {} and node {}", before.unwrap_or(0), event.node),
        )?;
    }
    Ok(leaders)
}

/// Returns the nodes that voted for the winner of a term. Checks each vote against the voter's own log.
///
/// # Errors
/// Returns a [`Failure`] if they aren't a majority, or if a voter's log doesn't confirm its vote.
pub(super) fn won(logs: &Logs, leader: u64, term: u64) -> Result<Vec<u64>, Failure> {
    let since = Mark::default();
    let own = logs.of(leader, &since);
    let won = own.iter().position(|event| event.is("role", [("role", "leader")]) && event.has("term", term));
    let before = own.get(..won.unwrap_or(0)).unwrap_or_default();
    let votes: Vec<&Event> = before
        .iter()
        .filter(|event| event.is("vote received", [("pre_vote", "false"), ("granted", "true")]))
        .filter(|event| event.has("term", term))
        .collect();
    let needed = votes.last().and_then(|event| event.number("needed")).unwrap_or(u64::MAX);
    let voters: Vec<u64> = votes.iter().filter_map(|event| event.number("from")).collect();
    claim(
        voters.len() as u64 >= needed,
        format!("a majority of votes for node {leader} before it leads term {term}"),
        format!("votes from nodes {voters:?}, but {needed} are needed"),
    )?;
    for voter in voters.iter().filter(|voter| **voter != leader) {
        let gave = |event: &&Event| event.msg == "vote granted" && event.has("term", term);
        let given = logs.of(*voter, &since).iter().find(gave);
        claim(
            given.is_some_and(|event| event.has("to", leader)),
            format!("node {voter} to vote for node {leader} in term {term}"),
            given.map_or("no vote in its log".to_string(), phrase),
        )?;
    }
    Ok(voters)
}

/// The heartbeats that a follower received.
#[derive(Clone, Debug)]
pub(super) struct Heartbeats {
    pub(super) node: u64,
    pub(super) heartbeats: usize,
    /// The longest pause between two heartbeats, in milliseconds.
    pub(super) pause: f64,
    pub(super) first: Event,
    pub(super) last: Event,
}

/// Checks that no node campaigns, votes or changes its role while it receives heartbeats from the leader.
///
/// # Errors
/// Returns a [`Failure`] if one does.
pub(super) fn quiet(
    logs: &Logs,
    since: &Mark,
    nodes: &[u64],
    (leader, term): (u64, u64),
) -> Result<Vec<Heartbeats>, Failure> {
    let mut all = Vec::new();
    for node in nodes {
        let mut heard: Option<Heartbeats> = None;
        for event in logs.of(*node, since) {
            let campaign = ["election timeout", "role", "vote granted", "vote received", "quorum lost"];
            claim(
                !campaign.contains(&event.msg.as_str()),
                "no campaign and no role change while heartbeats arrive",
                format!("node {node}: {}", phrase(event)),
            )?;
            if !event.is("receive", [("kind", "Heartbeat")]) {
                continue;
            }
            claim(
                event.has("from", leader) && event.has("term", term),
                format!("heartbeats only from node {leader} in term {term}"),
                format!("node {node}: {}", phrase(event)),
            )?;
            heard = Some(match heard {
                None => Heartbeats {
                    node: *node,
                    heartbeats: 1,
                    pause: 0.0,
                    first: event.clone(),
                    last: event.clone(),
                },
                Some(heard) => Heartbeats {
                    heartbeats: heard.heartbeats + 1,
                    pause: heard.pause.max(event.ts - heard.last.ts),
                    last: event.clone(),
                    ..heard
                },
            });
        }
        all.extend(heard);
    }
    Ok(all)
}

/// Returns the last response to a leader, the event of its stepping down, and the number of ticks in between.
/// The leader's log gives the ticks, because it sends one round of heartbeats per tick, except for the last
/// one and for those that a busy node reports as missed.
///
/// # Errors
/// Returns a [`Failure`] if the leader stepped down too early or too late. One tick of difference is normal,
/// because the timeout without responses may start up to one tick after the last response.
pub(super) fn lease(events: &[Event], election_ticks: u64) -> Result<(Event, Event, u64), Failure> {
    let missing = |what: &str| Failure::new(what, "no such event in the log");
    let lost = events.iter().rposition(|event| event.msg == "quorum lost");
    let lost = lost.ok_or_else(|| missing("the leader to lose its quorum"))?;
    let (before, lost) = events.split_at(lost);
    let lost = lost.first().ok_or_else(|| missing("the leader to lose its quorum"))?;
    let answers = ["HeartbeatReply", "AppendEntriesReply"];
    let answer = |event: &Event| event.msg == "receive" && answers.contains(&event.text("kind").as_str());
    let last =
        before.iter().rposition(answer).ok_or_else(|| missing("a response from a follower before that"))?;
    let (answer, rest) = before
        .get(last..)
        .and_then(<[Event]>::split_first)
        .ok_or_else(|| missing("a response from a follower"))?;
    let peer = answer.text("from");
    let rounds = rest.iter().filter(|event| event.is("send", [("kind", "Heartbeat"), ("to", &peer)])).count();
    let missed = rest.iter().filter(|event| event.msg == "missed some ticks");
    let ticks = rounds as u64 + 1 + missed.filter_map(|event| event.number("ticks")).sum::<u64>();
    claim(
        ticks + 1 >= election_ticks && rounds as u64 <= election_ticks,
        format!("the leader to step down {election_ticks} ticks after the last response, plus or minus one"),
        format!("{ticks} ticks"),
    )?;
    Ok((answer.clone(), lost.clone(), ticks))
}
