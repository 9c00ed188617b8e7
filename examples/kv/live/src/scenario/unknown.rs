//! A scenario with a write whose outcome is unknown (§5.4, §8).

use super::Play;
use super::checks;
use super::election::ELECTION;
use super::logs::{Event, Mark};
use super::path::WritePath;
use super::replication::{place, start_all};
use super::report::{Failure, claim, phrase};
use super::stage::{Setup, Stage};
use raft_kv_client::client::{Answer, Ask};

/// A write with an unknown outcome: its leader and position.
#[derive(Clone, Copy)]
struct UncertainWrite {
    leader: u64,
    term: u64,
    index: u64,
}

/// Plays `replicate-log-3`.
pub(super) async fn both_down(play: &Play) -> Result<(), Failure> {
    // A long election timeout, so that the write reaches the leader before it steps down, even on a busy
    // machine.
    let setup = Setup { tick_ms: 60, election_ticks: 25, pre_vote: true };
    let mut stage = play.stage("a write while both followers are down: its outcome is unknown", setup)?;

    stage.report.step("Three nodes start and a client writes.");
    let (leader, followers) = start_all(&mut stage).await?;
    let [first, second] = followers[..] else { return Err(Failure::trouble("two followers are needed")) };
    let start = stage.logs.mark();
    let before = place(&stage.ask(leader, Ask::put("color", "blue").session("scenario", 1, 0)).await?)?;
    stage
        .until("all nodes to apply it", |logs| WritePath::find(logs, &start, leader, &followers, before))
        .await?;

    stage.report.step("Both followers crash and the client writes again.");
    let mark = stage.logs.mark();
    stage.kill(&followers);
    let write =
        write_without_quorum(&mut stage, leader, Ask::put("color", "red").session("scenario", 2, 0), "blue")
            .await?;
    stage.report.explain(
        "§5.4",
        "the entry may still be committed, or be overwritten if a node without it becomes leader. So the\n\
         client must not be told that the write failed. Both cases follow",
    );

    stage.report.step("The leader steps down.");
    stage
        .until_event("the leader to lose its quorum", leader, &mark, |event| event.msg == "quorum lost")
        .await?;
    stage.show_events(&mark, &["quorum lost", "role"]);

    committed_after_all(&mut stage, write, first).await?;
    retried_once(&mut stage, write).await?;
    overwritten(&mut stage, write.leader, first, second).await
}

/// Sends a write to a leader without followers. It must be appended, but neither committed nor applied.
/// `before` is the value before the write.
async fn write_without_quorum(
    stage: &mut Stage,
    leader: u64,
    ask: Ask,
    before: &str,
) -> Result<UncertainWrite, Failure> {
    let serial = ask.session.as_ref().map_or(0, |(_, serial, _)| *serial);
    stage.refresh()?;
    let mark = stage.logs.mark();
    let write = stage.ask(leader, ask.within(500)).await?;
    let (number, appended) = stage
        .until("the leader to receive, append and answer the write", |logs| {
            let own = logs.of(leader, &mark);
            let of_serial = |event: &&Event| event.msg == "write received" && event.has("serial", serial);
            let number = own.iter().find(of_serial)?.number("write")?;
            own.iter().find(|event| event.msg == "reply sent" && event.has("write", number))?;
            let appended = |event: &&Event| event.msg == "write appended" && event.has("write", number);
            Some((number, own.iter().find(appended).cloned()))
        })
        .await?;
    let appended =
        appended.ok_or_else(|| Failure::new("the leader to append the write", write.describe()))?;
    let (term, index) = (appended.number("term").unwrap_or(0), appended.number("index").unwrap_or(0));
    for event in stage.logs.of(leader, &mark) {
        let told = match event.msg.as_str() {
            "write received" | "write appended" | "reply sent" => event.has("write", number),
            "entries sent" | "entries durable" => event.covers(index),
            _ => false,
        };
        if told {
            stage.report.event(event);
        }
    }
    claim(
        write.status == 504 && write.outcome() == "unknown",
        "HTTP 504 with outcome unknown",
        write.describe(),
    )?;
    let commits = |event: &&Event| commits(event, index);
    let early = stage.logs.of(leader, &mark).iter().find(commits);
    claim(
        early.is_none(),
        format!("entry {index} not to be committed"),
        early.map_or(String::new(), phrase),
    )?;
    let stale = stage.ask(leader, Ask::get("/kv/color?consistency=stale")).await?;
    claim(stale.text() == before, format!("the old value `{before}`"), stale.describe())?;
    stage.report.ok(format_args!(
        "entry {index} of term {term} is only in the log of node {leader}: not committed, not applied"
    ));
    stage.report.ok("the response says that the outcome is unknown, not that the write failed");
    Ok(UncertainWrite { leader, term, index })
}

