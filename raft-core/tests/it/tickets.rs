//! A forwarded write is appended at most once, and gets its true outcome.

use raft_core::ConfChangeKind::{AddLearner, AddVoter, Remove};
use raft_core::WriteFailure::{Applied, ChangeRefused, Forwarded, Lost, Refused};
use raft_core::{
    Body, ConfChangeError, ConfChangeRefusal, ConfChangeV2, Config, ForwardEnd, ForwardOutcome,
    MemoryStorage, Message, ProposeError, Ticket,
};

use crate::cluster::Cluster;
use crate::helpers::*;

fn forwarding(config: &mut Config) {
    config.forward_proposals = true;
}

/// Three voters that forward. Node 1 leads, and has committed index 1.
fn three() -> Cluster {
    Cluster::elected(3, forwarding)
}

fn is_ticket(message: &Message) -> bool {
    matches!(message.body, Body::Ticket(_))
}

fn is_receipt(message: &Message) -> bool {
    matches!(message.body, Body::Receipt(_))
}

/// Writes on a follower, and takes its ticket out of the network.
fn intercept(cluster: &mut Cluster, n: u64, client: &'static str) -> Message {
    cluster.client_writes(n, client);
    let [ticket] = cluster.take_if(is_ticket).try_into().unwrap();
    ticket
}

/// Lets node 1 hand over to node 3.
fn hand_over(cluster: &mut Cluster) {
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.pump(1);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn followers_and_learners_get_the_results_of_their_writes() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], forwarding);
    cluster.elect(1);
    for (n, client) in [(2, "a"), (4, "b"), (1, "c"), (2, "d")] {
        cluster.client_writes(n, client);
    }
    cluster.settle();
    assert_eq!(cluster.answers(1), [("c", Ok(2))]);
    assert_eq!(cluster.answers(2), [("a", Ok(3)), ("d", Ok(5))]);
    assert_eq!(cluster.answers(4), [("b", Ok(4))]);
}

#[test]
fn a_write_on_a_follower_takes_one_round_trip_with_precommits() {
    let trips = |precommits| {
        let mut cluster = three();
        for n in 1..=3 {
            cluster.node_mut(n).reconfigure(|config| config.commit_on_followers = precommits).unwrap();
            assert_eq!(cluster.node(n).inspect().config().commit_on_followers, precommits);
        }
        cluster.client_writes(2, "a");
        let trips = (1..10).find(|_| {
            cluster.take_all().into_iter().for_each(|message| cluster.deliver(message));
            cluster.answers(2) == [("a", Ok(2))]
        });
        (trips, cluster.status(2).counters.completed_precommits)
    };
    assert_eq!([trips(true), trips(false)], [(Some(2), 1), (Some(4), 0)]);
}

#[test]
fn a_batch_has_one_outcome_with_its_first_position() {
    let mut cluster = three();
    cluster.node_mut(2).propose_batch(["a".into(), "b".into()]).unwrap();
    let number = cluster.node(2).inspect().last_forward();
    cluster.pump(2);
    cluster.deliver_if(is_ticket);
    let [receipt] = cluster.take_if(is_receipt).try_into().unwrap();
    cluster.node_mut(2).step(receipt).unwrap();
    let end = ForwardEnd::Appended { first: at(1, 2) };
    assert_eq!(cluster.node_mut(2).ready().forwards, [ForwardOutcome { number, end }]);
}

#[test]
fn tickets_are_appended_once_in_any_order() {
    let mut cluster = three();
    let (a, b) = (intercept(&mut cluster, 2, "a"), intercept(&mut cluster, 2, "b"));
    for ticket in [&b, &a, &b, &a] {
        cluster.deliver(ticket.clone());
    }
    cluster.settle();
    assert_eq!(cluster.answers(2), [("b", Ok(2)), ("a", Ok(3))]);
    // The next ticket lets the leader forget both.
    cluster.client_writes(2, "c");
    cluster.settle();
    [a, b].into_iter().for_each(|ticket| cluster.deliver(ticket));
    cluster.settle();
    assert_eq!(cluster.applied(1), ["b", "a", "c"]);
}

#[test]
fn an_inquiry_rules_out_a_ticket_that_has_not_arrived() {
    let mut cluster = three();
    let late = intercept(&mut cluster, 2, "a");
    cluster.rounds(9);
    assert_eq!(cluster.answers(2), []);
    cluster.rounds(1);
    assert_eq!(cluster.answers(2), [("a", Err(Lost))]);
    cluster.deliver(late);
    assert_eq!(cluster.last(1), 1);
}

