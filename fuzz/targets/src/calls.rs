//! Calls every public method of a node, in any order and with any arguments.

use std::fmt::Debug;

use raft_core::{
    Config, Index, Library, MemoryStorage, NodeBuilder, NodeId, Payload, RawNode, ReadMode, Ready,
    SnapshotMetadata, SnapshotStatus, Storage,
};

use super::any::{self, Near};
use super::dice::Dice;
use super::watched::{Watched, state_hash};

/// A storage that the targets can write to.
pub(super) trait Disk: Storage + Clone + Debug {
    fn memory(&mut self) -> &mut MemoryStorage;
}

impl Disk for MemoryStorage {
    fn memory(&mut self) -> &mut MemoryStorage {
        self
    }
}

/// A call with its arguments.
pub(super) type Call<S> = Box<dyn FnOnce(&mut Watched<S>)>;

/// Starts a node from an arbitrary disk and calls its methods arbitrarily.
pub fn any_calls(data: &[u8]) {
    let mut dice = Dice::new(data);
    let disk = any_disk(&mut dice);
    let mut builder = any_builder(&mut dice, &disk);
    // The length decides, so that the bytes of the corpus keep their meaning when a setting is added.
    let [a, b, c, d, e] = [3, 5, 7, 11, 2].map(|n| data.len().is_multiple_of(n));
    builder = builder.vouch_for_storage(a).vouch_for_peers(b).sync_changes(!d).ignore_gray_failures(b);
    builder = builder.verify_storage(d).skip_commit_replies(a).commit_on_followers(e).require_new_quorum(e);
    if c {
        builder = builder.commit_groups((1..=3).filter_map(NodeId::new).zip([1, 1, 2]));
    }
    let Ok(raw) = raft_core::repeatable(|| builder.start(disk)) else { return };
    let mut node = Watched::new(raw, Default::default());
    while !dice.is_spent() {
        any_call(&mut dice, node.near(), node.node().id())(&mut node);
    }
}

/// Returns a disk that a node could have written, or an inconsistent one.
pub(super) fn any_disk(dice: &mut Dice) -> MemoryStorage {
    let mut disk = match dice.below(4) {
        0 => MemoryStorage::new_cluster(NodeId::new(1)),
        1 => MemoryStorage::default(),
        _ => MemoryStorage::with_conf_state(any::conf_state(dice)),
    };
    if dice.one_in(2) {
        return disk;
    }
    let near = Near { term: 1, last: 1, commit: 1, ..Near::default() };
    if dice.one_in(4) {
        // An empty storage accepts any snapshot.
        let _ = disk.apply_snapshot(any::snapshot(dice, near));
    }
    let before = disk.last_index().unwrap_or_default();
    let entries = dice.list(5, |dice| any::entry(dice, near)).into_iter().zip(1..);
    let entries = entries.map(|(entry, nth)| raft_core::Entry { index: before.plus(nth), ..entry }).collect();
    let _ = disk.append(&entries);
    disk.set_hard_state(any::hard_state(dice, near));
    disk
}

/// Returns a builder with arbitrary settings, valid or not. Its state has the members of the disk.
pub(super) fn any_builder<S: Storage>(dice: &mut Dice, disk: &MemoryStorage) -> NodeBuilder<S> {
    let mut config = Config::new(any::node(dice), 0);
    let mut applied = SnapshotMetadata::default();
    if dice.one_in(4) {
        let index = any::index(dice, Near { term: 1, last: 3, commit: 1, ..Near::default() });
        applied = SnapshotMetadata::of_state(index, disk.initial_state().unwrap_or_default().conf_state);
    }
    config.election_ticks = dice.pick(&[3, 10, 2, 0]);
    config.async_writes = dice.one_in(2);
    for _ in 0..dice.below(8) {
        change_config(dice)(&mut config);
    }
    RawNode::builder(config).applied(applied)
}

/// Returns a change of one setting.
fn change_config(dice: &mut Dice) -> Box<dyn FnOnce(&mut Config)> {
    let flag = dice.one_in(2);
    let small = dice.pick(&[1, 2, 40, 1 << 20, 0, u64::MAX]);
    let few = dice.pick(&[1, 2, 256, u32::MAX, 0]);
    let any = dice.number();
    match dice.below(20) {
        0 => Box::new(move |config| config.pre_vote = flag),
        1 => Box::new(move |config| config.check_quorum = flag),
        2 => Box::new(move |config| config.check_quorum_each_tick = flag),
        3 => Box::new(move |config| config.lease_reads = flag),
        4 => Box::new(move |config| config.lease_drift_ticks = few),
        5 => Box::new(move |config| config.max_message_bytes = small),
        6 => Box::new(move |config| config.max_inflight_messages = few),
        7 => Box::new(move |config| config.max_inflight_bytes = small),
        8 => Box::new(move |config| config.max_committed_bytes = small),
        9 => Box::new(move |config| config.max_uncommitted_bytes = small),
        10 if any.is_multiple_of(3) => Box::new(move |config| config.commit_on_followers = flag),
        10 => Box::new(move |config| config.forward_proposals = flag),
        11 => Box::new(move |config| config.disable_conf_change_validation = flag),
        12 => Box::new(move |config| config.step_down_on_removal = flag),
        13 => Box::new(move |config| config.max_apply_ahead = few),
        14 => Box::new(move |config| config.skip_commit_broadcast = flag),
        15 => Box::new(move |config| config.priority = any as i64),
        16 if any.is_multiple_of(3) => {
            Box::new(move |config| config.imitates = Some(if flag { Library::Etcd } else { Library::RaftRs }))
        }
        16 => Box::new(move |config| config.batch_messages = flag),
        17 => Box::new(move |config| config.heartbeat_ticks = few),
        18 => Box::new(move |config| config.snapshot_retry_ticks = few),
        _ => Box::new(move |config| config.seed = any),
    }
}

