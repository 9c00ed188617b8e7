//! Sends arbitrary messages to a node whose peers were honest so far.

use std::collections::VecDeque;

use raft_core::{
    AppendEntries, AppendEntriesReply, Body, Config, Entries, Entry, HeartbeatReply, MemoryStorage, Message,
    NodeId, RawNode, VoteReply,
};

use super::any;
use super::calls::any_call;
use super::dice::Dice;
use super::watched::Watched;

/// Sends arbitrary messages to a node in any role, with other calls in between.
pub fn step_any(data: &[u8]) {
    let mut dice = Dice::new(data);
    let mut node = Watched::new(honest_node(&mut dice, data.len().is_multiple_of(2)), VecDeque::new());
    while !dice.is_spent() {
        let (near, id) = (node.near(), node.node().id());
        if dice.one_in(3) {
            any_call(&mut dice, near, id)(&mut node);
        } else {
            let message = any::message(&mut dice, near, id);
            node.try_call(|node| node.step(message));
        }
    }
}

/// Returns one of three voters, after some elections and entries.
fn honest_node(dice: &mut Dice, commit_on_followers: bool) -> RawNode<MemoryStorage> {
    let id = |n| NodeId::new(n).expect("it isn't zero");
    let mut config = Config::new(id(1), dice.number());
    config.pre_vote = dice.one_in(2);
    config.async_writes = dice.one_in(2);
    config.forward_proposals = !config.seed.is_multiple_of(4);
    let storage = MemoryStorage::new_cluster([1, 2, 3].map(id));
    let builder = RawNode::builder(config).commit_on_followers(commit_on_followers);
    let mut node = raft_core::repeatable(|| builder.start(storage)).expect("the settings are valid");
    node.vouch_for_storage();
    for _ in 0..dice.below(6) {
        match dice.below(4) {
            0 => drop(node.campaign()),
            1 => drop(node.propose(dice.bytes(20))),
            2 => (0..dice.below(30)).for_each(|_| node.tick()),
            _ => follow(&mut node, id(2)),
        }
        let peers_answer = !dice.one_in(4);
        while node.has_ready() {
            let ready = node.ready();
            let replies: Vec<Message> =
                ready.messages.iter().chain(&ready.persisted_messages).filter_map(reply).collect();
            node.storage_mut().persist(&ready).expect("a node writes valid data");
            node.advance(ready).expect("the `Ready` is stored and applied");
            for reply in replies.into_iter().filter(|_| peers_answer) {
                node.step(reply).expect("an honest reply is valid");
            }
        }
    }
    node
}

/// Lets a peer lead the next term, and send its first entry.
fn follow(node: &mut RawNode<MemoryStorage>, leader: NodeId) {
    let (prev, term) = (node.inspect().last_position(), node.term().next());
    let entries = Entries::from([Entry::normal(term, prev.index.next(), "x".into())]);
    let body = Body::AppendEntries(AppendEntries { prev, entries, commit: node.commit_index() });
    node.step(Message { from: leader, to: node.id(), term, body }).expect("an honest message is valid");
}

/// Returns the reply of a peer that agrees to everything.
fn reply(message: &Message) -> Option<Message> {
    let body = match &message.body {
        Body::PreVote(_) => Body::PreVoteReply(VoteReply::Granted),
        Body::RequestVote(_) => Body::RequestVoteReply(VoteReply::Granted),
        Body::Heartbeat(heartbeat) => {
            Body::HeartbeatReply(HeartbeatReply { context: heartbeat.context.clone() })
        }
        Body::AppendEntries(append) => {
            let index = append.entries.last().map_or(append.prev.index, |last| last.index);
            Body::AppendEntriesReply(AppendEntriesReply::Accepted { index })
        }
        _ => return None,
    };
    Some(Message { from: message.to, to: message.from, term: message.term, body })
}