#[test]
fn an_inquiry_waits_for_large_tickets_which_it_could_overtake() {
    let command: &'static str = "a".repeat(1 << 20).leak();
    for (count, ticks) in [(1, 15), (2, 20), (16, 30)] {
        let mut cluster = three();
        let mut late = Vec::from_iter((0..count).map(|_| intercept(&mut cluster, 2, command)));
        cluster.rounds(ticks - 1);
        assert!(cluster.answers(2).is_empty(), "{count} tickets");
        // All but the first were only slow.
        late.drain(1..).for_each(|ticket| cluster.deliver(ticket));
        cluster.settle();
        cluster.rounds(1);
        let outcomes = Vec::from_iter(cluster.answers(2).into_iter().map(|(_, outcome)| outcome));
        assert_eq!(outcomes, Vec::from_iter((2..=count).map(Ok).chain([Err(Lost)])), "{count} tickets");
    }
}

#[test]
fn a_node_that_waits_for_a_receipt_does_not_sleep() {
    let mut cluster = three();
    cluster.round();
    let notice = cluster.node(1).inspect().sleep_notice().unwrap();
    intercept(&mut cluster, 2, "a");
    let sleeps = |cluster: &Cluster| [2, 3].map(|n| cluster.node(n).inspect().accepts_sleep(id(1), notice));
    assert_eq!(sleeps(&cluster), [false, true]);
    cluster.rounds(10);
    assert_eq!(sleeps(&cluster), [true, true]);
}

#[test]
fn an_inquiry_replaces_a_lost_receipt() {
    let mut cluster = three();
    cluster.client_writes(2, "a");
    cluster.settle_without(is_receipt);
    cluster.rounds(10);
    assert_eq!(cluster.answers(2), [("a", Err(Applied { index: index(2) }))]);
    assert_eq!(cluster.applied(2), ["a"]);
}

#[test]
fn without_any_receipt_the_outcome_is_unknown_after_four_timeouts() {
    let mut cluster = three();
    cluster.lose_if(is_receipt);
    cluster.client_writes(2, "a");
    cluster.rounds(39);
    assert_eq!(cluster.answers(2), []);
    cluster.rounds(1);
    assert_eq!(cluster.answers(2), [("a", Err(Forwarded { to: id(1) }))]);
    assert_eq!(cluster.sent.iter().filter(|message| is_ticket(message)).count(), 4);
}

#[test]
fn only_the_leader_of_its_term_acts_on_a_ticket() {
    let mut cluster = three();
    let late = intercept(&mut cluster, 2, "a");
    hand_over(&mut cluster);
    assert_eq!(cluster.answers(2), [("a", Err(Lost))]);
    for to in [1, 3] {
        cluster.deliver(Message { to: id(to), ..late.clone() });
    }
    // The same node leads again, and node 2 greets it again.
    cluster.node_mut(3).transfer_leader(id(1)).unwrap();
    cluster.rounds(2);
    cluster.deliver(late);
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.applied(1)), (Some(1), Vec::new()));
}

#[test]
fn after_a_leader_change_a_write_that_may_be_committed_is_not_lost() {
    let mut cluster = three();
    cluster.client_writes(2, "a");
    cluster.settle_without(is_receipt);
    hand_over(&mut cluster);
    assert_eq!(cluster.answers(2), [("a", Err(Forwarded { to: id(1) }))]);
}

#[test]
fn a_receipt_counts_after_its_term() {
    let mut cluster = three();
    cluster.client_writes(2, "a");
    cluster.deliver_if(is_ticket);
    let [receipt] = cluster.take_if(is_receipt).try_into().unwrap();
    cluster.settle_without(|message| message.to == id(2));
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.pump(1);
    cluster.settle_without(|message| message.to == id(2) && !is_vote_request(message));
    assert_eq!((cluster.term(2), cluster.commit(2)), (2, 1));
    cluster.deliver(receipt);
    cluster.rounds(3);
    assert_eq!(cluster.answers(2), [("a", Ok(2))]);
}

