//! Scenarios about replication (§5.3, §5.4).

use super::Play;
use super::logs::{Event, Mark};
use super::path::WritePath;
use super::report::{Failure, claim, phrase};
use super::stage::{NODES, Setup, Stage};
use raft_kv_client::client::{Answer, Ask};

/// Starts all nodes. Returns the leader and the followers.
pub(super) async fn start_all(stage: &mut Stage) -> Result<(u64, Vec<u64>), Failure> {
    let start = stage.logs.mark();
    stage.start(&NODES).await?;
    let (leader, term) = stage.leader(&NODES, &start).await?;
    stage.show_events(&start, &["role", "leader found"]);
    stage.report.ok(format_args!("node {leader} leads term {term}, and the others follow"));
    Ok((leader, NODES.into_iter().filter(|id| *id != leader).collect()))
}

/// Returns the term and index of a write from the response.
pub(super) fn place(answer: &Answer) -> Result<(u64, u64), Failure> {
    let place = answer.number("x-raft-term").zip(answer.number("x-raft-index"));
    match place {
        Some(place) if answer.status == 204 => Ok(place),
        Some(_) | None => Err(Failure::new("HTTP 204 with the entry's term and index", answer.describe())),
    }
}

/// Waits until the logs have every step of a write, then prints and checks them.
async fn follow(
    stage: &mut Stage,
    since: &Mark,
    leader: u64,
    followers: &[u64],
    place: (u64, u64),
) -> Result<WritePath, Failure> {
    let (term, index) = place;
    let what =
        format!("every step of entry {index} of term {term} in the logs of node {leader} and {followers:?}");
    let path = stage.until(&what, |logs| WritePath::find(logs, since, leader, followers, place)).await?;
    path.events().into_iter().for_each(|event| stage.report.event(event));
    path.check(NODES.len() / 2 + 1)?;
    Ok(path)
}

/// Plays `replicate-log-1`.
pub(super) async fn path_of_a_write(play: &Play) -> Result<(), Failure> {
    let setup = Setup { tick_ms: 40, election_ticks: 30, pre_vote: true };
    let mut stage = play.stage("the path of a write", setup)?;

    stage.report.step("Three nodes start.");
    let (leader, followers) = start_all(&mut stage).await?;

    stage.report.step("A client writes.");
    let mark = stage.logs.mark();
    let write = stage.ask(leader, Ask::put("color", "blue")).await?;
    let place = place(&write)?;

    stage
        .report
        .step(format_args!("The path of entry {} of term {} through the nodes' logs.", place.1, place.0));
    let path = follow(&mut stage, &mark, leader, &followers, place).await?;
    stage.report.ok(
        "received, appended, sent to both followers before any response and before the leader's disk write",
    );
    stage.report.explain(
        "§5.3",
        "the leader sends entries in parallel. It needn't wait for its own disk, which counts like\n\
         any other acknowledgement (§10.2.1 of the thesis)",
    );
    stage.report.ok("each follower has it on disk before acknowledging it");
    if let Some(first) = path.first_acknowledgement() {
        stage.report.ok(format_args!(
            "committed with two durable copies of three, then applied, then answered; the first acknowledgement came from node {}",
            first.text("peer")
        ));
    }
    stage.report.explain(
        "§5.3",
        "an entry is committed once a majority has it; the leader doesn't wait for the slower follower",
    );
    stage.report.ok("the followers get the commit index afterwards, and then apply the entry");
    for id in NODES {
        let read = stage.ask(id, Ask::get("/kv/color?consistency=stale")).await?;
        claim(
            read.text() == "blue" && read.number("x-raft-modified") == Some(place.1),
            format!("`blue`, written at index {}", place.1),
            read.describe(),
        )?;
    }
    stage.report.ok("all three state machines hold the value and agree on the index at which it was written");
    Ok(())
}

