//! A leader's appends, in the number and the order that programs expect.

use std::mem::take;

use tikv_proto::eraftpb::{Message, MessageType};

/// The settings for appends that the core doesn't have.
pub(super) struct Appends {
    /// Whether consecutive appends to a peer become one message, whatever its size.
    pub(super) are_merged: bool,
    /// The peers that get no entries, each with the term in which that holds.
    stopped: Vec<(u64, u64)>,
}

impl Appends {
    pub(super) fn new(are_merged: bool) -> Appends {
        Appends { are_merged, stopped: Vec::new() }
    }

    pub(super) fn set_stopped(&mut self, peer: u64, term: u64, is_stopped: bool) {
        self.stopped.retain(|it| it.0 != peer && it.1 == term);
        self.stopped.extend(is_stopped.then_some((peer, term)));
    }

    pub(super) fn is_stopped(&self, peer: u64, term: u64) -> bool {
        self.stopped.contains(&(peer, term))
    }

    /// Arranges the messages of a `Ready`. To the core, that looks like a network that loses and reorders.
    #[inline]
    pub(super) fn arrange(&self, messages: &mut Vec<Message>) {
        if !self.stopped.is_empty() {
            messages.retain(|m| !is_append(m) || m.entries.is_empty() || !self.is_stopped(m.to, m.term));
        }
        if self.are_merged && messages.len() > 1 {
            merge(messages);
        }
        // A program that applies the removal of a peer may drop what is still queued for it. The append with
        // that commit index must not wait behind a heartbeat.
        let is_heartbeat = |m: &Message| m.get_msg_type() == MessageType::MsgHeartbeat;
        if messages.last().is_some_and(is_append) && messages.iter().any(is_heartbeat) {
            messages.sort_by_key(is_heartbeat);
        }
    }
}

#[inline]
fn is_append(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
}

fn merge(messages: &mut Vec<Message>) {
    for mut next in take(messages) {
        let is_continued = |it: &&mut Message| {
            is_append(&next) && it.term == next.term && it.index + it.entries.len() as u64 == next.index
        };
        match messages.iter_mut().rfind(|it| it.to == next.to && is_append(it)).filter(is_continued) {
            Some(earlier) => {
                earlier.commit = next.commit;
                next.take_entries().into_iter().for_each(|entry| earlier.entries.push(entry));
            }
            None => messages.push(next),
        }
    }
}
