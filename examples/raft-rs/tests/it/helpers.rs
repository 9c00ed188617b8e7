//! Nodes on `MemStorage`, and a loop that applies before it writes.

use std::collections::BTreeMap;

use raft::prelude::*;
use raft::storage::MemStorage;

use crate::decode;

pub type Node = RawNode<MemStorage>;

pub fn start(config: Config, storage: &MemStorage) -> Node {
    RawNode::new(&config, storage.clone(), &slog::Logger::root(slog::Discard, slog::o!())).unwrap()
}

pub fn founder(id: u64, voters: &[u64]) -> Node {
    start(Config::new(id), &MemStorage::new_with_conf_state((voters.to_vec(), vec![])))
}

pub fn change(kind: ConfChangeType, node_id: u64) -> ConfChange {
    let mut change = ConfChange { node_id, ..ConfChange::default() };
    change.set_change_type(kind);
    change
}

/// Handles all `Ready`s. Returns the messages and the committed entries.
pub fn work(node: &mut Node, applies_changes: bool) -> (Vec<Message>, Vec<Entry>) {
    work_with(node, |_| applies_changes)
}

/// Like [`work`], with a decision for each membership change.
pub fn work_with(node: &mut Node, applies: impl Fn(&Entry) -> bool) -> (Vec<Message>, Vec<Entry>) {
    let (storage, mut messages, mut committed) = (node.store().clone(), Vec::new(), Vec::new());
    let mut apply = |node: &mut Node, entries: Vec<Entry>| {
        for entry in entries {
            if entry.get_entry_type() == EntryType::EntryConfChange && applies(&entry) {
                let members = node.apply_conf_change(&decode::<ConfChange>(&entry.data).unwrap());
                storage.wl().set_conf_state(members.unwrap());
            }
            committed.push(entry);
        }
    };
    while node.has_ready() {
        let mut ready = node.ready();
        assert!(ready.snapshot().is_empty());
        apply(node, ready.take_committed_entries());
        storage.wl().append(ready.entries()).unwrap();
        ready.hs().into_iter().for_each(|state| storage.wl().set_hardstate(state.clone()));
        messages.extend(ready.take_messages().into_iter().chain(ready.take_persisted_messages()));
        let mut light = node.advance(ready);
        light.commit_index().into_iter().for_each(|commit| storage.wl().mut_hard_state().commit = commit);
        messages.extend(light.take_messages());
        apply(node, light.take_committed_entries());
        node.advance_apply();
    }
    (messages, committed)
}

/// Passes messages until there are none. Returns the commands that each node has applied meanwhile.
pub fn settle(nodes: &mut [&mut Node]) -> BTreeMap<u64, Vec<Vec<u8>>> {
    let mut applied: BTreeMap<u64, Vec<Vec<u8>>> = BTreeMap::new();
    while let Some(node) = nodes.iter_mut().find(|node| node.has_ready()) {
        let (messages, entries) = work(node, true);
        let commands =
            entries.iter().filter(|it| it.get_entry_type() == EntryType::EntryNormal && !it.data.is_empty());
        applied.entry(node.raft.id).or_default().extend(commands.map(|entry| entry.data.to_vec()));
        for message in messages {
            if let Some(node) = nodes.iter_mut().find(|node| node.raft.id == message.to) {
                node.step(message).unwrap();
            }
        }
    }
    applied
}

/// Returns a leader and its follower, which have applied entry 1.
pub fn pair(config: Config) -> (Node, Node) {
    let [mut one, mut two] = [1, 2]
        .map(|id| start(Config { id, ..config.clone() }, &MemStorage::new_with_conf_state((1..=2, []))));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two]);
    (one, two)
}

pub fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    let mut message = Message { from, to, term, ..Message::default() };
    message.set_msg_type(kind);
    message
}
