//! One table of situations, which runs on `Host` and on `Node`.
//!
//! A request has the same result on both carriers. Add a row for each new rule about a request. A failure
//! counts the steps from 0.

mod hosts;
mod polled;
mod requests;
mod steps;

use raft_host::{Bytes, ConfChangeKind, Status};

use self::requests::*;
use self::steps::Expected::{self, Both, HostOnly};
use self::steps::Step::{self, *};
use crate::machines::{Gate, Surroundings};

const NO_LEADER: Expected = Both("NotProposed(NoLeader)");
const CATCHING_UP: Expected = Both("CatchingUp");
const UNKNOWN: Expected = Both("Unknown(*)");
const GO_TO_NODE_1: Expected = Both("NotProposed(NotLeader { leader: *1* })");

/// Runs each situation on both carriers, in a cluster with this number of initial voters.
macro_rules! table {
    ($($situation:ident: $voters:literal,)*) => {$(
        mod $situation {
            #[tokio::test]
            async fn on_host() {
                super::steps::play::<super::hosts::Hosts>($voters, super::$situation()).await;
            }

            #[tokio::test]
            async fn on_node() {
                super::steps::play::<super::polled::Nodes>($voters, super::$situation()).await;
            }
        }
    )*};
}

table! {
    no_leader: 2,
    too_many_waiting_writes: 2,
    empty_node: 3,
    removed_node: 3,
    deposed_leader: 3,
    deadline_in_each_stage: 3,
    changes_of_members: 3,
    refusals: 3,
}

fn applying(place: &Surroundings) -> &Gate {
    &place.applying
}

fn installing(place: &Surroundings) -> &Gate {
    &place.installing
}

fn follows_node_1(status: &Status) -> bool {
    status.leader == Some(1)
}

fn no_leader() -> Vec<Step> {
    let mut learner = member(3, false, "node:3");
    learner.may_be_down = true;
    let add = set(learner).administered();
    vec![
        Start(1),
        Ask(1, write().hasty(), NO_LEADER),
        Ask(1, write().once(1).hasty(), NO_LEADER),
        Ask(1, write().single_attempt(), NO_LEADER),
        Ask(1, command("-1"), Both("Refused(*)")),
        Ask(1, read().hasty(), Both("NoLeader")),
        Ask(1, transfer(2).limited(), Both("NotLeader")),
        Ask(1, add.clone().hasty(), HostOnly { host: "NoLeader(\"no leader is known\")", node: "NotLeader" }),
        Begin(1, write(), Both("Ok(1)")),
        Begin(1, read(), Both("Ok(*)")),
        Begin(
            1,
            add,
            HostOnly { host: "Ok(*): node 3 is added as a learner; voters: [1, 2]", node: "Ok([1, 2], [3])" },
        ),
        StartCampaigning(2),
        Finish,
    ]
}

fn too_many_waiting_writes() -> Vec<Step> {
    let large = command(Bytes::from("+1  ".repeat(1 << 18)));
    let mut steps = vec![
        StartCampaigning(1),
        Await(1, |it| it.role != "follower"),
        Ask(1, write().single_attempt(), Both("NotProposed(Campaigning)")),
    ];
    steps.extend(vec![Begin(1, large.clone(), NO_LEADER); 1_024]);
    steps.extend([
        Ask(1, large, Both("Overloaded")),
        Ask(1, write().single_attempt(), Both("Overloaded")),
        Ask(1, read().hasty(), Both("NoLeader")),
        Stop(1),
        Finish,
    ]);
    steps
}

fn empty_node() -> Vec<Step> {
    vec![
        Run,
        Ask(1, write(), Both("Ok(1)")),
        // A client writes right after a lost disk.
        Stop(3),
        Wipe(3),
        Start(3),
        Ask(3, write(), Both("Ok(2)")),
        // The snapshot takes longer than the clients wait.
        Stop(3),
        Wipe(3),
        Close(3, installing),
        Start(3),
        Reach(3, installing),
        Await(3, follows_node_1),
        Ask(3, write().hasty(), CATCHING_UP),
        Ask(3, write().once(1).hasty(), CATCHING_UP),
        Ask(3, write().single_attempt().hasty(), CATCHING_UP),
        Ask(3, write().without_forwarding(), GO_TO_NODE_1),
        Ask(3, write().once(1).without_forwarding().limited(), GO_TO_NODE_1),
        Begin(3, write().single_attempt().fail_fast(), Both("Ok(3)")),
        Ask(1, read(), Both("Ok(2)")),
        Open(3, installing),
        Finish,
        // A client writes on a node that is being added.
        Start(4),
        Begin(4, write(), Both("Ok(4)")),
        Ask(1, set(member(4, true, "node:4")), Both("Ok([1, 2, 3, 4], [])")),
        Finish,
    ]
}

