//! Decides whether a read waits, is tried again or ends. The carriers only wait.

use std::time::Duration;

use raft_core::ReadError;
use raft_proto::Index;

use super::condition::{Condition, Step};

/// The attempts to confirm one read. By default, it is retried until its deadline.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadAttempts {
    fail_fast: bool,
    single_attempt: bool,
    /// The error of the last attempt, or `NoLeader` while the first one waits.
    last: Option<ReadError>,
}

impl ReadAttempts {
    /// Sets whether the read ends on a removed node, in place of a retry.
    #[must_use]
    pub fn fail_fast(self, fail_fast: bool) -> ReadAttempts {
        ReadAttempts { fail_fast, ..self }
    }

    /// Sets whether the first attempt is the only one.
    #[must_use]
    pub fn single_attempt(self, single_attempt: bool) -> ReadAttempts {
        ReadAttempts { single_attempt, ..self }
    }

    /// Returns whether the first attempt begins at once. Otherwise [`resume`](ReadAttempts::resume) decides.
    pub fn begin(&mut self, now: Condition) -> bool {
        let begins = now.leader.is_some() || self.single_attempt;
        if !begins {
            self.last = Some(ReadError::NoLeader);
        }
        begins
    }

    /// Notes a failed attempt. Returns whether another one may succeed. Repeating a read is always safe.
    pub fn on_failed(&mut self, error: ReadError) -> bool {
        use ReadError::{Campaigning, LeaderChanged, NoLeader, TimedOut, TooManyPending};
        self.last = Some(error);
        matches!(error, NoLeader | Campaigning | LeaderChanged | TimedOut | TooManyPending)
            && !self.single_attempt
    }

    /// Returns the next step of a read that waits, and has this time `left`.
    pub fn resume(&self, now: Condition, left: Duration) -> Step {
        if (self.fail_fast && now.is_removed) || self.single_attempt {
            return Step::End;
        }
        Step::until_deadline(now.leader.is_none(), left)
    }

    /// Returns whether the read has waited for a leader, or an attempt has failed.
    pub(crate) fn has_waited(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the error of a read that ends while it has no attempt in flight.
    pub fn give_up(&self) -> ReadError {
        self.last.unwrap_or(ReadError::NoLeader)
    }

    /// Checks whether a stale read may see a state machine that has applied this index.
    ///
    /// # Errors
    /// Returns the error for a caller whose time is up. Any other caller waits for the data.
    pub fn confirm_stale(now: Condition, applied: Index) -> Result<(), ReadError> {
        match now.leader {
            _ if now.data.has_data(applied) => Ok(()),
            Some(_) => Err(ReadError::TimedOut),
            None => Err(ReadError::NoLeader),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: Duration = Duration::from_secs(1);

    /// Returns the step after a change of the leader.
    fn step(now: Condition, left: Duration) -> Step {
        let mut read = ReadAttempts::default().fail_fast(true);
        assert!(read.begin(Condition::following()) && read.on_failed(ReadError::LeaderChanged));
        assert_eq!(read.give_up(), ReadError::LeaderChanged);
        read.resume(now, left)
    }

    #[test]
    fn a_read_waits_for_a_leader_until_its_deadline() {
        let following = Condition::following();
        assert_eq!(step(following, TIME), Step::Attempt);
        assert_eq!(step(following.leaderless(), TIME / 1_000), Step::Wait);
        assert_eq!(step(following.leaderless(), Duration::ZERO), Step::End);
    }

    #[test]
    fn a_read_ends_on_a_removed_node_and_just_before_its_deadline() {
        assert_eq!(step(Condition::following().removed(), TIME), Step::End);
        assert_eq!(step(Condition::following(), TIME / 1_000), Step::End);
    }

    #[test]
    fn a_stale_read_needs_the_data_but_no_leader() {
        let (full, empty) = (Condition::following(), Condition::following().empty());
        assert_eq!(
            [full.leaderless(), empty, empty.leaderless()]
                .map(|it| ReadAttempts::confirm_stale(it, Index::ZERO)),
            [Ok(()), Err(ReadError::TimedOut), Err(ReadError::NoLeader)]
        );
    }
}
