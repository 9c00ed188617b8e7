//! Decides whether a node that connects belongs to this cluster, and is who it says.

mod claims;
mod duplicates;
mod first_start;
pub mod hello;
mod identity;
mod known;
mod outage;
mod refusal;
mod successor;

pub(crate) use claims::Claims;
pub(crate) use duplicates::Duplicates;
pub use first_start::Finding;
pub(crate) use first_start::FirstStart;
pub use identity::Identity;
pub use known::Known;
pub use outage::{Outage, Refusals};
pub use refusal::{Code, Refusal, Rejection, VERSION};
pub(crate) use successor::Successor;

/// The maximum number of nodes that are connected without being members.
pub const MAX_GUESTS: usize = 16;

impl Identity {
    /// Checks that the other node belongs to the same cluster, and is who it says.
    ///
    /// # Errors
    /// Returns the reason for refusing the other node.
    pub fn check(&self, other: &Identity, known: &Known) -> Result<(), Refusal> {
        if self.cluster != other.cluster {
            let (own, other) = ((self.id, self.cluster.clone()), (other.id, other.cluster.clone()));
            return Err(Refusal::OtherCluster { own, other });
        }
        if let (Some(own), Some(theirs)) = (known.cluster, other.cluster_uid)
            && own != theirs
        {
            if known.is_undecided {
                return Err(Refusal::Undecided(self.id));
            }
            if known.book.predecessors.contains(&theirs) {
                return Err(Refusal::Replaced { successor: self.id, other: other.id });
            }
            return Err(Refusal::OtherData { own: (self.id, own), other: (other.id, theirs) });
        }
        if known.is_founding() && !known.has_founder(other.id) && other.your_directory != Some(self.directory)
        {
            return Err(Refusal::OwnHistory { founder: self.id, other: other.id });
        }
        // This node may not know yet that the other one has a new directory, so refuse only what was
        // replaced.
        if known.book.is_retired(other.directory) {
            return Err(Refusal::OtherDirectory(other.id));
        }
        if known.clones.contains(&other.process) {
            return Err(Refusal::Cloned(other.id));
        }
        Ok(())
    }

    /// Checks a node that connects now. Unlike [`check`](Identity::check), this relies on what the other node
    /// says about its present state.
    pub fn admit(&self, other: &Identity, known: &Known) -> Result<(), Refusal> {
        self.check(other, known)?;
        if !known.has_had_leader && known.is_older_than(other) {
            return Err(Refusal::OlderCopy { own: self.id, witness: other.id });
        }
        // The log doesn't have the initial voters, so the nodes would count different majorities forever.
        let (own, theirs) = (known.initial_voters(), &other.initial_voters);
        if !own.is_empty() && !theirs.is_empty() && own != *theirs {
            return Err(Refusal::OtherVoters(self.id, other.id));
        }
        // The founders of two clusters can have the same ids, so the other node's own check isn't enough.
        if other.founding && known.cluster.is_some() && !known.has_member(other) {
            return Err(Refusal::OwnHistory { founder: other.id, other: self.id });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::identity;

    #[test]
    fn other_voters_are_a_change_even_with_the_same_book() {
        let (own, mut known, book) = (identity(2), Known::default(), Default::default());
        let state = raft_proto::ConfState::of_voters([own.id]);
        assert_eq!([(); 2].map(|()| known.set_members(&own, &state, &book)), [true, false]);
    }
}
