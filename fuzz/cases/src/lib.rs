//! The size of the slow tests with random inputs.

/// Returns a third of a number of cases or seeds, or all of them if `RAFT_ALL_CASES` is set, as in CI and for
/// mutants.
pub fn of(all: u64) -> u64 {
    if std::env::var_os("RAFT_ALL_CASES").is_some() { all } else { all / 3 }
}
