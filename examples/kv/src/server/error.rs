//! The reasons why a request isn't served. Each protocol has its own words for them.

use std::fmt;

use raft_core::ReadError;
use raft_host::driver::role_name;
use raft_host::{View, WriteError};

/// The reason why a request wasn't served, or may not have been.
#[derive(Clone, Debug)]
pub(super) enum Error {
    /// Nothing was done, because no leader is known or reachable.
    NoLeader(String),
    /// Nothing was done, because this node is empty, catches up or replays its log.
    NoData,
    /// Nothing was done, because this node isn't a member of the cluster.
    Removed,
    /// A write failed. The error says whether it may still take effect.
    Write(WriteError),
    /// A read wasn't confirmed.
    Read(ReadError),
    /// Nothing was done, because too many large responses or backups are in flight.
    Busy,
    /// Nothing was done, because the store is full or its alarm was raised.
    Full,
    /// Nothing was done, because the nodes have no room for a larger store, for this reason.
    NoRoom(String),
    /// The store or a limit refuses the request.
    Refused(raft_etcd::Error),
}

impl Error {
    /// Explains why a node with this view can't reach a leader.
    pub(super) fn no_leader(view: View) -> Error {
        Error::NoLeader(match view.leader {
            Some(leader) => format!("the leader, node {leader}, can't be reached from this node"),
            None => {
                format!("no leader is known; this node is a {} in term {}", role_name(view.role), view.term)
            }
        })
    }

    /// Reports an answer of another kind than the command.
    pub(super) fn mismatch() -> Error {
        let text = "the state machine refused the command; this is a bug in the server";
        Error::Refused(raft_etcd::Error::new(raft_etcd::Code::Internal, text))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::NoLeader(why) => f.write_str(why),
            Error::NoData => f.write_str("this node doesn't have the data yet; use another node"),
            Error::Removed => f.write_str("this node is not a member of the cluster"),
            Error::Write(error) => error.fmt(f),
            Error::Read(ReadError::LeasesAreOff) => {
                f.write_str("lease reads are off; they need a larger --election-ticks")
            }
            Error::Read(error) => error.fmt(f),
            Error::Busy => f.write_str("too many large responses are in flight; try again later"),
            Error::Full => f.write_str(
                "the store accepts no more values; delete keys, or check and raise its limit with `raft-kv limit`",
            ),
            Error::NoRoom(why) => f.write_str(why),
            Error::Refused(error) => error.fmt(f),
        }
    }
}

impl From<raft_etcd::Error> for Error {
    fn from(error: raft_etcd::Error) -> Error {
        Error::Refused(error)
    }
}
