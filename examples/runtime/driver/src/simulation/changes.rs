//! Checks that a request whose error promises no effect never changes the members of any group.

use futures_channel::oneshot::Receiver;
use raft_proto::{ConfChangeKind, ConfChangeSingle, Index, NodeId};

use super::outcome::Check;
use crate::request::admin::{AdminError, Changed};
use crate::request::admin_retries::PARTIAL;

/// A request to change the members.
pub(super) struct Asked {
    pub(super) what: String,
    pub(super) group: usize,
    pub(super) adds: Option<NodeId>,
    pub(super) removes: Option<NodeId>,
    /// The last index of each group that was known to be committed before the request.
    pub(super) after: Vec<Index>,
    pub(super) answer: Receiver<Result<Changed, AdminError>>,
    pub(super) outcome: Option<Result<Changed, AdminError>>,
}

impl Asked {
    fn may_cause(&self, group: usize, index: Index, change: &ConfChangeSingle) -> bool {
        let covers_group = group == self.group || (self.group == 0 && self.removes.is_some());
        let node = if change.kind == ConfChangeKind::Remove { self.removes } else { self.adds };
        covers_group && index > self.after[group] && change.node == node
    }

    /// Returns its error, if that promises no effect.
    fn refusal(&self) -> Option<&AdminError> {
        match self.outcome.as_ref()?.as_ref().err()? {
            AdminError::Unknown(_) | AdminError::StillLearner { .. } => None,
            AdminError::NotDone(why) if why.ends_with(PARTIAL) => None,
            error => Some(error),
        }
    }
}

/// Checks that each committed change of a group's members can stem from a request that wasn't refused.
pub(super) fn check(requests: &[Asked], group: usize, committed: &[(Index, ConfChangeSingle)]) -> Check {
    for (at, (index, change)) in committed.iter().enumerate() {
        let causes = Vec::from_iter(requests.iter().filter(|it| it.may_cause(group, *index, change)));
        let Some(refusals) = Option::<Vec<_>>::from_iter(causes.iter().map(|it| it.refusal())) else {
            continue;
        };
        let Some((asked, error)) = causes.last().zip(refusals.last()) else { continue };
        // A request is refused if another one removes its new learner, and so leaves nothing behind.
        let is_undone = change.kind == ConfChangeKind::AddLearner
            && refusals.iter().any(|it| matches!(it, AdminError::Refused(_)))
            && committed[at..]
                .iter()
                .any(|(_, it)| it.kind == ConfChangeKind::Remove && it.node == change.node);
        if !is_undone {
            return Err(format!(
                "the request to {} has failed with {error:?}, which promises no effect, but group {group} has \
                 committed {change:?} at index {index}",
                asked.what
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures_channel::oneshot;

    use super::*;
    use crate::fixtures::id;

    fn refused_addition(error: AdminError) -> Asked {
        Asked {
            what: "add node 2".to_owned(),
            group: 0,
            adds: Some(id(2)),
            removes: None,
            after: vec![Index::ZERO],
            answer: oneshot::channel().1,
            outcome: Some(Err(error)),
        }
    }

    #[test]
    fn any_of_several_refused_requests_may_have_added_a_learner_that_was_removed() {
        let change = |index, kind| (Index::new(index), ConfChangeSingle { kind, node: Some(id(2)) });
        let committed = [change(5, ConfChangeKind::AddLearner), change(6, ConfChangeKind::Remove)];
        let errors = [AdminError::Refused("removed".to_owned()), AdminError::NotDone("pending".to_owned())];
        let mut requests = errors.map(refused_addition);
        assert!(check(&requests[1..], 0, &committed).is_err());
        for _ in 0..2 {
            assert_eq!(check(&requests, 0, &committed), Ok(()));
            assert!(check(&requests, 0, &committed[..1]).is_err());
            requests.reverse();
        }
    }
}