/// Plays `replicate-log-2`.
pub(super) async fn one_down(play: &Play) -> Result<(), Failure> {
    let setup = Setup { tick_ms: 40, election_ticks: 30, pre_vote: true };
    let mut stage = play.stage("a write while a follower is down", setup)?;

    stage.report.step("Three nodes start.");
    let (leader, followers) = start_all(&mut stage).await?;
    let [up, down] = followers[..] else { return Err(Failure::trouble("two followers are needed")) };

    stage.report.step("One follower crashes.");
    stage.kill(&[down]);
    stage.refresh()?;
    let mark = stage.logs.mark();

    stage.report.step("A client writes.");
    let first = place(&stage.ask(leader, Ask::put("color", "blue")).await?)?;
    place(&stage.ask(leader, Ask::put("color", "green")).await?)?;
    let place = place(&stage.ask(leader, Ask::put("color", "red")).await?)?;
    stage.report.step(format_args!(
        "The path of the last write, entry {} of term {}, through the nodes' logs.",
        place.1, place.0
    ));
    follow(&mut stage, &mark, leader, &[up], place).await?;
    let said = stage.logs.of(down, &mark).first();
    claim(
        said.is_none(),
        format!("no events from node {down}, which is down"),
        said.map_or(String::new(), phrase),
    )?;
    let acked = |event: &&Event| {
        event.msg == "peer acknowledged" && event.has("peer", down) && event.number("match") >= Some(first.1)
    };
    let acked = stage.logs.of(leader, &mark).iter().find(acked);
    claim(
        acked.is_none(),
        format!("no acknowledgement from node {down}"),
        acked.map_or(String::new(), phrase),
    )?;
    stage.report.ok(format_args!(
        "committed and answered with the copies of nodes {leader} and {up}, without node {down}"
    ));
    stage
        .report
        .explain("§5.3", "a majority is enough: a minority that is down or slow doesn't delay a write");

    stage.report.step(format_args!("Node {down} restarts."));
    let back = stage.logs.mark();
    stage.start(&[down]).await?;
    let applied = |event: &Event| {
        event.msg == "entry applied" && event.has("term", place.0) && event.has("index", place.1)
    };
    stage.until_event(&format!("node {down} to apply entry {}", place.1), down, &back, applied).await?;
    let shown = ["started", "leader found", "peer rejected", "entries received", "entries durable"];
    stage.show_events(
        &back,
        &[&shown[..], &["commit index received", "commit index advanced", "entry applied"]].concat(),
    );
    let (ahead, behind) = (stage.status(leader).await?, stage.status(down).await?);
    claim(
        (behind.last, behind.applied) == (ahead.last, ahead.applied) && ahead.applied >= place.1,
        format!("the leader's last and applied index on node {down}: {}, {}", ahead.last, ahead.applied),
        format!("{}, {}", behind.last, behind.applied),
    )?;
    let pairs = |node: u64, since: &Mark| -> Vec<(Option<u64>, Option<u64>)> {
        let applied = stage.logs.of(node, since).iter().filter(|event| event.msg == "entry applied");
        let pairs = applied.map(|event| (event.number("term"), event.number("index")));
        pairs.filter(|(_, index)| *index <= Some(place.1)).collect()
    };
    let (led, caught_up) = (pairs(leader, &Mark::default()), pairs(down, &back));
    claim(
        caught_up == led,
        format!("the same entries on node {down} as on the leader (term, index): {led:?}"),
        format!("{caught_up:?}"),
    )?;
    stage.report.ok(format_args!(
        "node {down} has the leader's log to its end and applied the same entries in the same order"
    ));
    let read = stage.ask(down, Ask::get("/kv/color?consistency=stale")).await?;
    claim(
        read.text() == "red" && read.number("x-raft-modified") == Some(place.1),
        format!("`red`, written at index {}", place.1),
        read.describe(),
    )?;
    stage.report.ok("its own state machine has the value `red`");
    stage.report.explain(
        "§5.3",
        "the leader sends a returning follower all entries after the point where their logs agree",
    );
    Ok(())
}