#[test]
fn a_restarted_follower_ignores_the_receipts_of_its_earlier_run() {
    let mut cluster = three();
    cluster.client_writes(2, "a");
    cluster.deliver_if(is_ticket);
    let [receipt] = cluster.take_if(is_receipt).try_into().unwrap();
    cluster.crash_and_restart(2);
    cluster.rounds(2);
    let ticket = intercept(&mut cluster, 2, "b");
    cluster.deliver(receipt);
    cluster.deliver(ticket);
    cluster.settle();
    assert_eq!(cluster.answers(2), [("b", Ok(3))]);
}

#[test]
fn a_follower_hears_why_its_leader_refuses() {
    let mut cluster = three();
    cluster.node_mut(1).reconfigure(|config| config.max_uncommitted_bytes = 1).unwrap();
    cluster.client_writes(2, "a");
    cluster.client_writes(2, "b");
    cluster.settle();
    let full = ProposeError::OverUncommittedLimit { limit: 1 };
    assert_eq!(cluster.answers(2), [("a", Ok(2)), ("b", Err(Refused(full)))]);

    let ticket = intercept(&mut cluster, 2, "c");
    cluster.node_mut(1).transfer_leader(id(3)).unwrap();
    cluster.deliver(ticket);
    cluster.settle();
    assert_eq!(cluster.answers(2), [("c", Err(Refused(ProposeError::Transferring { to: id(3) })))]);
}

#[test]
fn a_change_gets_the_same_outcomes_on_the_leader_and_on_a_follower() {
    for n in [1, 2] {
        let mut cluster = Cluster::with_spares(&[1, 2, 3], &[4, 5], forwarding);
        cluster.elect(1);
        cluster.client_changes(n, "first", change(&[(AddLearner, 4)]));
        cluster.client_changes(n, "second", change(&[(AddLearner, 5)]));
        cluster.settle();
        let pending = ChangeRefused(ConfChangeRefusal::ChangePending { index: index(2) });
        assert_eq!(cluster.answers(n), [("first", Ok(2)), ("second", Err(pending))]);

        cluster.client_changes(n, "all", change(&[(Remove, 1), (Remove, 2), (Remove, 3)]));
        cluster.client_changes(n, "leave", ConfChangeV2::default());
        cluster.settle();
        let reasons =
            [ConfChangeRefusal::Invalid(ConfChangeError::NoVotersLeft), ConfChangeRefusal::NotJoint];
        let [all, leave] = reasons.map(|reason| Err(ChangeRefused(reason)));
        assert_eq!(cluster.answers(n), [("all", all), ("leave", leave)]);
    }
}

#[test]
fn a_removed_node_is_refused_whether_it_knows_or_not() {
    let outsider = Err(Refused(ProposeError::NotInConfiguration));
    let mut cluster = three();
    cluster.isolate(2);
    cluster.change_and_settle(1, change(&[(Remove, 2)]));
    cluster.heal();
    cluster.client_writes(2, "unaware");
    cluster.settle();
    assert_eq!(cluster.answers(2), [("unaware", outsider)]);

    let mut cluster = three();
    cluster.client_changes(2, "leave", change(&[(Remove, 2)]));
    cluster.settle();
    cluster.client_writes(2, "aware");
    assert_eq!(cluster.answers(2), [("leave", Ok(2)), ("aware", outsider)]);
    assert!(cluster.network.is_empty());

    cluster.change_and_settle(1, change(&[(AddVoter, 2)]));
    cluster.rounds(3);
    cluster.client_writes(2, "back");
    cluster.settle();
    assert_eq!(cluster.answers(2), [("back", Ok(cluster.last(1)))]);
}

#[test]
fn a_joining_node_writes_before_it_knows_the_members() {
    let mut cluster = Cluster::with_spares(&[1, 2, 3], &[4], forwarding);
    cluster.wipe(4, MemoryStorage::joining());
    cluster.elect(1);
    cluster.lose_if(|message| message.to == id(4) && is_append(message));
    cluster.change_and_settle(1, change(&[(AddLearner, 4)]));
    cluster.round();
    assert!(cluster.node(4).membership().is_empty());
    cluster.client_writes(4, "a");
    cluster.settle();
    assert_eq!((cluster.answers(4), cluster.applied(1)), (Vec::new(), vec!["a".to_owned()]));
}

/// Node 1 leads, but the greetings of node 2 get lost.
fn ungreeted(configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(3, |config| (forwarding(config), configure(config)).0);
    cluster.lose_if(|message| message.from == id(2) && is_read_request(message));
    cluster.elect(1);
    cluster
}

