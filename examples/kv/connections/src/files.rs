//! Divides the files that this process may open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of open files that connections can't use up: for the data directory, Raft and snapshots.
const OWN: usize = 256;
/// The number of files to ask for if the system reports no limit, or refuses the one that it reports.
const MANY: u64 = 1 << 20;

/// The number of connections of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shares {
    /// Slots for any client.
    pub(super) clients: usize,
    /// Slots for vital requests, and for refusing the others.
    pub(super) reserved: usize,
    /// See [`outgoing`].
    outgoing: [usize; 2],
}

impl Shares {
    /// Raises the limit on open files as far as this process may, and divides it.
    pub(super) fn of_process() -> Shares {
        let limit = getrlimit(Resource::Nofile);
        let set = |files| setrlimit(Resource::Nofile, Rlimit { current: Some(files), ..limit }).is_ok();
        Shares::of(usize::try_from(raise(limit, set)).unwrap_or(usize::MAX))
    }

    fn of(files: usize) -> Shares {
        let files = files.saturating_sub(OWN);
        let reserved = (files / 8).clamp(8, 256);
        let outgoing = [(files / 16).clamp(8, 512), (files / 16).clamp(4, 512)];
        let clients = files.saturating_sub(reserved + outgoing[0] + outgoing[1]).max(16);
        Shares { clients, reserved, outgoing }
    }
}

/// Returns the number of connections that this process may open to other nodes: for requests, and for
/// `/watch`. A client that watches needs one for each node, so these have a limit of their own.
pub fn outgoing() -> [usize; 2] {
    Shares::of_process().outgoing
}

/// Returns the highest limit that `set` accepts, or the current one. macOS reports no maximum, but has one.
fn raise(limit: Rlimit, mut set: impl FnMut(u64) -> bool) -> u64 {
    let current = limit.current.unwrap_or(MANY);
    let halves = std::iter::successors(limit.maximum.or(Some(MANY)), |files| Some((files / 2).min(MANY)));
    halves.take_while(|files| *files > current).find(|files| set(*files)).unwrap_or(current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_open_files() {
        for (files, clients, reserved, outgoing) in [
            (0, 16, 8, [8, 4]),
            (1024, 576, 96, [48, 48]),
            (65_536, 64_000, 256, [512, 512]),
            (1 << 20, 1_047_040, 256, [512, 512]),
        ] {
            assert_eq!(Shares::of(files), Shares { clients, reserved, outgoing }, "{files}");
        }
    }

    #[test]
    fn the_limit_is_raised_although_the_system_refuses_its_own_maximum() {
        let limit = |maximum| Rlimit { current: Some(256), maximum };
        assert_eq!(raise(limit(Some(20_000)), |_| true), 20_000);
        assert_eq!(raise(limit(None), |files| files <= 10_240), 8192);
        assert_eq!(raise(limit(Some(u64::MAX / 2)), |files| files <= 10_240), 8192);
        assert_eq!(raise(limit(None), |_| false), 256);
    }
}
