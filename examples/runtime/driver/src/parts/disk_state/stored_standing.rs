//! Whether the node still catches up as far as its disk knows.

use raft_proto::HardState;

/// Follows the writes that begin and end a catch-up. Until the end is on disk, a crash would make the node
/// catch up again, and it needs a leader for that. So an operator who waits for full standing can stop
/// another node.
#[derive(Debug, Default)]
pub(super) struct StoredStanding {
    is_catching_up: bool,
    /// The write that ends it.
    ended_by: Option<u64>,
}

impl StoredStanding {
    /// Starts with the stored state.
    pub(super) fn new(is_catching_up: bool) -> StoredStanding {
        StoredStanding { is_catching_up, ended_by: None }
    }

    /// Notes that the disk gets this state with a write.
    pub(super) fn on_write(&mut self, number: u64, state: &HardState) {
        if state.catching_up {
            *self = StoredStanding::new(true);
        } else if self.is_catching_up {
            self.ended_by.get_or_insert(number);
        }
    }

    /// Notes that everything up to this write is durable.
    pub(super) fn on_persisted(&mut self, number: u64) {
        if self.ended_by.is_some_and(|end| end <= number) {
            *self = StoredStanding::new(false);
        }
    }

    pub(super) fn is_full(&self) -> bool {
        !self.is_catching_up
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Config, MemoryStorage, RawNode, Standing};
    use raft_proto::{
        AppendEntries, Body, Entry, Index, LogPosition, Message, NodeId, Payload, ReadIndexReply, Term,
    };

    use super::*;

    /// The last writes before a power failure may be missing afterwards.
    #[test]
    fn a_catch_up_is_full_once_that_is_on_disk() {
        let [me, leader] = [1, 2].map(|number| NodeId::new(number).unwrap());
        let config = Config::new(me, 1);
        let mut node = RawNode::builder(config).start(MemoryStorage::new_cluster([me, leader])).unwrap();
        let mut stored_standing = StoredStanding::new(false);
        let mut receive = |node: &mut RawNode<MemoryStorage>, body| {
            node.step(Message { from: leader, to: me, term: Term::new(1), body }).unwrap();
            let ready = node.ready();
            stored_standing.on_write(ready.number, &ready.hard_state.unwrap());
            ready
        };
        let entry = Entry { term: Term::new(1), index: Index::new(1), payload: Payload::default() };
        let append =
            AppendEntries { prev: LogPosition::ZERO, entries: vec![entry].into(), commit: Index::ZERO };
        let appended = receive(&mut node, Body::AppendEntries(append));
        let asked = appended.messages.iter().find_map(|message| match &message.body {
            Body::ReadIndex(asked) => Some(asked.clone()),
            _ => None,
        });
        let asked = asked.expect("the node asks whether it has caught up");
        let reply = ReadIndexReply { id: asked.id, context: asked.context, index: Index::new(1) };
        let caught_up = receive(&mut node, Body::ReadIndexReply(reply));
        assert_eq!(node.inspect().basic_status().standing, Standing::Full);
        assert!(!stored_standing.is_full());
        stored_standing.on_persisted(appended.number);
        assert!(!stored_standing.is_full());
        stored_standing.on_persisted(caught_up.number);
        assert!(stored_standing.is_full());
    }
}
