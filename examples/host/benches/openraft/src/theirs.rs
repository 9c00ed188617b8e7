//! Three nodes of openraft. Their network calls the other node's methods.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Display};
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::{Stream, TryStreamExt};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{
    Config, EntryPayload, Raft, RaftLogReader, RaftSnapshotBuilder, SnapshotPolicy, StoredMembership,
};

use crate::{KEEP, SNAPSHOT_EVERY};

/// An empty command.
#[derive(Clone, Debug)]
pub struct Increment;

impl Display for Increment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("increment")
    }
}

/// The number of commands that were applied.
#[derive(Clone, Debug)]
pub struct Count(u64);

openraft::declare_raft_types!(pub Types: D = Increment, R = Count, Node = ());

/// The log in memory. Clones share it.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<LogData>>);

#[derive(Default)]
struct LogData {
    vote: Option<VoteOf<Types>>,
    entries: BTreeMap<u64, EntryOf<Types>>,
    purged: Option<LogIdOf<Types>>,
}

impl Log {
    fn data(&self) -> MutexGuard<'_, LogData> {
        self.0.lock().unwrap()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self.data().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.data().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let data = self.data();
        let last = data.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: data.purged, last_log_id: last.or(data.purged) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.data().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
        I::IntoIter: Send,
    {
        self.data().entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        done.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.data().entries.split_off(&last.map_or(0, |last| last.index + 1));
        Ok(())
    }

    async fn purge(&mut self, to: LogIdOf<Types>) -> io::Result<()> {
        let mut data = self.data();
        data.purged = Some(to);
        data.entries = data.entries.split_off(&(to.index + 1));
        Ok(())
    }
}

/// The state machine, which counts commands. Clones share it.
#[derive(Clone, Default)]
struct Counter(Arc<Mutex<CounterData>>);

#[derive(Default)]
struct CounterData {
    count: u64,
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
    snapshot: Option<Stored>,
}

/// A snapshot contains the count.
type Stored = SnapshotOf<Types, u64>;

impl Counter {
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
                EntryPayload::Normal(Increment) => data.count += 1,
                EntryPayload::Membership(members) => {
                    data.membership = StoredMembership::new(Some(entry.log_id), members);
                }
                EntryPayload::Blank => {}
            }
            if let Some(answer) = answer {
                answer.send(Count(data.count));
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

type Node = Raft<Types, Counter>;

/// Finds the other nodes. Clones share the table.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<BTreeMap<u64, Node>>>);

/// A connection to a node.
struct Connection(Node);

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, to: u64, (): &()) -> Connection {
        Connection(self.0.lock().unwrap()[&to].clone())
    }
}

/// A node returns an error only if it has stopped.
fn stopped(error: impl Display) -> Unreachable<Types> {
    Unreachable::from_string(error)
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(self.0.append_entries(request).await.map_err(stopped)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.0.vote(request).await.map_err(stopped)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Stored,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.0.install_full_snapshot(vote, snapshot).await.map_err(stopped)?)
    }
}

#[derive(Clone)]
pub struct Cluster {
    leader: Node,
    all: Vec<(Node, Counter)>,
}

impl crate::Cluster for Cluster {
    async fn start() -> Cluster {
        // The settings of openraft's benchmark.
        let config = Config {
            election_timeout_min: 200,
            election_timeout_max: 2_000,
            purge_batch_size: 1_024,
            max_payload_entries: 1_024,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
            max_in_snapshot_log_to_keep: KEEP,
            ..Config::default()
        };
        let config = Arc::new(config.validate().unwrap());
        let network = Network::default();
        let mut all = Vec::new();
        for id in 1..=3 {
            let counter = Counter::default();
            let node = Raft::new(id, config.clone(), network.clone(), Log::default(), counter.clone());
            let node = node.await.unwrap();
            network.0.lock().unwrap().insert(id, node.clone());
            all.push((node, counter));
        }
        let leader = all[0].0.clone();
        leader.initialize(BTreeMap::from([(1, ()), (2, ()), (3, ())])).await.unwrap();
        for (node, _) in &all {
            // The members are the first entry, and the leader's empty one the second.
            let limit = Some(Duration::from_secs(10));
            node.wait(limit).applied_index_at_least(Some(1), "the leader's first entry").await.unwrap();
        }
        Cluster { leader, all }
    }

    async fn write(&self) -> u64 {
        self.leader.client_write(Increment).await.expect("the leader stays the same").data.0
    }

    async fn stop(self, applied: u64) {
        while self.all.iter().any(|(_, counter)| counter.data().count < applied) {
            tokio::task::yield_now().await;
        }
        for (node, _) in self.all {
            node.shutdown().await.unwrap();
        }
    }
}
