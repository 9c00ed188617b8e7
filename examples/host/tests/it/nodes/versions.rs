//! Updates the nodes of a cluster one after the other to a program with a new command.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_host::disk::DiskError;
use raft_host::{
    Consistency, Host, Index, NodeId, Options, StartError, StateMachine, WriteError, WriteSnapshot,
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
