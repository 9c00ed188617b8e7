//! The state machine. Its snapshots stay in memory.

use std::fmt::{self, Display};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{BasicNode, EntryPayload, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Serialize};

/// A command, whose bytes are ignored.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Increment(pub Bytes);

impl Display for Increment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("increment")
    }
}

openraft::declare_raft_types!(pub Types: D = Increment, R = u64, Node = BasicNode);

/// The state machine, which counts commands. Clones share it.
#[derive(Clone, Default)]
pub struct Counter(Arc<Mutex<CounterData>>);

#[derive(Default)]
struct CounterData {
    count: u64,
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
    snapshot: Option<Stored>,
}

/// A snapshot contains the count.
pub type Stored = SnapshotOf<Types, u64>;

impl Counter {
    pub fn count(&self) -> u64 {
        self.data().count
    }

    fn data(&self) -> MutexGuard<'_, CounterData> {
        self.0.lock().unwrap()
    }
}

impl RaftSnapshotBuilder<Types> for Counter {
    type SnapshotData = u64;

    async fn build_snapshot(&mut self) -> io::Result<Stored> {
        let mut data = self.data();
        let meta =
            SnapshotMetaOf::<Types> { last_log_id: data.applied, last_membership: data.membership.clone() };
        let snapshot = Stored { meta, snapshot: data.count };
        data.snapshot = Some(snapshot.clone());
        Ok(snapshot)
    }
}

impl RaftStateMachine<Types> for Counter {
    type SnapshotData = u64;
    type SnapshotBuilder = Counter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let data = self.data();
        Ok((data.applied, data.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, answer)) = entries.try_next().await? {
            let mut data = self.data();
            data.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(_) => data.count += 1,
                EntryPayload::Membership(members) => {
                    data.membership = StoredMembership::new(Some(entry.log_id), members);
                }
                EntryPayload::Blank => {}
            }
            if let Some(answer) = answer {
                answer.send(data.count);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Counter {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, count: u64) -> io::Result<()> {
        let mut data = self.data();
        data.count = count;
        data.applied = meta.last_log_id;
        data.membership = meta.last_membership.clone();
        data.snapshot = Some(Stored { meta: meta.clone(), snapshot: count });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Stored>> {
        Ok(self.data().snapshot.clone())
    }
}
