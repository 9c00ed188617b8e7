//! A `Ready` as text, for logs and debugging.

use core::fmt;

use raft_proto::{Entry, HardState};

use super::Ready;
use crate::outcome::Overdue;
use crate::report::{DataLoss, SoftState, TransferOutcome};

/// Writes the fields that ask for work in one line, in the order in which you process them: the numbers of
/// messages and reads, and the positions of entries. To see the messages too, print each of them.
///
/// ```
/// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = NodeId::new(1).ok_or("node ids start at 1")?;
/// # let config = Config { pre_vote: false, ..Config::new(id, 42) };
/// # let mut node = RawNode::builder(config).start(MemoryStorage::new_cluster([id]))?;
/// node.campaign()?;
/// let ready = node.ready();
/// assert_eq!(ready.to_string(), "Ready 1: candidate, hard_state: term 1 vote 1 commit 0, must_sync");
/// # Ok(())
/// # }
/// ```
impl fmt::Display for Ready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ready {
            number,
            soft_state,
            read_states,
            dropped_reads,
            transfers,
            forwards,
            overdue,
            data_loss,
            snapshot_needed,
            storage_error,
            messages,
            snapshot,
            entries,
            hard_state,
            must_sync,
            persisted_messages,
            committed_entries,
            has_self_acks: _,
            earlier_state: _,
            commits_change: _,
            rewrites_entries: _,
        } = self;
        write!(f, "Ready {number}")?;
        let mut fields = Fields { f, separator: ": " };
        if let Some(SoftState { leader, role }) = soft_state {
            fields.add(format_args!("{role}"))?;
            if let Some(leader) = leader {
                fields.add(format_args!("leader: {leader}"))?;
            }
        }
        fields.count("read_states", read_states)?;
        fields.count("dropped_reads", dropped_reads)?;
        for TransferOutcome { to, end } in transfers {
            fields.add(format_args!("transfer to {to}: {end}"))?;
        }
        fields.count("forwards", forwards)?;
        if let Some(Overdue { through, .. }) = overdue {
            fields.add(format_args!("overdue: up to {through}"))?;
        }
        if let Some(DataLoss { acknowledged, last }) = data_loss {
            fields.add(format_args!("data_loss: the log ends at {last}, not {acknowledged}"))?;
        }
        if let Some(index) = snapshot_needed {
            fields.add(format_args!("snapshot_needed: {index}"))?;
        }
        if let Some(error) = storage_error {
            fields.add(format_args!("storage_error: {error}"))?;
        }
        fields.count("messages", messages)?;
        if let Some(snapshot) = snapshot {
            fields.add(format_args!("snapshot: {}", snapshot.position()))?;
        }
        fields.range("entries", entries.first(), entries.last())?;
        if let Some(HardState { term, vote, commit, catching_up }) = hard_state {
            let vote = vote.map_or(0, u64::from);
            let standing = if *catching_up { " catching_up" } else { "" };
            fields.add(format_args!("hard_state: term {term} vote {vote} commit {commit}{standing}"))?;
        }
        if *must_sync {
            fields.add(format_args!("must_sync"))?;
        }
        fields.count("persisted_messages", persisted_messages)?;
        fields.range("committed_entries", committed_entries.first(), committed_entries.last())
    }
}

/// Writes a list of fields.
struct Fields<'a, 'b> {
    f: &'a mut fmt::Formatter<'b>,
    /// The text before the next field.
    separator: &'static str,
}

impl Fields<'_, '_> {
    fn add(&mut self, field: fmt::Arguments<'_>) -> fmt::Result {
        self.f.write_str(core::mem::replace(&mut self.separator, ", "))?;
        self.f.write_fmt(field)
    }

    fn count<T>(&mut self, name: &str, list: &[T]) -> fmt::Result {
        if list.is_empty() { Ok(()) } else { self.add(format_args!("{name}: {}", list.len())) }
    }

    fn range(&mut self, name: &str, first: Option<&Entry>, last: Option<&Entry>) -> fmt::Result {
        let (Some(first), Some(last)) = (first, last) else { return Ok(()) };
        if first.index == last.index {
            return self.add(format_args!("{name}: {}", first.position()));
        }
        self.add(format_args!("{name}: {} to {}", first.position(), last.position()))
    }
}