fn removed_node() -> Vec<Step> {
    let is_removed = |status: &Status| status.conf_state.voters == [1, 2];
    vec![
        Run,
        Ask(3, remove(3), Both("Ok([1, 2], [])")),
        Await(3, is_removed),
        Stop(3),
        Stop(2),
        Stop(1),
        Start(3),
        Await(3, is_removed),
        Ask(3, write().hasty(), NO_LEADER),
        Ask(3, read().hasty(), Both("NoLeader")),
        Ask(3, write().fail_fast(), NO_LEADER),
        Ask(3, read().fail_fast(), HostOnly { host: "NoLeader", node: "late NoLeader" }),
        Ask(
            3,
            remove(2).administered(),
            HostOnly { host: "NoLeader(*not a member*)", node: "late NotLeader" },
        ),
    ]
}

fn deposed_leader() -> Vec<Step> {
    vec![
        Run,
        Isolate(1),
        Begin(1, write().single_attempt(), Both("Superseded *")),
        Begin(1, write().without_forwarding(), Both("Superseded *")),
        Begin(1, write().once(1), Both("Ok(2)")),
        Await(1, |it| it.last >= it.commit + 3),
        Stop(2),
        Stop(3),
        StartCampaigning(2),
        StartCampaigning(3),
        Repeat(2, write().once(2), Both("Ok(1)")),
        // Node 1 still believes that it leads, and has the count 0.
        Begin(1, read(), Both("Ok(1)|Ok(2)")),
        Ask(1, read().hasty(), Both("TimedOut")),
        Heal,
        Finish,
        Ask(1, read(), Both("Ok(2)")),
    ]
}

fn deadline_in_each_stage() -> Vec<Step> {
    vec![
        Run,
        // The write is committed, but this node doesn't apply it.
        Close(2, applying),
        Ask(2, write().limited(), UNKNOWN),
        Reach(2, applying),
        Ask(1, read(), Both("Ok(1)")),
        // The next write never leaves the queue, and a read waits for the first.
        Ask(2, write().hasty(), Both("Overloaded")),
        Ask(2, read().hasty(), Both("TimedOut")),
        Open(2, applying),
        Ask(2, write(), Both("Ok(2)")),
        // A node that replays its log isn't empty, so its writes queue as usual.
        Stop(2),
        LoseState(2),
        Close(2, applying),
        Start(2),
        Reach(2, applying),
        Await(2, follows_node_1),
        Ask(2, write().hasty(), Both("Overloaded")),
        Open(2, applying),
        Ask(2, write(), Both("Ok(3)")),
        // The requests are forwarded or appended, but reach no majority.
        Isolate(1),
        Begin(2, write().limited(), UNKNOWN),
        Begin(2, write().once(1).limited(), UNKNOWN),
        Begin(2, read().limited(), Both("TimedOut")),
        Begin(2, transfer(3).limited(), UNKNOWN),
        Begin(1, write().limited(), UNKNOWN),
        Begin(1, read().limited(), Both("TimedOut")),
        Begin(1, change(ConfChangeKind::AddLearner, &[3]).limited(), UNKNOWN),
        Finish,
        Heal,
        // The leader is lost for good, while one write is in flight and one waits in the queue.
        Stop(2),
        StartCampaigning(2),
        Ask(2, write().once(2), Both("Ok(*)")),
        Stop(3),
        Close(2, applying),
        Begin(
            2,
            write().while_led(),
            HostOnly { host: "Unknown(*leader was lost*)", node: "Unknown(*in time*)" },
        ),
        Reach(2, applying),
        Begin(2, write().while_led().single_attempt(), NO_LEADER),
        Await(2, |it| it.waiting_writes > 0 || it.leader.is_none()),
        Stop(1),
        Finish,
        Open(2, applying),
    ]
}

