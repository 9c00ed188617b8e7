//! Updates the nodes of a cluster one after the other to a program with a new command.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_host::disk::DiskError;
use raft_host::{
    AdminError, Consistency, GroupId, Host, Index, NodeId, Options, StartError, StateMachine, WriteError,
    WriteSnapshot,
};

use super::{LIMIT, addresses};

/// A sum, in a program that knows these versions of commands. Version 2 brought the subtraction.
struct Sum<const KNOWN: u32>(i64);

impl<const KNOWN: u32> StateMachine for Sum<KNOWN> {
    type Output = i64;
    const COMMAND_VERSION: u32 = KNOWN;

    fn check(&self, command: &Bytes) -> Result<(), String> {
        match &command[..] {
            b"+" => Ok(()),
            b"-" if KNOWN >= 2 => Ok(()),
            _ => Err(format!("unknown command {command:?}")),
        }
    }

    fn apply(&mut self, _: Index, command: &Bytes) -> i64 {
        self.0 += if command == "+" { 1 } else { -1 };
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let sum = self.0;
        Box::new(move |to| to.write_all(&sum.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Sum<KNOWN>> {
        let mut sum = [0; 8];
        from.read_exact(&mut sum)?;
        Ok(Sum(i64::from_be_bytes(sum)))
    }
}

/// A node with the old or the new program.
enum Program {
    Old(Host<Sum<1>>),
    New(Host<Sum<2>>),
}

impl Program {
    async fn start(dir: &Path, id: u64, members: &[(u64, String)], is_new: bool) -> Program {
        let listen = members.iter().find(|member| member.0 == id).unwrap().1.clone();
        let options = Options::new(id, dir.join(id.to_string())).listen(listen).new_cluster(members.to_vec());
        // Only an election may leave the outcome of a write unknown.
        let options = Options { timeout: LIMIT, ..options };
        let start = Instant::now();
        loop {
            let started = if is_new {
                crate::start(options.clone(), Sum(0)).await.map(Program::New)
            } else {
                crate::start(options.clone(), Sum(0)).await.map(Program::Old)
            };
            match started {
                Ok(node) => return node,
                // The connections of the node before it may still be closing.
                Err(StartError::Disk(DiskError::Locked { .. })) if start.elapsed() < LIMIT => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    fn leader(&self) -> Option<NodeId> {
        match self {
            Program::Old(host) => host.view().leader,
            Program::New(host) => host.view().leader,
        }
    }

    async fn transfer(&self, to: u64) {
        let (to, deadline) = (NodeId::new(to), tokio::time::Instant::now() + Duration::from_secs(5));
        // Fails while another change is in progress. Then the next attempt succeeds.
        let _ = match self {
            Program::Old(host) => host.transfer(to, deadline).await,
            Program::New(host) => host.transfer(to, deadline).await,
        };
    }

    async fn write(&self, command: &'static str) -> Result<i64, WriteError> {
        match self {
            Program::Old(host) => host.write(command).await,
            Program::New(host) => host.write(command).await,
        }
    }

    async fn sum(&self) -> i64 {
        let start = Instant::now();
        loop {
            let read = match self {
                Program::Old(host) => host.read(Consistency::Linearizable, |sum| sum.0).await,
                Program::New(host) => host.read(Consistency::Linearizable, |sum| sum.0).await,
            };
            match read {
                Ok(sum) => return sum,
                // The leader has just changed.
                Err(error) => assert!(start.elapsed() < LIMIT, "{error}"),
            }
        }
    }

    async fn stop(self) {
        match self {
            Program::Old(host) => host.stop().await.unwrap(),
            Program::New(host) => host.stop().await.unwrap(),
        }
    }
}

/// Waits until all nodes know that this one leads.
async fn lead(nodes: &BTreeMap<u64, Program>, id: u64) {
    let start = Instant::now();
    while nodes.values().any(|node| node.leader() != NodeId::new(id)) {
        assert!(start.elapsed() < LIMIT, "node {id} doesn't become the leader");
        if let Some(leader) = nodes[&id].leader() {
            nodes[&leader.get()].transfer(id).await;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Applies a command exactly once through this node, which leads again after any election. Returns the sum.
async fn write(nodes: &BTreeMap<u64, Program>, id: u64, command: &'static str) -> i64 {
    let (start, before) = (Instant::now(), nodes[&id].sum().await);
    loop {
        match nodes[&id].write(command).await {
            Ok(sum) => return sum,
            Err(error) => assert!(start.elapsed() < LIMIT, "{error}"),
        }
        lead(nodes, id).await;
        let sum = nodes[&id].sum().await;
        if sum != before {
            return sum;
        }
    }
}

/// Adds one through this node. The new program does it with a new command if all nodes know that: it
/// subtracts one, then adds two. Returns the sum and the version of the commands.
async fn add(nodes: &BTreeMap<u64, Program>, id: u64) -> (i64, u32) {
    let version = match &nodes[&id] {
        Program::Old(_) => 1,
        Program::New(host) => host.command_version(),
    };
    if version >= 2 {
        write(nodes, id, "-").await;
        write(nodes, id, "+").await;
    }
    (write(nodes, id, "+").await, version)
}

#[tokio::test]
async fn old_nodes_continue_beside_a_new_leader_that_knows_more_commands() {
    let (dir, members) = (tempfile::tempdir().unwrap(), addresses::free(3));
    let mut nodes = BTreeMap::new();
    for id in 1..=3 {
        nodes.insert(id, Program::start(dir.path(), id, &members, false).await);
    }
    let mut sum = 0;
    // The second node goes back to the old program once.
    for (id, is_new) in [(1, true), (2, true), (2, false), (2, true), (3, true)] {
        nodes.remove(&id).unwrap().stop().await;
        nodes.insert(id, Program::start(dir.path(), id, &members, is_new).await);
        for leader in [id, 1] {
            lead(&nodes, leader).await;
            sum += 1;
            let (now, version) = add(&nodes, leader).await;
            assert_eq!(now, sum);
            assert!(version == 1 || id == 3, "node 3 has the old program");
        }
        for node in nodes.values() {
            assert_eq!(node.sum().await, sum);
        }
    }
    let start = Instant::now();
    loop {
        sum += 1;
        let (now, version) = add(&nodes, 1).await;
        assert_eq!(now, sum);
        if version == 2 {
            break;
        }
        assert!(start.elapsed() < LIMIT, "the new command isn't used");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for node in nodes.values() {
        assert_eq!(node.sum().await, sum);
    }
    for node in nodes.into_values() {
        node.stop().await;
    }
}

#[tokio::test]
async fn an_old_leader_refuses_the_new_command_of_a_follower() {
    let (dir, members) = (tempfile::tempdir().unwrap(), addresses::free(3));
    let mut nodes = BTreeMap::new();
    for id in 1..=3 {
        nodes.insert(id, Program::start(dir.path(), id, &members, id == 3).await);
    }
    lead(&nodes, 1).await;
    let Program::New(new) = &nodes[&3] else { panic!("node 3 runs the old program") };
    let new = new.clone().with_forwarding();
    let (unknown, known) = tokio::join!(new.write("-"), new.write("+"));
    assert!(
        matches!(&unknown, Err(WriteError::Refused(why)) if why.contains("unknown command")),
        "{unknown:?}"
    );
    assert_eq!(known, Ok(1));
    let confirmed = new.confirm_upgrade((Instant::now() + LIMIT).into()).await;
    assert!(matches!(&confirmed, Err(AdminError::Refused(why)) if why.contains("node 3")), "{confirmed:?}");
    for node in nodes.into_values() {
        node.stop().await;
    }
}

/// Starts the only node of a cluster and its second group. Returns once both could have raised their version.
async fn alone<const KNOWN: u32>(dir: &Path, is_manual: bool) -> Result<[Host<Sum<KNOWN>>; 2], String> {
    let options = Options { tick: Duration::from_millis(5), timeout: LIMIT, ..Options::new(1, dir) };
    let started = crate::builder(options).manual_upgrades(is_manual).start(Sum(0)).await;
    let node = started.map_err(|error| error.to_string())?;
    if node.confirm(Consistency::Linearizable).await.is_err() {
        node.ended().await?;
    }
    // A new group gets its identity in the tick in which a leader also decides about the version.
    let new = GroupId(1 + node.write("+").await.unwrap() as u64);
    let group = node.group(new, NodeId::new(1), Sum(0)).await.unwrap();
    let start = Instant::now();
    while group.cluster_uid().and(node.cluster_uid()).is_none() {
        assert!(start.elapsed() < LIMIT, "the group gets no identity");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok([node, group])
}

#[tokio::test]
async fn a_node_can_be_rolled_back_until_its_upgrade_is_confirmed() {
    async fn stop_at_version<const KNOWN: u32>(groups: [Host<Sum<KNOWN>>; 2], version: u32) {
        assert_eq!(groups.each_ref().map(Host::command_version), [version; 2]);
        groups[0].stop().await.unwrap();
    }
    let (dir, deadline) = (tempfile::tempdir().unwrap(), Instant::now() + LIMIT);
    let dir = dir.path();
    stop_at_version(alone::<1>(dir, false).await.unwrap(), 1).await;
    stop_at_version(alone::<2>(dir, true).await.unwrap(), 1).await;
    let old = alone::<1>(dir, false).await.unwrap();
    assert!(matches!(old[1].hold_upgrade(deadline.into()).await, Err(AdminError::Refused(_))));
    old[0].hold_upgrade(deadline.into()).await.unwrap();
    stop_at_version(old, 1).await;

    let new = alone::<2>(dir, false).await.unwrap();
    assert!(new[0].is_upgrade_held() && new.iter().all(|group| group.command_version() == 1));
    new[0].confirm_upgrade(deadline.into()).await.unwrap();
    while new[1].command_version() == 1 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!new[0].is_upgrade_held());
    stop_at_version(new, 2).await;
    let refusal = alone::<1>(dir, false).await.unwrap_err();
    assert!(refusal.contains("the cluster uses version 2"), "{refusal}");
}
