//! Decides at a start whether the files of a state machine on disk fit the node's log.

use raft_disk::{GroupId, Uid};
use raft_proto::{Index, LogPosition, Term};

use crate::machine::Bookmark;

const REMEDY: &str = "If you have the right files, put them back. Otherwise keep the data directory and the \
                      state machine's files, which may be the last copy. If the other nodes have a healthy \
                      majority, move both aside, and start the node again. If they don't, begin a \
                      new cluster: recover it from the nodes' files, restore a backup, or import the \
                      state machine";

/// The facts about a group's log.
pub(super) struct Log<F> {
    pub(super) directory: Uid,
    pub(super) group: GroupId,
    /// The position of the latest snapshot, or zero.
    pub(super) snapshot: LogPosition,
    /// Whether that snapshot contains a state. It then came from a peer, and may not be installed yet.
    pub(super) has_state: bool,
    /// Returns the term of an entry after the snapshot, if the log has it.
    pub(super) term: F,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The log continues where the machine has stopped.
    Continue,
    /// The snapshot must be installed first.
    Install,
}

/// Compares a machine's bookmark with the log.
///
/// # Errors
/// Returns the problem and its remedy if commands would be applied twice or not at all.
pub(super) fn decide(
    machine: Option<Bookmark>,
    log: &Log<impl Fn(Index) -> Option<Term>>,
) -> Result<Start, String> {
    let position = machine.map_or(LogPosition::ZERO, |machine| machine.position);
    let (applied, cut) = (position.index, log.snapshot.index);
    if log.has_state && applied < cut {
        return Ok(Start::Install);
    }
    // An installed snapshot has the sender's bookmark until the next batch.
    let is_installed = log.has_state && position == log.snapshot;
    let is_own =
        machine.is_none_or(|machine| (machine.directory, machine.group) == (log.directory, log.group));
    let term = if applied == cut { Some(log.snapshot.term) } else { (log.term)(applied) };
    let problem = if !is_own && !is_installed {
        "the state machine's files belong to another node or group, or to a data directory that was lost"
            .to_owned()
    } else if applied < cut {
        format!(
            "the state machine's files are lost or outdated: they end at index {applied}, and the log \
             continues after index {cut}"
        )
    } else if term != Some(position.term) {
        format!(
            "the data directory is outdated: its log lacks entry {applied}, which the state machine has \
             applied"
        )
    } else {
        return Ok(Start::Continue);
    };
    Err(format!("{problem}. {REMEDY}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u64 = 1;
    const OTHER: u64 = 2;

    fn at(index: u64) -> LogPosition {
        LogPosition::new(Term::new(index.min(3)), Index::new(index))
    }

    /// Decides for a log with the entries after `cut`, up to index 20.
    fn start(machine: Option<(u64, LogPosition)>, cut: u64, has_state: bool) -> Result<Start, String> {
        let group = GroupId::FIRST;
        let term = |index: Index| (index.get() > cut && index.get() <= 20).then(|| at(index.get()).term);
        let machine = machine.map(|(owner, position)| Bookmark { directory: Uid(owner), group, position });
        decide(machine, &Log { directory: Uid(OWN), group, snapshot: at(cut), has_state, term })
    }

    #[test]
    fn a_machine_continues_anywhere_in_its_own_log() {
        assert_eq!(start(None, 0, false), Ok(Start::Continue));
        for index in [10, 15, 20] {
            assert_eq!(start(Some((OWN, at(index))), 10, false), Ok(Start::Continue));
            assert_eq!(start(Some((OWN, at(index))), 10, true), Ok(Start::Continue));
        }
    }

    #[test]
    fn an_interrupted_installation_is_repeated() {
        for machine in [None, Some((OWN, at(9))), Some((OTHER, at(5)))] {
            assert_eq!(start(machine, 10, true), Ok(Start::Install));
        }
        assert_eq!(start(Some((OTHER, at(10))), 10, true), Ok(Start::Continue));
    }

    #[test]
    fn files_that_do_not_fit_the_log_are_refused() {
        let other_term = LogPosition::new(Term::new(2), Index::new(15));
        for (machine, problem) in [
            (None, "they end at index 0"),
            (Some((OWN, at(9))), "they end at index 9"),
            (Some((OWN, at(21))), "lacks entry 21"),
            (Some((OWN, other_term)), "lacks entry 15"),
            (Some((OTHER, at(10))), "another node"),
            (Some((OTHER, at(15))), "another node"),
        ] {
            let refusal = start(machine, 10, false).unwrap_err();
            assert!(refusal.contains(problem) && refusal.ends_with(REMEDY), "{refusal}");
        }
    }
}