fn changes_of_members() -> Vec<Step> {
    let is_level =
        |it: &Status| it.applied == it.last && it.progress.iter().all(|peer| peer.matched == it.last);
    let demoted = "Ok([1, 3], [2]): node 2 is now a learner and no longer votes; voters: [1, 3]";
    let promoted = "Ok([1, 2, 3], []): node 2 is a voter now; voters: [1, 2, 3]";
    vec![
        Run,
        // A demoted voter doesn't count until it is promoted.
        Ask(3, role(2, false).administered(), HostOnly { host: demoted, node: "Ok([1, 3], [2])" }),
        Stop(3),
        Ask(1, write().once(1).hasty(), Both("Unknown(*)|Overloaded")),
        Start(3),
        Ask(3, write().once(1), Both("Ok(1)")),
        Ask(2, role(2, true).administered(), HostOnly { host: promoted, node: "Ok([1, 2, 3], [])" }),
        // Followers add and replace nodes, and move the leadership.
        Start(4),
        Ask(2, set(member(4, true, "node:4")), Both("Ok([1, 2, 3, 4], [])")),
        Settle,
        Start(5),
        Ask(2, set(member(5, false, "node:5")), Both("Ok([1, 2, 3, 4], [5])")),
        Ask(4, replace(3, member(5, true, "node:5")), Both("Ok([1, 2, 4, 5], [])")),
        Await(1, is_level),
        Await(2, is_level),
        Ask(4, transfer(2), Both("Ok(())")),
        Ask(4, write(), Both("Ok(2)")),
        Await(4, |it| it.leader == Some(2)),
        // One change is in progress. Further changes wait for it.
        Await(2, is_level),
        Isolate(2),
        Begin(2, remove(5), Both("Ok(*)")),
        Await(2, |it| it.last > it.commit),
        Begin(2, change(ConfChangeKind::Update, &[1]), Both("Ok(*)")),
        Begin(2, remove(4), Both("Ok(*)")),
        Ask(2, read().hasty(), Both("TimedOut")),
        Heal,
        Finish,
        Await(2, |it| it.conf_state.voters == [1, 2]),
    ]
}

fn refusals() -> Vec<Step> {
    let voter = |addr| set(member(4, true, addr));
    let mut steps = vec![Run];
    // The second one looks like a command with a request id.
    for bad in [&b"-1"[..], b"\xff\x00once\xc1\x01aaaaaaaabbbbbbbb+1"] {
        steps.extend((1..=3).map(|number| Ask(number, command(bad), Both("Refused(*)"))));
    }
    steps.extend([
        Ask(2, command("-1"), Both("Refused(\"it isn't +1\")")),
        Ask(2, write().without_forwarding(), GO_TO_NODE_1),
        Ask(2, remove(3).without_forwarding(), Both("NotLeader")),
        Ask(2, transfer(2).without_forwarding(), Both("NotLeader")),
        Ask(2, transfer(4), Both("Refused(*)")),
        Ask(2, voter("nowhere"), Both("Refused(*no valid port*)")),
        Ask(1, voter("node:2"), Both("Refused(*node:2 is the address of node 2*)")),
        Ask(1, voter("service:1"), Both("Refused(*service:1 is the address at which clients*)")),
        Ask(
            1,
            voter("node:4").administered().limited(),
            Both("Unreachable(\"node 4 doesn't respond at node:4*)"),
        ),
        Ask(2, role(4, true), Both("Refused(*its address is required*)")),
        Ask(2, replace(5, member(2, false, "node:2")), Both("Refused(*only a voter can replace*)")),
        Ask(2, change(ConfChangeKind::Remove, &[1, 2, 3]), Both("Refused(*no voters*)")),
        // An operator has probably mistyped the id.
        Ask(2, remove(9), Both("NotAMember(*9*)")),
        Ask(2, remove(9).administered(), Both("NotAMember(*9*)")),
        Ask(2, change(ConfChangeKind::Remove, &[3, 9]), Both("NotAMember(*9*)")),
        // Nothing has changed, so the cluster still survives a crash.
        Await(1, |it| it.conf_state.voters == [1, 2, 3] && it.conf_state.learners.is_empty()),
        Stop(3),
        Ask(2, write(), Both("Ok(1)")),
        Ask(2, change(ConfChangeKind::AddVoter, &[4, 5]), Both("Refused(*would stop*)")),
    ]);
    steps
}