/// Returns any call, with arguments near the numbers of this node.
pub(super) fn any_call<S: Disk>(dice: &mut Dice, near: Near, id: NodeId) -> Call<S> {
    match dice.below(32) {
        0..10 => {
            let message = any::message(dice, near, id);
            Box::new(move |node| node.try_call(|node| node.step(message)))
        }
        10..14 => client_call(dice),
        14..18 => caller_call(dice),
        18 => any_setting(dice),
        19..23 => {
            let reuse = dice.one_in(2);
            Box::new(move |node| node.take(reuse))
        }
        23..28 => any_acknowledgement(dice, near),
        28 => any_getter(dice, near),
        _ => any_disk_write(dice, near),
    }
}

/// Returns a request of a client.
fn client_call<S: Disk>(dice: &mut Dice) -> Call<S> {
    match dice.below(7) {
        0 => {
            let data = dice.bytes(20);
            Box::new(|node| node.try_call(|node| node.propose(data)))
        }
        1 => {
            let batch = dice.list(4, |dice| dice.bytes(20));
            Box::new(|node| node.try_call(|node| node.propose_batch(batch)))
        }
        2 | 3 => {
            let change = any::conf_change_v2(dice);
            Box::new(|node| node.try_call(|node| node.propose_conf_change(change)))
        }
        4 => {
            let change = any::conf_change(dice);
            Box::new(|node| node.try_call(|node| node.interop().propose_conf_change_v1(change)))
        }
        _ => {
            let (context, lease) = (any::context(dice), dice.one_in(2));
            let mode = if lease { ReadMode::Lease } else { ReadMode::Quorum };
            Box::new(move |node| node.try_call(|node| node.read_index(context, mode)))
        }
    }
}

/// Returns a call of the program that runs the node.
fn caller_call<S: Disk>(dice: &mut Dice) -> Call<S> {
    let peer = any::node(dice);
    match dice.below(18) {
        0..5 => {
            let count = dice.below(12);
            Box::new(move |node| node.call(|node| (0..=count).for_each(|_| node.tick())))
        }
        5..8 => Box::new(|node| node.try_call(|node| node.campaign())),
        8 => Box::new(move |node| node.try_call(|node| node.transfer_leader(peer))),
        9 => Box::new(|node| node.try_call(|node| node.transfer_leader_to_best())),
        10 => Box::new(|node| node.try_call(|node| node.forget_leader())),
        11 => Box::new(move |node| node.call(|node| node.report_unreachable(peer))),
        12 => {
            let status = dice.pick(&[SnapshotStatus::Finished, SnapshotStatus::Failed]);
            Box::new(move |node| node.call(|node| node.report_snapshot(peer, status)))
        }
        13 if dice.one_in(4) => {
            let position = any::position(dice, Near { term: 2, last: 3, ..Near::default() });
            Box::new(move |node| node.call(|node| node.watch_write(position)))
        }
        13 => Box::new(|node| node.call(|node| node.on_entries_fetched())),
        14 if dice.one_in(4) => Box::new(|node| node.call(|node| node.shrink_to_fit())),
        14 => Box::new(|node| node.call(|node| node.ping())),
        15 if peer.get() == 2 => Box::new(|node| node.try_call(|node| node.request_covering_snapshot())),
        15 => Box::new(|node| node.try_call(|node| node.request_snapshot())),
        16 => Box::new(|node| node.call(|node| node.cancel_snapshot_request())),
        _ if peer.get() == 2 => Box::new(|node| {
            node.call(|node| {
                let last = node.inspect().last_position();
                node.interop().report_committed(last)
            })
        }),
        _ if peer.get() == 3 => Box::new(|node| node.call(|node| node.interop().vouch_for_peers())),
        _ => Box::new(|node| node.call(|node| node.vouch_for_storage())),
    }
}

