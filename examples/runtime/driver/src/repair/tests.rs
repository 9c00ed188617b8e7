use raft_proto::{ConfState, Heartbeat, Index, LogPosition, ReadIndexReply, RequestVote};

use super::*;
use crate::disk::AddressBook;
use crate::fixtures::id;

const FIRST: GroupId = GroupId::FIRST;
const CLUSTER: Uid = Uid(7);

/// Returns the manifest of node 1, given the voters of the groups 0, 1 and so on.
fn manifest(groups: &[&[u64]]) -> Manifest {
    let (mut manifest, book) = (Manifest::default(), AddressBook::founded_by(id(1), CLUSTER));
    for (group, voters) in (0..).zip(groups) {
        let state = ConfState::of_voters(voters.iter().copied().map(id));
        assert_eq!(manifest.note(GroupId(group), id(1), &state, &book), voters.contains(&1));
        assert!(!manifest.note(GroupId(group), id(1), &state, &book));
    }
    manifest
}

fn waiting(groups: &[&[u64]]) -> Repair {
    Repair::new(id(1), Some(Uid(1)), manifest(groups), 0, 99)
}

fn from(peer: u64, body: Body) -> Message {
    Message { from: id(peer), to: id(1), term: Term::new(1), body }
}

fn campaign(peer: u64, last: u64) -> Message {
    let last = LogPosition::new(Term::new(last), Index::new(last));
    from(peer, Body::PreVote(RequestVote { last, by_transfer: false, priority: 0 }))
}

/// Sends a heartbeat, and returns the reply to the node's request.
fn lead(repair: &mut Repair, group: GroupId) -> Message {
    let request = repair.step(group, &from(2, Body::Heartbeat(Heartbeat::default()))).unwrap();
    let Body::ReadIndex(ReadIndex { id, context, lease: false }) = request.body else {
        panic!("{request:?}")
    };
    from(2, Body::ReadIndexReply(ReadIndexReply { id, context, index: Index::new(1) }))
}

fn confirm(repair: &mut Repair, group: GroupId) {
    let reply = lead(repair, group);
    repair.step(group, &reply);
}

fn after(ticks: u64, repair: &mut Repair) -> Result<Manifest, Wait> {
    for _ in 0..ticks {
        repair.tick();
    }
    repair.verdict()
}

#[test]
fn each_group_of_the_node_must_confirm_its_majority() {
    let mut repair = waiting(&[&[1, 2, 3], &[1, 2, 3], &[2, 3]]);
    lead(&mut repair, FIRST);
    repair.step(GroupId(9), &campaign(2, 5));
    repair.step(GroupId(10), &campaign(2, 0));
    for group in [0, 1, 9].map(GroupId) {
        assert_eq!(after(LISTEN_TICKS, &mut repair), Err(Wait::NoMajority(group)));
        confirm(&mut repair, group);
    }
    let repaired = repair.verdict().unwrap();
    assert!(repaired.is_repaired());
    assert_eq!([0, 2, 9, 10].map(|group| repaired.contains(GroupId(group))), [true, false, true, false]);
}

#[test]
fn a_confirmation_expires() {
    let mut repair = waiting(&[&[1, 2, 3]]);
    let reply = lead(&mut repair, FIRST);
    repair.step(FIRST, &reply);
    assert!(after(ROUND_TICKS, &mut repair).is_err());
    repair.step(FIRST, &reply);
    assert_eq!(after(LISTEN_TICKS, &mut repair), Err(Wait::NoMajority(FIRST)));
}

#[test]
fn one_of_two_voters_needs_the_other_with_its_data() {
    let mut repair = waiting(&[&[1, 2]]);
    for (message, is_enough) in [(campaign(2, 0), false), (campaign(2, 5), true), (campaign(3, 5), false)] {
        repair.step(FIRST, &message);
        assert_eq!(after(LISTEN_TICKS, &mut repair).is_ok(), is_enough, "{message:?}");
    }
}

#[test]
fn a_pair_consists_of_the_only_two_voters() {
    let (mut manifest, book) = (Manifest::default(), AddressBook::founded_by(id(1), CLUSTER));
    let two = ConfState::of_voters([1, 2].map(id));
    let joint = ConfState { voters_outgoing: [1, 3, 4].map(id).into(), ..two.clone() };
    for (me, state, other) in [(2, &two, Some(1)), (3, &two, None), (1, &joint, None)] {
        manifest.note(FIRST, id(me), state, &book);
        assert_eq!(manifest.groups[&0], other.map(id).map_or(Membership::Member, Membership::Pair));
    }
}

#[test]
fn the_only_member_of_a_group_keeps_its_files() {
    assert_eq!(after(DISCOVERY_TICKS - 1, &mut waiting(&[&[1]])), Err(Wait::Listening));
    assert_eq!(after(DISCOVERY_TICKS, &mut waiting(&[&[1]])), Err(Wait::Alone));
    let mut repair = waiting(&[&[1, 2, 3], &[1]]);
    confirm(&mut repair, FIRST);
    assert_eq!(after(DISCOVERY_TICKS, &mut repair), Err(Wait::NoMajority(GroupId(1))));
}

#[test]
fn another_cluster_is_not_admitted() {
    let known = waiting(&[&[1, 2, 3]]);
    assert_eq!([Some(CLUSTER), Some(Uid(8)), None].map(|it| known.admits(it, None)), [true, false, false]);
    assert_eq!([1, 2].map(|it| waiting(&[]).admits(Some(CLUSTER), Some(Uid(it)))), [true, false]);
}

#[test]
fn repairs_are_limited() {
    let mut repair = waiting(&[]);
    confirm(&mut repair, FIRST);
    assert_eq!(after(LISTEN_TICKS, &mut repair), Err(Wait::Listening));
    assert!(after(DISCOVERY_TICKS, &mut repair).is_ok());
    repair.sets_aside = MAX_SET_ASIDE;
    assert_eq!(repair.verdict(), Err(Wait::Limit));
}

#[test]
fn a_manifest_is_decoded_exactly_or_not_at_all() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..500 {
        let mut manifest = manifest(&[&[1, 2, 3][..random.usize(1..=3)], &[random.u64(1..)]]);
        manifest.set_restored(&format!("\n{}", random.char(..)));
        let mut bytes = manifest.encode();
        assert_eq!(Manifest::decode(&bytes), Some(manifest));
        let at = random.usize(..bytes.len());
        bytes[at] ^= random.u8(1..);
        assert_eq!((Manifest::decode(&bytes), Manifest::decode(&bytes[..at])), (None, None));
    }
}

#[test]
fn a_node_that_nobody_contacts_names_the_way_back_after_a_removal() {
    let why = after(DISCOVERY_TICKS, &mut waiting(&[&[1, 2, 3]])).unwrap_err().to_string();
    assert!(why.contains("have removed this node") && why.contains("move its directory away"), "{why}");
}

#[test]
fn the_heartbeat_that_a_request_causes_brings_no_further_request() {
    let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let heartbeat = Message { from, to, term: Term::new(1), body: Body::Heartbeat(Default::default()) };
    let mut repair = Repair::new(to, None, Manifest::default(), 0, 1);
    for _ in 0..2 {
        assert_eq!((0..5).filter_map(|_| repair.step(GroupId::FIRST, &heartbeat)).count(), 1);
        repair.tick();
    }
}
