//! Creates the threads of a node and connects them.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft_driver::disk::{Disk, LogReader, Marks};
use raft_driver::driver::{PROTOCOL, ReceivedCall};
use raft_driver::internal::neighbours::Neighbours;
use raft_driver::internal::new_uid;
use raft_driver::{GroupId, Machine, Uid};
use raft_proto::NodeId;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::disk_thread::DiskThread;
use super::error::StartError;
use super::event_loop::EventLoop;
use super::metrics::Measured;
use super::notices::Notices;
use super::pool::Pool;
use super::raft_threads::Queues;
use super::settings::Settings;
use super::shared_group::SharedGroup;
use super::starter::Starter;
use super::ticks::{Ticks, uptime};
use crate::transport::hello::Identity;
use crate::transport::{self, Transport};

/// The capacity of the queue of requests, and of that of messages from other nodes.
const QUEUE: usize = 8192;

/// The shortest time after which an unresponsive connection to another node is replaced.
const SHORTEST_PATIENCE: Duration = Duration::from_millis(500);

/// The parts of a node, before its threads run.
pub(super) struct Assembled<M: Machine> {
    pub(super) event_loop: EventLoop<M>,
    pub(super) disk_thread: DiskThread<M>,
    pub(super) queues: Queues<M>,
    pub(super) starter: Starter,
    pub(super) first: Arc<SharedGroup<M>>,
    /// The calls of followers.
    pub(super) calls: mpsc::Receiver<(Arc<SharedGroup<M>>, ReceivedCall)>,
}

/// Returns the identity of a node that doesn't know its cluster yet.
pub(super) fn identity(
    settings: &Settings,
    addr: String,
    directory: Uid,
    commands: u32,
) -> Result<Identity, StartError> {
    Ok(Identity {
        cluster: settings.cluster.clone(),
        cluster_uid: None,
        founding: false,
        your_directory: None,
        id: settings.node()?,
        directory,
        process: new_uid(),
        addr,
        service_addr: settings.service_addr.clone(),
        commands,
        silence_ms: 0,
        uptime_ms: 0,
        initial_voters: Vec::new(),
        relays: true,
        protocol: PROTOCOL,
    })
}

/// Returns the voters of a directory that is bootstrapped, but has no entry yet.
pub(super) fn unstarted_voters(log: &LogReader) -> Option<Vec<NodeId>> {
    let voters = raft_core::Storage::initial_state(log).ok()?.conf_state.voters;
    (log.last_index().is_zero() && !voters.is_empty()).then_some(voters)
}

/// Lets only one of the listed members begin a cluster by itself.
fn check_lone_bootstrap(settings: &Settings, log: &LogReader) -> Result<(), StartError> {
    let is_alone = unstarted_voters(log).is_some_and(|voters| voters.len() == 1);
    let Some((lowest, _)) = settings.members.range(..settings.id).next().filter(|_| is_alone) else {
        return Ok(());
    };
    Err(StartError::Options(format!(
        "{} was bootstrapped with this node alone, so it would begin a cluster without node {lowest}. It has no \
         data yet: delete it, and bootstrap each node with all members, or join. To begin alone, list only this \
         node at its first start",
        settings.data_dir.display()
    )))
}

/// Lets only one of the listed members begin a cluster from existing data.
fn check_first_start(settings: &Settings, marks: &Marks) -> Result<(), StartError> {
    if !marks.is_unstarted() {
        return Ok(());
    }
    let Some((lowest, _)) = settings.members.range(..settings.id).next() else {
        return marks.started().map_err(StartError::Disk);
    };
    Err(StartError::Options(format!(
        "{} begins a cluster of its own, so only one node may restore, recover or import. If node {lowest} or \
         another has done that, move this directory aside and join. Otherwise list only this node at its \
         first start",
        settings.data_dir.display()
    )))
}

/// Creates the state of both threads, with the first group.
pub(super) fn assemble<M: Machine>(
    settings: &Arc<Settings>,
    disk: Disk,
    listener: TcpListener,
    machine: M,
) -> Result<Assembled<M>, StartError> {
    let (node, directory) = (settings.node()?, disk.uid());
    let Disk { reader, writer, snapshots } = disk;
    check_lone_bootstrap(settings, &reader)?;
    check_first_start(settings, &snapshots.marks())?;
    let manifest = watch::Sender::new(snapshots.marks().manifest());
    let starter = Starter {
        settings: settings.clone(),
        node,
        directory,
        manifest,
        reader,
        snapshots: snapshots.clone(),
    };
    // Its configuration was set when the directory was created.
    let mut first = starter.start(GroupId::FIRST, Vec::new(), machine)?;
    starter.reader.groups().into_iter().for_each(|group| first.driver.on_group_begun(group));

    let own = identity(settings, settings.advertised(&listener)?, directory, M::KNOWN_COMMANDS)?;
    let members = settings.members.iter().filter_map(|(id, addr)| Some((NodeId::new(*id)?, addr.clone())));
    let members: BTreeMap<NodeId, String> = members.collect();
    // An unresponsive connection is replaced before the others elect a new leader.
    let patience = settings.tick.saturating_mul(settings.election_ticks).max(SHORTEST_PATIENCE);
    let (events, peers) = mpsc::channel(QUEUE);
    let (inbox, inputs) = mpsc::channel(QUEUE);
    let log = &settings.log;
    let connections = transport::Settings { own, tls: settings.load_tls()?, patience, members };
    let transport = Transport::start(connections, listener, events.clone(), snapshots.clone(), log);

    let measured = Measured::new();
    let (jobs, queued) = std::sync::mpsc::channel();
    let disk_thread = DiskThread {
        jobs: queued,
        next: VecDeque::new(),
        writer,
        snapshots: snapshots.clone(),
        transport: transport.clone(),
        inbox: inbox.clone(),
        peers: events,
        measured: measured.clone(),
        log: log.clone(),
        full_at: None,
    };
    let (calling, calls) = mpsc::channel(QUEUE);
    let mut event_loop = EventLoop {
        digests: Default::default(),
        pool: Pool::new(inbox.clone(), measured.clone()),
        to_apply: Vec::new(),
        calls: calling,
        groups: HashMap::new(),
        awake: BTreeSet::new(),
        due: Vec::new(),
        reader: starter.reader.clone(),
        neighbours: Neighbours::default(),
        snapshots,
        inbox,
        transport,
        jobs,
        writes: Vec::new(),
        is_write_urgent: false,
        notices: Notices::default(),
        measured,
        ticks: Ticks::new(settings.tick, uptime()),
        patience: u64::from(settings.election_ticks),
        disk_full: false,
        waiting: 0,
        log: log.clone(),
    };
    first.publish(&event_loop.transport);
    let shared = first.shared.clone();
    event_loop.add(first)?;
    Ok(Assembled { event_loop, disk_thread, queues: Queues { inputs, peers }, starter, first: shared, calls })
}