fn commits(event: &Event, index: u64) -> bool {
    event.msg == "commit index advanced" && event.number("commit") >= Some(index)
}

/// Returns the index of the last entry that a node had on disk when it started.
fn last_at_start(stage: &Stage, node: u64, since: &Mark) -> Result<u64, Failure> {
    let started = stage.logs.of(node, since).iter().find(|event| event.msg == "started");
    let last = started.and_then(|event| event.text("last").split_once('/')?.1.parse().ok());
    last.ok_or_else(|| {
        Failure::new(format!("node {node} to log its last entry at the start"), "no such event")
    })
}

/// Restarts a follower. It must elect the old leader, which has the longer log, and the entry is committed.
async fn committed_after_all(stage: &mut Stage, write: UncertainWrite, back: u64) -> Result<(), Failure> {
    let UncertainWrite { leader, term, index } = write;
    stage.report.step(format_args!("Node {back} restarts, without entry {index}."));
    let mark = stage.logs.mark();
    stage.start(&[back]).await?;
    let (next, later) = stage.leader(&[leader, back], &mark).await?;
    stage.show_events(&mark, &[&ELECTION[..], &["vote refused"]].concat());
    let had = last_at_start(stage, back, &mark)?;
    claim(had < index, format!("node {back} to restart without entry {index}"), had)?;
    claim(
        next == leader && later > term,
        format!("node {leader}, with the longer log, to lead a later term"),
        format!("node {next} in term {later}"),
    )?;
    checks::won(&stage.logs, next, later)?;
    checks::leaders(&stage.logs)?;
    stage.report.ok(format_args!("node {leader} wins term {later}: only it can, because its log is longer"));
    stage.report.explain(
        "§5.4.1",
        "a node doesn't vote for a candidate whose log is less up-to-date than its own, so no entry that\n\
         may have been committed is lost",
    );

    stage.report.step("The outcome of the write.");
    let applied = |event: &Event| event.msg == "entry applied" && event.has("index", index);
    stage.until_event(&format!("the leader to apply entry {index}"), leader, &mark, applied).await?;
    stage
        .show_events(&mark, &["entries sent", "peer acknowledged", "commit index advanced", "entry applied"]);
    let own = stage.logs.of(leader, &mark);
    let committed = own.iter().find(|event| commits(event, index));
    let committed =
        committed.ok_or_else(|| Failure::new(format!("entry {index} to be committed"), "no such event"))?;
    claim(
        committed.number("commit") > Some(index) && committed.has("term", later),
        format!("entry {index} to be committed only together with a later entry of term {later}"),
        phrase(committed),
    )?;
    let applied = own.iter().find(|event| applied(event));
    claim(
        applied.is_some_and(|event| event.has("term", term)),
        format!("entry {index} of term {term} to be applied unchanged"),
        applied.map_or("no such event".to_string(), phrase),
    )?;
    stage.report.ok(format_args!(
        "entry {index} of term {term} is committed after all, with the first entry of term {later}, and applied"
    ));
    stage.report.explain(
        "§5.4.2",
        "an entry of an earlier term is committed only together with a later one of the leader's own term",
    );
    written_at(stage, leader, "red", index).await?;
    Ok(())
}

/// Checks the value of the key and the index at which it was written.
async fn written_at(stage: &Stage, node: u64, value: &str, index: u64) -> Result<Answer, Failure> {
    let read = stage.ask(node, Ask::get("/kv/color")).await?;
    claim(
        read.text() == value && read.number("x-raft-modified") == Some(index),
        format!("`{value}`, written at index {index}"),
        read.describe(),
    )?;
    Ok(read)
}

