//! Quorums (§5.2, §5.4.2; thesis §4.3): pure arithmetic on sets of voters, without messages, terms or roles.

mod joint;
mod majority;
mod promises;
#[cfg(test)]
mod tests;

pub use joint::JointQuorum;
pub use majority::MajorityQuorum;
pub(crate) use majority::{median, sorted};
pub(crate) use promises::Electorate;

/// The result of an election so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteResult {
    /// A quorum has granted its vote.
    Won,
    /// A quorum can no longer be reached.
    Lost,
    /// More votes are needed to decide.
    Pending,
}