/// Returns a change of something that can be set while the node runs.
fn any_setting<S: Disk>(dice: &mut Dice) -> Call<S> {
    match dice.below(4) {
        0 => {
            let ticks = dice.pick(&[1, 5, 0, u32::MAX]);
            Box::new(move |node| node.call(|node| node.set_election_timeout(ticks)))
        }
        1 => {
            let group = |dice: &mut Dice| (any::node(dice), dice.below(3));
            let groups = dice.one_in(2).then(|| dice.list(5, group).into_iter().collect());
            Box::new(|node| node.call(|node| node.set_commit_groups(groups)))
        }
        2 => {
            let (peer, messages) = (any::node(dice), dice.pick(&[1, 3, 1000, 0]));
            Box::new(move |node| {
                node.call(|node| {
                    node.pause_entries(peer, matches!(messages, 0 | 3));
                    node.set_max_inflight(peer, messages)
                })
            })
        }
        _ => {
            let change = change_config(dice);
            Box::new(|node| node.try_call(|node| node.reconfigure(change)))
        }
    }
}

/// Returns an acknowledgement, usually of work that was done.
fn any_acknowledgement<S: Disk>(dice: &mut Dice, near: Near) -> Call<S> {
    match dice.below(12) {
        written @ 0..7 => Box::new(move |node| {
            let Some(mut ready) = node.out.pop_front() else { return };
            if written > 0 {
                write(node, &ready);
            }
            let committed = std::mem::take(&mut ready.committed_entries);
            node.try_call(|node| node.advance(ready));
            for entry in &committed {
                apply(node, &entry.payload);
                node.try_call(|node| node.on_applied(entry.index));
            }
        }),
        7 => Box::new(|node| {
            let Some(ready) = node.out.pop_front() else { return };
            write(node, &ready);
            node.try_call(|node| node.on_persisted(ready.number));
            node.done = Some(ready);
        }),
        8 => {
            let number = any::index(dice, near).get();
            Box::new(move |node| node.try_call(|node| node.on_persisted(number)))
        }
        9 => {
            let index = any::index(dice, near);
            Box::new(move |node| node.try_call(|node| node.on_applied(index)))
        }
        10 => {
            let number = dice.below(40);
            Box::new(move |node| node.try_call(|node| node.on_persisted(number)))
        }
        _ => {
            let change = any::conf_change_v2(dice);
            Box::new(move |node| node.change_members(&change))
        }
    }
}

/// Writes a `Ready`. This may fail, because other calls change the disk arbitrarily.
fn write<S: Disk>(node: &mut Watched<S>, ready: &Ready) {
    let _ = node.storage_mut().memory().persist(ready);
}

fn apply<S: Disk>(node: &mut Watched<S>, payload: &Payload) {
    if let Some(change) = payload.as_conf_change() {
        node.change_members(&change);
    }
}

/// Returns a change of the disk that the node doesn't know about.
fn any_disk_write<S: Disk>(dice: &mut Dice, near: Near) -> Call<S> {
    let index = any::index(dice, near);
    match dice.below(4) {
        0 => {
            let snapshot = any::snapshot(dice, near);
            Box::new(|node| node.storage_mut().memory().set_snapshot(snapshot))
        }
        1 => {
            let entry = any::entry(dice, near);
            Box::new(|node| drop(node.storage_mut().memory().append(&vec![entry].into())))
        }
        _ => Box::new(move |node| drop(node.storage_mut().memory().compact(index))),
    }
}

/// Calls all getters. They may return anything but must not panic.
fn any_getter<S: Disk>(dice: &mut Dice, near: Near) -> Call<S> {
    let (index, peer) = (any::index(dice, near), any::node(dice));
    let context = any::context(dice);
    Box::new(move |watched| {
        let node = watched.node();
        let values = (
            (node.id(), node.term(), node.role(), node.leader(), node.commit_index(), node.applied_index()),
            (
                node.inspect().last_index(),
                node.inspect().last_position(),
                node.inspect().delivered_index(),
                node.inspect().awaits_acknowledgement(),
                node.inspect().hard_state(),
                node.inspect().conf_state(),
                node.inspect().applied(),
                node.inspect().progress(),
            ),
            (
                node.inspect().has_committed_in_term(),
                node.inspect().is_group_consistent(),
                node.inspect().holds_lease(),
                node.inspect().transferee(),
            ),
            (
                node.inspect().uncommitted_bytes(),
                (node.inspect().pending_reads(), node.inspect().confirmed_reads()),
                node.inspect().peer(peer),
                node.status(),
                node.inspect().basic_status(),
            ),
            (
                node.inspect().why_not_leader(),
                node.inspect().why_not_committed(index),
                node.inspect().why_paused(peer),
            ),
            (node.inspect().has_pending_conf_change(), node.inspect().compaction_index(index, peer.get())),
            (node.inspect().why_read_waits(&context), node.self_acks(index.get()).count(), node.membership()),
            (
                node.inspect().has_applied_in_term(),
                node.inspect().term_at(index),
                node.ticks_until_due(),
                node.inspect().late_messages(),
                node.inspect().unapplied_conf_changes(),
                node.inspect().sleep_notice(),
                node.inspect().accepts_sleep(peer, node.inspect().last_position()),
            ),
            (node.inspect().config(), node.storage().first_index().map(Index::prev).ok()),
        );
        assert!(!format!("{values:?} {}", state_hash(node)).is_empty());
    })
}
