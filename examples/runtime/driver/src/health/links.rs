//! The links between members, on which both the tolerance and the choice of a leader depend.

use std::collections::BTreeSet;

use raft_proto::NodeId;

/// The links that are down, because at least one end receives nothing from the other.
#[derive(Debug)]
pub(crate) struct Links(BTreeSet<[NodeId; 2]>);

impl Links {
    /// Takes each node that has reported, with the members that aren't connected to it.
    pub(crate) fn new<'a>(reports: impl Iterator<Item = (NodeId, &'a BTreeSet<NodeId>)>) -> Links {
        Links(
            reports
                .flat_map(|(id, others)| others.iter().flat_map(move |&to| [[id, to], [to, id]]))
                .collect(),
        )
    }

    pub(crate) fn is_down(&self, a: NodeId, b: NodeId) -> bool {
        self.0.contains(&[a, b])
    }

    /// Returns how many of these nodes have no link with `id`.
    pub(crate) fn missing(&self, id: NodeId, nodes: &[NodeId]) -> usize {
        nodes.iter().filter(|other| self.is_down(id, **other)).count()
    }

    /// Removes the nodes with the fewest links until the rest all reach each other.
    ///
    /// Only such a majority is sure to elect a leader. One node that reaches a majority isn't enough, because
    /// its log may be too short.
    pub(crate) fn mesh(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        while let Some((1.., worst)) = nodes.iter().map(|id| (self.missing(*id, &nodes), *id)).max() {
            nodes.retain(|id| *id != worst);
        }
        nodes
    }
}