/// Retries the write. It was applied, so the retry must change nothing.
async fn retried_once(stage: &mut Stage, write: UncertainWrite) -> Result<(), Failure> {
    let UncertainWrite { leader, index, .. } = write;
    stage.report.step("The client doesn't know that and retries the write with the same serial.");
    let mark = stage.logs.mark();
    let retry = stage.ask(leader, Ask::put("color", "red").session("scenario", 2, 0)).await?;
    let (_, again) = place(&retry)?;
    let answered = |event: &Event| event.msg == "write answered" && event.has("index", again);
    stage.until_event(&format!("the leader to apply entry {again}"), leader, &mark, answered).await?;
    stage.show_events(
        &mark,
        &["write received", "write appended", "commit index advanced", "entry applied", "write answered"],
    );
    claim(again > index, format!("a new entry after {index} for the retry"), again)?;
    written_at(stage, leader, "red", index).await?;
    stage.report.ok(format_args!(
        "the retry is entry {again} and changes nothing: the key was last written at index {index}"
    ));
    let (_, third) = place(&stage.ask(leader, Ask::put("color", "red").session("scenario", 3, 0)).await?)?;
    written_at(stage, leader, "red", third).await?;
    stage.report.ok(format_args!(
        "the same request with a new serial is a new write: the key was last written at index {third}"
    ));
    stage.report.explain(
        "§8",
        "clients number their requests, and the state machine remembers each client's latest one with its outcome",
    );
    Ok(())
}

/// Shows the other case: a majority without the entry elects a leader, which overwrites it.
async fn overwritten(stage: &mut Stage, leader: u64, first: u64, second: u64) -> Result<(), Failure> {
    stage.report.step("The other case. Again no follower is running when the client writes.");
    stage.kill(&[first]);
    let UncertainWrite { term, index, .. } =
        write_without_quorum(stage, leader, Ask::put("color", "violet").session("scenario", 4, 0), "red")
            .await?;

    stage.report.step(format_args!(
        "Node {leader}, the only one with entry {index}, crashes. The others restart and accept a write."
    ));
    stage.kill(&[leader]);
    stage.refresh()?;
    let mark = stage.logs.mark();
    stage.start(&[first, second]).await?;
    let (next, later) = stage.leader(&[first, second], &mark).await?;
    stage.show_events(&mark, &["started", "role", "leader found"]);
    let (_, other) = place(&stage.ask(next, Ask::put("color", "green")).await?)?;

    stage.report.step(format_args!("Node {leader} restarts, with entry {index} of term {term} on disk."));
    let back = stage.logs.mark();
    stage.start(&[leader]).await?;
    let applied = |event: &Event| event.msg == "entry applied" && event.has("index", other);
    stage.until_event(&format!("node {leader} to apply entry {other}"), leader, &back, applied).await?;
    stage.show_events_of(
        &[leader],
        &back,
        &["started", "leader found", "append rejected", "entries received"],
    );
    let own = stage.logs.of(leader, &back);
    let applied = own.iter().find(|event| event.msg == "entry applied" && event.has("index", index));
    if let Some(event) = applied {
        stage.report.event(event);
    }
    let had = last_at_start(stage, leader, &back)?;
    claim(had == index, format!("node {leader} to restart with entry {index}"), had)?;
    claim(
        applied.is_some_and(|event| event.has("term", later)),
        format!("node {leader} to apply an entry of term {later} at index {index}"),
        applied.map_or("no such event".to_string(), phrase),
    )?;
    let stale = stage.ask(leader, Ask::get("/kv/color?consistency=stale")).await?;
    claim(stale.text() == "green", "`green`", stale.describe())?;
    stage.report.ok(format_args!(
        "an entry of term {later} has replaced entry {index} of term {term}, so the write had no effect"
    ));
    stage.report.explain(
        "§5.3",
        "a follower's entries that conflict with the leader's are overwritten. None of them was committed",
    );

    stage.report.step("The client retries the write with the same serial.");
    let (_, retried) = place(&stage.ask(next, Ask::put("color", "violet").session("scenario", 4, 0)).await?)?;
    written_at(stage, next, "violet", retried).await?;
    place(&stage.ask(next, Ask::put("color", "violet").session("scenario", 4, 0)).await?)?;
    written_at(stage, next, "violet", retried).await?;
    stage.report.ok(format_args!(
        "this time the retry applies the write, at index {retried}; another retry changes nothing"
    ));
    Ok(())
}
