//! A recipe of `guide/membership.md`.

use raft_core::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, NodeId};

pub fn replace(old: NodeId, new: NodeId) -> ConfChangeV2 {
    let changes = vec![
        ConfChangeSingle { kind: ConfChangeKind::AddVoter, node: Some(new) },
        ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(old) },
    ];
    ConfChangeV2 { changes, ..ConfChangeV2::default() }
}
