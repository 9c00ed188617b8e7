//! The steps of a situation, and the loop that takes them on either carrier.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use raft_host::Status;

use super::requests::Request;
use crate::LIMIT;
use crate::machines::{Gate, Place, Surroundings};

/// A cluster of counters on disk, whose nodes have the numbers 1 to 5.
pub(super) trait Carrier {
    const IS_HOST: bool;

    /// Bootstraps the first nodes, and starts none.
    async fn new(voters: usize) -> Self;
    /// Starts a node. Unless it `campaigns`, its election timeout outlasts the situation's faults.
    async fn start(&mut self, number: usize, campaigns: bool);
    async fn stop(&mut self, number: usize);
    fn wipe_log(&mut self, number: usize);
    fn place(&mut self, number: usize) -> &mut Place;
    /// Makes node 1 the leader, and waits until all running nodes are ready.
    async fn settle(&mut self);
    /// Loses all messages from and to this node, and no others.
    fn isolate(&mut self, number: Option<usize>);
    fn begin(&mut self, number: usize, request: Request, result: Sender<String>);
    async fn status(&self, number: usize) -> Status;
    fn now(&self) -> Duration;
    async fn pass_time(&mut self);
}

/// The result of a request, in which `*` stands for any text, and `|` separates results that depend on
/// timing. That of an [`Ask`] begins with `late` if the request has waited for the timeout of the settings.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    Both(&'static str),
    /// The request uses `administer`, `leaderless_timeout` or an option of a read. A `Node` has none of
    /// these, and gets the plain request.
    HostOnly {
        host: &'static str,
        node: &'static str,
    },
}

/// A step. The number names a node.
#[derive(Clone)]
pub(super) enum Step {
    /// Starts all initial voters, and lets node 1 lead.
    Run,
    /// Waits until all running nodes are ready.
    Settle,
    Start(usize),
    StartCampaigning(usize),
    Stop(usize),
    /// Deletes all files of a stopped node.
    Wipe(usize),
    /// Drops all that a stopped node's state machine has applied, so that the node replays its log.
    LoseState(usize),
    Isolate(usize),
    Heal,
    Close(usize, fn(&Surroundings) -> &Gate),
    /// Waits until the node is stuck at a closed gate.
    Reach(usize, fn(&Surroundings) -> &Gate),
    Open(usize, fn(&Surroundings) -> &Gate),
    Await(usize, fn(&Status) -> bool),
    /// Makes a request, and checks its result.
    Ask(usize, Request, Expected),
    /// Repeats a request until it has this result.
    Repeat(usize, Request, Expected),
    /// Makes a request, whose result the next [`Finish`] checks.
    Begin(usize, Request, Expected),
    Finish,
}

use Step::*;

/// Takes the steps of a situation.
pub(super) async fn play<C: Carrier>(voters: usize, steps: Vec<Step>) {
    let (mut cluster, mut begun) = (C::new(voters).await, Vec::new());
    for (row, step) in steps.into_iter().enumerate() {
        let it = &mut cluster;
        match step {
            Run => {
                for number in 1..=voters {
                    it.start(number, false).await;
                }
                it.settle().await;
            }
            Settle => it.settle().await,
            Start(number) => it.start(number, false).await,
            StartCampaigning(number) => it.start(number, true).await,
            Stop(number) => it.stop(number).await,
            Wipe(number) => {
                it.wipe_log(number);
                *it.place(number) = Place::default();
            }
            LoseState(number) => *it.place(number) = Place::default(),
            Isolate(number) => it.isolate(Some(number)),
            Heal => it.isolate(None),
            Close(number, gate) => gate(it.place(number)).set_closed(true),
            Reach(number, gate) => {
                until(it, row, async |it| (gate(it.place(number)).waiting() > 0).then_some(())).await;
            }
            Open(number, gate) => gate(it.place(number)).set_closed(false),
            Await(number, holds) => {
                until(it, row, async |it| holds(&it.status(number).await).then_some(())).await
            }
            Ask(number, request, expected) => {
                let (start, answered) = (it.now(), begin(it, number, request));
                let result = finish(it, row, &answered).await;
                let delay = if it.now() - start > LIMIT / 10 * 9 { "late " } else { "" };
                expected.check::<C>(row, &format!("{delay}{result}"));
            }
            Repeat(number, request, expected) => {
                let attempt = async |it: &mut C| {
                    let answered = begin(it, number, request.clone());
                    matches(expected.on::<C>(), &finish(it, row, &answered).await).then_some(())
                };
                until(it, row, attempt).await;
            }
            Begin(number, request, expected) => begun.push((row, begin(it, number, request), expected)),
            Finish => {
                for (row, answered, expected) in begun.drain(..) {
                    expected.check::<C>(row, &finish(it, row, &answered).await);
                }
            }
        }
    }
    assert!(begun.is_empty(), "the situation must end with `Finish`");
}

fn begin(cluster: &mut impl Carrier, number: usize, request: Request) -> Receiver<String> {
    let (answer, answered) = channel();
    cluster.begin(number, request, answer);
    answered
}

async fn finish(cluster: &mut impl Carrier, row: usize, answered: &Receiver<String>) -> String {
    match answered.try_recv() {
        Ok(result) => result,
        Err(_) => until(cluster, row, async |_| answered.try_recv().ok()).await,
    }
}

/// Lets time pass at least once, so that the nodes see the requests that have begun.
async fn until<C: Carrier, T>(
    cluster: &mut C,
    row: usize,
    mut find: impl AsyncFnMut(&mut C) -> Option<T>,
) -> T {
    let end = cluster.now() + 2 * LIMIT;
    loop {
        cluster.pass_time().await;
        if let Some(found) = find(cluster).await {
            return found;
        }
        assert!(cluster.now() < end, "step {row} takes too long");
    }
}

impl Expected {
    fn on<C: Carrier>(self) -> &'static str {
        match self {
            Expected::Both(result) => result,
            Expected::HostOnly { host, .. } if C::IS_HOST => host,
            Expected::HostOnly { node, .. } => node,
        }
    }

    fn check<C: Carrier>(self, row: usize, result: &str) {
        assert!(matches(self.on::<C>(), result), "step {row}: expected {self:?}, got {result}");
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    if pattern.contains('|') {
        return pattern.split('|').any(|pattern| matches(pattern, text));
    }
    let Some((start, pattern)) = pattern.split_once('*') else { return pattern == text };
    let Some(rest) = text.strip_prefix(start) else { return false };
    (0..=rest.len()).filter_map(|skipped| rest.get(skipped..)).any(|rest| matches(pattern, rest))
}
