//! Scenarios about elections (§5.2).

use super::Play;
use super::checks;
use super::logs::{Event, Mark};
use super::report::{Failure, claim, phrase};
use super::stage::{NODES, Setup, Stage};
use raft_kv_client::client::{Answer, Ask};

/// The kinds of events to print for an election.
pub(super) const ELECTION: [&str; 7] =
    ["started", "election timeout", "role", "vote received", "vote granted", "leader found", "quorum lost"];

/// The number of lost campaigns to wait for.
const TRIES: usize = 3;

/// Sends a write that must be refused because there is no leader.
async fn refused(stage: &Stage, id: u64) -> Result<Answer, Failure> {
    let answer = stage.ask(id, Ask::put("color", "blue").within(300)).await?;
    claim(
        answer.status == 503 && answer.outcome() == "none" && answer.error().contains("no leader is known"),
        "HTTP 503 with outcome none, because no leader is known",
        answer.describe(),
    )?;
    stage.report.ok("the write is refused with the reason and has no effect");
    Ok(answer)
}

/// Waits until a node has lost several campaigns. Returns their terms.
async fn campaigns(stage: &mut Stage, id: u64, since: &Mark, role: &str) -> Result<Vec<u64>, Failure> {
    let what = format!("node {id} to become {role} {TRIES} times");
    stage
        .until(&what, |logs| {
            let events = logs.of(id, since);
            let tries = events.iter().filter(|event| event.is("role", [("role", role)])).count();
            // The node's own vote counts once it is on disk. Wait for it, so that the last attempt is
            // complete.
            let own = events.iter().filter(|event| event.msg == "vote received").count();
            (tries >= TRIES && own >= TRIES).then_some(())
        })
        .await?;
    stage.show_events(since, &ELECTION);
    let events = stage.logs.of(id, since);
    let terms = checks::lost_campaigns(events, role)?;
    let ticks = checks::timeouts(events, stage.setup.election_ticks)?;
    claim(terms.len() >= TRIES, format!("{TRIES} campaigns"), format!("{terms:?}"))?;
    stage
        .report
        .ok(format_args!("it has no contact with a leader and campaigns repeatedly, after {ticks:?} ticks"));
    stage.report.ok("it never gets more than its own vote and never leads");
    Ok(terms)
}

/// Plays `election-1`.
pub(super) async fn one_alone(play: &Play) -> Result<(), Failure> {
    let setup = Setup { tick_ms: 30, election_ticks: 10, pre_vote: false };
    let mut stage = play.stage("one node of three can't win an election", setup)?;

    stage.report.step("Node 1 runs alone, without pre-votes (--pre-vote false).");
    let mark = stage.logs.mark();
    stage.start(&[1]).await?;
    let terms = campaigns(&mut stage, 1, &mark, "candidate").await?;
    stage.report.ok(format_args!("its term grows with each attempt: {terms:?}"));
    stage.report.explain(
        "§5.2",
        "a candidate needs the votes of a majority, here 2 of 3. It campaigns again in a higher\n\
         term if the election produces no leader within its timeout",
    );

    stage.report.step("A client writes.");
    refused(&stage, 1).await?;

    stage.report.step("Node 1 restarts with the same data, now with PreVote.");
    stage.kill(&[1]);
    stage.refresh()?;
    let voted = |event: &&Event| event.msg == "vote received";
    let voted = stage.logs.of(1, &mark).iter().rev().find(voted).and_then(|event| event.number("term"));
    stage.setup.pre_vote = true;
    let mark = stage.logs.mark();
    stage.start(&[1]).await?;
    let terms = campaigns(&mut stage, 1, &mark, "pre-candidate").await?;
    let (from, now) =
        (stage.logs.of(1, &mark).iter().find(|event| event.msg == "started"), terms.first().copied());
    let from = from.and_then(|event| event.number("term"));
    claim(
        from == now && from >= voted,
        format!("the term on disk, at least that of its last vote ({voted:?})"),
        format!("{from:?} at the start, then {now:?}"),
    )?;
    stage.report.ok(format_args!("its term was on disk and stays the same at each attempt: {terms:?}"));
    stage.report.explain(
        "§9.6*",
        "a node that can't win only asks for pre-votes. When it rejoins the others, its term doesn't\n\
         disturb their leader (* of Ongaro's thesis)",
    );
    let status = stage.status(1).await?;
    claim(Some(status.term) == now, format!("term {now:?} in its status"), format!("{status:?}"))?;

    stage.report.step("A client writes.");
    refused(&stage, 1).await?;
    Ok(())
}

