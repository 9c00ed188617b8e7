//! Notices when another node's process stops or hangs.
//!
//! The connection to a process that ended closes at once, but a process that hangs keeps its connections. So
//! each node says at every tick that it works. Groups that sleep rely on this.

use std::collections::BTreeMap;

use raft_disk::Uid;
use raft_proto::NodeId;

/// Another node.
#[derive(Debug)]
struct Neighbour {
    directory: Uid,
    process: Uid,
    /// The latest version of commands that it knows.
    commands: u32,
    /// The time of the last sign of life, in ticks.
    alive: u64,
    present: bool,
}

/// The other nodes that have connected to this one.
#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    now: u64,
    known: BTreeMap<NodeId, Neighbour>,
}

/// A change that all groups must know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The node's data directory, and its version of commands.
    Connected(NodeId, Uid, u32),
    Disconnected(NodeId),
    /// The node runs a new process, which connects next.
    Restarted(NodeId),
}

impl Neighbours {
    /// Counts a tick. Returns the nodes that have shown no sign of life for this many ticks.
    pub(crate) fn tick(&mut self, patience: u64) -> Vec<Change> {
        self.now = self.now.saturating_add(1);
        let mut silent = Vec::new();
        for (id, neighbour) in &mut self.known {
            if neighbour.present && self.now.saturating_sub(neighbour.alive) > patience {
                neighbour.present = false;
                silent.push(Change::Disconnected(*id));
            }
        }
        silent
    }

    /// Handles a new connection from a node.
    pub(crate) fn on_connected(
        &mut self,
        id: NodeId,
        directory: Uid,
        process: Uid,
        commands: u32,
    ) -> Vec<Change> {
        let new = Neighbour { directory, process, commands, alive: self.now, present: true };
        let old = self.known.insert(id, new);
        let mut changes = Vec::new();
        if let Some(old) = old.filter(|old| old.process != process) {
            // The end of the earlier process may be reported later, or not at all.
            changes.extend(old.present.then_some(Change::Disconnected(id)));
            changes.push(Change::Restarted(id));
        }
        changes.push(Change::Connected(id, directory, commands));
        changes
    }

    /// Handles that a node has no connection to this one any more.
    pub(crate) fn on_disconnected(&mut self, id: NodeId) -> Option<Change> {
        let neighbour = self.known.get_mut(&id)?;
        std::mem::take(&mut neighbour.present).then_some(Change::Disconnected(id))
    }

    /// Handles a sign of life. A node that hung may continue.
    pub(crate) fn alive(&mut self, id: NodeId) -> Option<Change> {
        let neighbour = self.known.get_mut(&id)?;
        neighbour.alive = self.now;
        let was_present = std::mem::replace(&mut neighbour.present, true);
        (!was_present).then_some(Change::Connected(id, neighbour.directory, neighbour.commands))
    }

    /// Returns the number of ticks so far.
    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// Returns the data directory with which a node has last connected.
    pub(crate) fn directory(&self, id: NodeId) -> Option<Uid> {
        Some(self.known.get(&id)?.directory)
    }

    /// Returns the process with which a node has last connected.
    pub(crate) fn process(&self, id: NodeId) -> Option<Uid> {
        Some(self.known.get(&id)?.process)
    }

    pub(crate) fn is_present(&self, id: NodeId) -> bool {
        self.known.get(&id).is_some_and(|neighbour| neighbour.present)
    }

    /// Returns the nodes that are connected, for a new group.
    pub(crate) fn present(&self) -> impl Iterator<Item = (NodeId, Uid, u32)> {
        self.known.iter().filter(|(_, it)| it.present).map(|(id, it)| (*id, it.directory, it.commands))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: u64 = 10;
    const COMMANDS: u32 = 1;

    fn two() -> NodeId {
        NodeId::new(2).unwrap()
    }

    #[test]
    fn a_node_that_hangs_counts_as_gone_until_it_continues() {
        let mut neighbours = Neighbours::default();
        assert_eq!(
            neighbours.on_connected(two(), Uid(5), Uid(1), COMMANDS),
            [Change::Connected(two(), Uid(5), COMMANDS)]
        );
        let silence = |neighbours: &mut Neighbours| -> Vec<_> {
            (0..3 * PATIENCE).flat_map(|_| neighbours.tick(PATIENCE)).collect()
        };
        for _ in 0..3 * PATIENCE {
            assert_eq!(neighbours.tick(PATIENCE), []);
            assert_eq!(neighbours.alive(two()), None);
        }
        assert_eq!(silence(&mut neighbours), [Change::Disconnected(two())]);
        assert_eq!(neighbours.present().count(), 0);
        assert_eq!(neighbours.alive(two()), Some(Change::Connected(two(), Uid(5), COMMANDS)));
        assert_eq!(neighbours.on_disconnected(two()), Some(Change::Disconnected(two())));
        assert_eq!(neighbours.on_disconnected(two()), None);
    }

    #[test]
    fn a_restart_is_noticed_whether_or_not_the_end_of_the_process_was() {
        let mut neighbours = Neighbours::default();
        neighbours.on_connected(two(), Uid(5), Uid(1), COMMANDS);
        assert_eq!(
            neighbours.on_connected(two(), Uid(5), Uid(1), COMMANDS),
            [Change::Connected(two(), Uid(5), COMMANDS)],
            "the other lane"
        );
        let restarted = [Change::Restarted(two()), Change::Connected(two(), Uid(5), COMMANDS)];
        let noticed = neighbours.on_connected(two(), Uid(5), Uid(2), COMMANDS);
        assert_eq!((noticed[0], &noticed[1..]), (Change::Disconnected(two()), &restarted[..]));
        neighbours.on_disconnected(two());
        assert_eq!(neighbours.on_connected(two(), Uid(5), Uid(3), COMMANDS), restarted);
    }
}
