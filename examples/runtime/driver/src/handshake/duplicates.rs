//! Tells a second process with a member's id from a restart of that member.
//!
//! Both are refused at first, because the connection of a dead process can seem open for seconds. So a
//! refusal makes this node probe the process that is connected. A reply proves that both ran at the same
//! time, whatever the clocks and delays are.
//!
//! A process locks its data directory. So if both announce the same one, the refused process has a *clone*,
//! which lacks the member's later votes and entries. It is told so, and gives up its data. A duplicate with
//! another directory needs no such rule: it is empty, or the cluster has retired that directory.

use std::time::Duration;

use raft_disk::Uid;
use raft_proto::NodeId;

use super::identity::Identity;

/// The maximum number of refused processes that are remembered.
const MAX_REFUSED: usize = 16;

/// The last process that was refused at one address.
#[derive(Debug)]
struct Refused {
    id: NodeId,
    addr: String,
    process: Uid,
    has_same_directory: bool,
    /// The last process at this address that has run beside the member.
    proven: Option<Uid>,
    expires: Duration,
}

impl Refused {
    fn is_proven(&self) -> bool {
        self.proven == Some(self.process)
    }
}

/// The processes that this node has recently refused, because another with their id was connected.
#[derive(Debug, Default)]
pub(crate) struct Duplicates(Vec<Refused>);

impl Duplicates {
    /// Notes a refusal, while a process with this `directory` is connected. Returns the number of the probe
    /// to send to that one, if any.
    pub(crate) fn on_refused(&mut self, other: &Identity, directory: Uid, expires: Duration) -> Option<u64> {
        let earlier = self.0.extract_if(.., |it| it.id == other.id && it.addr == other.addr).next();
        let proven = earlier.and_then(|it| it.proven);
        // No reply with this number can be older than the refused process.
        let probe = (proven != Some(other.process)).then_some(other.process.0);
        self.0.truncate(MAX_REFUSED - 1);
        self.0.push(Refused {
            id: other.id,
            addr: other.addr.clone(),
            process: other.process,
            has_same_directory: other.directory == directory,
            proven,
            expires,
        });
        probe
    }

    /// Handles a reply of a connected process. Returns the address of a duplicate that wasn't known before.
    pub(crate) fn on_reply(&mut self, from: NodeId, number: u64) -> Option<&str> {
        let refused = self.0.iter_mut().find(|it| it.id == from && it.process.0 == number)?;
        refused.proven.replace(refused.process).is_none().then_some(&refused.addr)
    }

    /// Handles that another process has taken a member's place. Its replies say nothing about the past.
    pub(crate) fn on_replaced(&mut self, id: NodeId, process: Uid) {
        self.0.retain(|it| it.id != id || (it.is_proven() && it.process != process));
    }

    pub(crate) fn expire(&mut self, now: Duration) {
        self.0.retain(|it| now < it.expires);
    }

    /// Returns the processes that have a clone of a member's directory.
    pub(crate) fn clones(&self) -> impl Iterator<Item = Uid> {
        self.0.iter().filter(|it| it.has_same_directory && it.is_proven()).map(|it| it.process)
    }

    /// Names all duplicates for the operator, if there are any.
    pub(crate) fn describe(&self) -> Option<String> {
        let proven = self.0.iter().filter(|it| it.proven.is_some());
        let mut all: Vec<String> =
            proven.map(|it| format!("node {} runs twice, and is refused at {}", it.id, it.addr)).collect();
        all.sort();
        (!all.is_empty()).then(|| format!("{}: stop one of the processes", all.join("; ")))
    }
}