/// Plays `election-2`.
pub(super) async fn two_of_three(play: &Play) -> Result<(), Failure> {
    let setup = Setup { tick_ms: 40, election_ticks: 10, pre_vote: true };
    let mut stage = play.stage("two nodes of three elect a leader", setup)?;

    stage.report.step("Node 1 runs alone and can't win.");
    let start = stage.logs.mark();
    stage.start(&[1]).await?;
    stage.until_event("node 1 to ask for votes", 1, &start, |event| event.msg == "vote received").await?;
    stage.show_events(&start, &ELECTION);
    checks::lost_campaigns(stage.logs.of(1, &start), "pre-candidate")?;
    stage.report.ok("it has only its own vote and needs two");

    stage.report.step("Node 2 starts.");
    let mark = stage.logs.mark();
    stage.start(&[2]).await?;
    let (leader, term) = stage.leader(&[1, 2], &start).await?;
    stage.show_events(&mark, &ELECTION);
    let voters = checks::won(&stage.logs, leader, term)?;
    stage.report.ok(format_args!(
        "node {leader} leads term {term} with the votes of nodes {voters:?}, each confirmed by the voter's log"
    ));
    checks::leaders(&stage.logs)?;
    stage.report.ok("no term has two leaders");
    stage.report.explain(
        "§5.2",
        "each node has one vote per term, and sends it only once it is on disk. Two majorities in\n\
         the same term would share a node, so a term has at most one leader",
    );

    stage.report.step("A client writes, then reads from the other node.");
    let write = stage.ask(leader, Ask::put("color", "blue")).await?;
    claim(write.status == 204, "HTTP 204", write.describe())?;
    stage.refresh()?;
    let leaders = checks::leaders(&stage.logs)?;
    let (by, of) = (write.number("x-raft-node"), write.number("x-raft-term"));
    claim(
        of.and_then(|of| leaders.get(&of).copied()) == by && by.is_some(),
        format!("a response from the leader of the entry's term (terms and leaders: {leaders:?})"),
        format!("node {by:?}, term {of:?}"),
    )?;
    let read = stage.ask(3 - leader, Ask::get("/kv/color")).await?;
    claim(read.status == 200 && read.text() == "blue", "HTTP 200 with `blue`", read.describe())?;
    stage
        .report
        .ok("the leader serves: the write is committed on both running nodes and can be read from the other");
    Ok(())
}

/// Plays `election-3`.
pub(super) async fn heartbeats(play: &Play) -> Result<(), Failure> {
    // Long timeouts make sure that the heartbeats prevent campaigns, and not just lucky scheduling. With
    // pre-votes, the followers would replace a crashed leader before their timeout.
    let setup = Setup { tick_ms: 30, election_ticks: 40, pre_vote: false };
    let mut stage = play.stage("heartbeats keep followers from campaigning", setup)?;

    stage.report.step("Three nodes start.");
    let start = stage.logs.mark();
    stage.start(&NODES).await?;
    let (leader, term) = stage.leader(&NODES, &start).await?;
    stage.show_events(&start, &ELECTION);
    stage.report.ok(format_args!("node {leader} leads term {term}, and the others follow"));

    // Three times the longest timeout.
    let wanted = usize::try_from(6 * setup.election_ticks).unwrap_or(usize::MAX);
    stage.report.step(format_args!(
        "Nothing happens until each follower has received {wanted} heartbeats, one per tick: three times the longest timeout."
    ));
    let followers: Vec<u64> = NODES.into_iter().filter(|id| *id != leader).collect();
    let mark = stage.logs.mark();
    let outcome = stage
        .until(&format!("{wanted} heartbeats on each follower"), |logs| {
            match checks::quiet(logs, &mark, &NODES, (leader, term)) {
                Ok(heard) if heard.len() == followers.len() => {
                    heard.iter().all(|heard| heard.heartbeats >= wanted).then_some(Ok(heard))
                }
                Ok(_) => None,
                Err(failure) => Some(Err(failure)),
            }
        })
        .await?;
    for heard in outcome? {
        stage.report.event(&heard.first);
        stage.report.event(&heard.last);
        let drawn = |event: &&Event| event.msg == "role";
        let drawn = stage.logs.of(heard.node, &start).iter().rev().find(drawn);
        let ticks = drawn.and_then(|event| event.number("timeout")).unwrap_or(0);
        stage.report.ok(format_args!(
            "node {}: {} heartbeats, never more than {:.0} ms apart; it would campaign after {ticks} ticks ({} ms) without any",
            heard.node,
            heard.heartbeats,
            heard.pause,
            ticks * stage.setup.tick_ms,
        ));
    }
    for id in NODES {
        let status = stage.status(id).await?;
        let role = if id == leader { "leader" } else { "follower" };
        claim(
            status.role == role && status.term == term,
            format!("node {id} to remain {role} in term {term}"),
            format!("{status:?}"),
        )?;
    }
    stage.refresh()?;
    checks::quiet(&stage.logs, &mark, &NODES, (leader, term))?;
    stage.report.ok(format_args!("no node campaigned, voted or changed its role; the term is still {term}"));
    stage.report.explain(
        "§5.2",
        "each message from the leader restarts a follower's timeout; if none arrives in time, it campaigns",
    );

    leader_crashes(&mut stage, &followers, (leader, term)).await
}