#[test]
fn writes_are_held_until_the_leader_answers_a_greeting() {
    let mut cluster = ungreeted(|config| config.max_uncommitted_bytes = 2);
    ["a", "b", "c"].into_iter().for_each(|client| cluster.client_writes(2, client));
    cluster.rounds(3);
    let full = ProposeError::OverUncommittedLimit { limit: 2 };
    assert_eq!((cluster.answers(2), cluster.last(1)), (vec![("c", Err(Refused(full)))], 1));
    cluster.lose_if(|_| false);
    cluster.round();
    assert_eq!(cluster.answers(2), [("a", Ok(2)), ("b", Ok(3))]);
}

#[test]
fn held_writes_are_lost_with_their_leader_or_after_four_timeouts() {
    let ends: [fn(&mut Cluster); 3] =
        [hand_over, |it| it.rounds(45), |it| it.node_mut(2).forget_leader().unwrap()];
    for end in ends {
        let mut cluster = ungreeted(|config| config.max_uncommitted_bytes = 1);
        cluster.client_writes(2, "large");
        end(&mut cluster);
        cluster.pump(2);
        assert_eq!(cluster.answers(2), [("large", Err(Lost))]);
        cluster.round();
        cluster.client_writes(2, "next");
        cluster.lose_if(|_| false);
        cluster.rounds(2);
        assert_eq!(cluster.applied(2), ["next"]);
    }
}

#[test]
fn a_write_that_arrives_twice_is_applied_once_whatever_the_other_settings() {
    for configure in crate::cluster::OTHER_SETTINGS {
        let mut cluster = Cluster::elected(3, |config| {
            config.forward_proposals = true;
            configure(config);
        });
        let ticket = intercept(&mut cluster, 2, "a");
        cluster.deliver(ticket.clone());
        cluster.deliver(ticket);
        cluster.settle();
        assert_eq!((cluster.applied(2), cluster.answers(2)), (vec!["a".to_owned()], vec![("a", Ok(2))]));
    }
}

#[test]
fn beside_a_node_without_tickets_the_outcome_is_unknown_at_once() {
    for plain in [1, 2] {
        let mut cluster = Cluster::with(3, |config| {
            config.forward_proposals = true;
            config.imitates = (config.id == id(plain)).then_some(raft_core::Library::Etcd);
        });
        cluster.elect(1);
        cluster.client_writes(2, "a");
        assert_eq!(cluster.answers(2), [("a", Err(Forwarded { to: id(1) }))]);
        cluster.settle();
        assert_eq!(cluster.applied(2), ["a"]);
        assert!(!cluster.sent.iter().any(|message| message.from == id(2) && is_ticket(message)));
        assert!(cluster.slot(2).reads.is_empty());
    }
}

#[test]
fn a_burst_beyond_the_leaders_memory_of_receipts_is_appended_once() {
    let mut cluster = three();
    let first = intercept(&mut cluster, 2, "a");
    let Body::Ticket(ticket) = first.body.clone() else { unreachable!() };
    let numbered =
        |number| Message { body: Body::Ticket(Ticket { number, ..ticket.clone() }), ..first.clone() };
    let leader = cluster.node_mut(1);
    (1..=70_000).chain([1, 4_464, 4_465, 70_000]).for_each(|number| leader.step(numbered(number)).unwrap());
    assert_eq!(leader.inspect().last_index(), index(70_001));
    assert_eq!(leader.ready().messages.iter().filter(|message| is_receipt(message)).count(), 70_002);
}

#[test]
fn beyond_65_536_runs_a_leader_answers_like_one_without_tickets() {
    let mut cluster = Cluster::elected(3, |config| config.forward_proposals = config.id == id(2));
    let greeting = |incarnation: u64| {
        let context = [*b"\xffRAFTTKT", incarnation.to_be_bytes(), [0; 8]].concat().into();
        message(3, 1, 0, Body::ReadIndex(raft_core::ReadIndex { context, ..Default::default() }))
    };
    let leader = cluster.node_mut(1);
    (1..=65_536).for_each(|incarnation| leader.step(greeting(incarnation)).unwrap());
    assert_eq!(leader.inspect().pending_reads(), 1);
    drop(leader.ready());
    cluster.client_writes(2, "a");
    cluster.settle();
    assert_eq!(cluster.answers(2), [("a", Ok(2))]);
}