/// Plays the end of `election-3`: without heartbeats, the followers do campaign.
async fn leader_crashes(
    stage: &mut Stage,
    followers: &[u64],
    (leader, term): (u64, u64),
) -> Result<(), Failure> {
    stage.report.step("The counter-test: the leader crashes, so its heartbeats stop.");
    let mark = stage.logs.mark();
    stage.kill(&[leader]);
    let (next, later) = stage.leader(followers, &mark).await?;
    stage.show_events(&mark, &ELECTION);
    let ticks: Vec<u64> = followers
        .iter()
        .map(|id| checks::timeouts(stage.logs.of(*id, &mark), stage.setup.election_ticks))
        .collect::<Result<Vec<_>, Failure>>()?
        .concat();
    claim(!ticks.is_empty(), "an election timeout on a follower", "none")?;
    claim(later > term, format!("a term higher than {term}"), later)?;
    checks::won(&stage.logs, next, later)?;
    checks::leaders(&stage.logs)?;
    stage.report.ok(format_args!(
        "without heartbeats a follower campaigns (after {ticks:?} ticks): node {next} leads term {later}"
    ));
    Ok(())
}

/// Plays `election-4`.
pub(super) async fn quorum_lost(play: &Play) -> Result<(), Failure> {
    let setup = Setup { tick_ms: 40, election_ticks: 15, pre_vote: false };
    let mut stage = play.stage("a leader that loses its followers steps down", setup)?;

    stage.report.step("Three nodes start and elect a leader.");
    let start = stage.logs.mark();
    stage.start(&NODES).await?;
    let (leader, term) = stage.leader(&NODES, &start).await?;
    stage.show_events(&start, &ELECTION);
    let write = stage.ask(leader, Ask::put("color", "blue")).await?;
    claim(write.status == 204, "HTTP 204", write.describe())?;

    stage.report.step("Both followers crash.");
    let followers: Vec<u64> = NODES.into_iter().filter(|id| *id != leader).collect();
    let mark = stage.logs.mark();
    stage.kill(&followers);
    stage
        .until_event("the leader to lose its quorum", leader, &mark, |event| event.msg == "quorum lost")
        .await?;
    let (answer, lost, ticks) = checks::lease(stage.logs.of(leader, &start), stage.setup.election_ticks)?;
    claim(lost.has("term", term), format!("it to step down in term {term}"), phrase(&lost))?;
    stage.report.event(&answer);
    stage.report.event(&lost);
    stage.report.ok(format_args!(
        "it steps down {ticks} ticks ({:.0} ms) after the last response: an election timeout",
        lost.ts - answer.ts
    ));
    stage.report.explain(
        "§6.2*",
        "a leader without contact to a majority for an election timeout steps down (* of the thesis). It\n\
         couldn't commit anything, and another leader may already exist",
    );

    stage.report.step("It campaigns without success.");
    let mark = stage.logs.mark();
    let terms = campaigns(&mut stage, leader, &mark, "candidate").await?;
    claim(
        terms.iter().all(|later| *later > term),
        format!("terms higher than {term}"),
        format!("{terms:?}"),
    )?;
    stage.report.ok(format_args!("without PreVote its term grows with each attempt: {term}, then {terms:?}"));

    stage.report.step("A client writes and reads.");
    refused(&stage, leader).await?;
    let read = stage.ask(leader, Ask::get("/kv/color").within(300)).await?;
    claim(
        read.status == 503,
        "HTTP 503, because it can't know whether its state is current",
        read.describe(),
    )?;
    let stale = stage.ask(leader, Ask::get("/kv/color?consistency=stale")).await?;
    claim(stale.status == 200 && stale.text() == "blue", "HTTP 200 with `blue`", stale.describe())?;
    stage.report.ok("a linearizable read is refused too, but a stale read still returns the committed value");
    Ok(())
}
