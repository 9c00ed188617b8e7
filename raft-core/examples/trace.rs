//! Prints an election and a write step by step: each input, the node's log lines, and each `Ready`.
//!
//! ```text
//! cargo run -p raft-core --features slog --example trace
//! ```
//!
//! A position such as `1/2` is a term and an index. The guide's chapter on logging explains the output.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt;
use std::hash::{BuildHasher, RandomState};

use raft_core::{Committed, Config, MemoryStorage, NodeId, Pending, RawNode};
use slog::{Drain, KV, Key, Level, Logger, OwnedKVList, Record, Serializer};

/// A node, and the names of the clients that wait for it.
type Server = (RawNode<MemoryStorage>, Pending<&'static str>);

fn main() -> Result<(), Box<dyn Error>> {
    let logger = Logger::root(Print.filter_level(Level::Debug).ignore_res(), slog::o!());
    let ids = [NodeId::try_from(1)?, NodeId::try_from(2)?, NodeId::try_from(3)?];
    let mut servers = BTreeMap::new();

    println!("== Three nodes bootstrap a cluster");
    for id in ids {
        let config = Config::new(id, RandomState::new().hash_one(id));
        let builder = RawNode::builder(config).logger(&logger);
        servers.insert(id, (builder.start(MemoryStorage::new_cluster(ids))?, Pending::new()));
    }

    println!("\n== Node 1 campaigns: pre-votes, then votes, then the first entry of its term");
    let (node, _) = servers.values_mut().next().ok_or("there is no node")?;
    node.campaign()?;
    settle(&mut servers)?;

    println!("\n== A client writes on node 1: the entry is stored, committed by a majority, and applied");
    let (node, pending) = servers.values_mut().next().ok_or("there is no node")?;
    pending.propose(node, "set x = 1".into(), "the client");
    settle(&mut servers)?;

    let is_done = |(node, pending): &Server| node.applied_index().get() == 2 && pending.is_empty();
    if servers.values().all(is_done) { Ok(()) } else { Err("the write wasn't applied on all nodes".into()) }
}

/// Delivers one message after another until none is in flight. No time passes, so all runs are alike.
fn settle(servers: &mut BTreeMap<NodeId, Server>) -> Result<(), Box<dyn Error>> {
    let mut network = VecDeque::new();
    loop {
        for (node, pending) in servers.values_mut() {
            while node.has_ready() {
                let mut ready = node.ready();
                println!("    node {}: {ready}", node.id());
                match ready.storage_error.take() {
                    Some(error) if error.is_fatal() => return Err(error.into()),
                    Some(error) => eprintln!("the log can't be read: {error}"),
                    None => {}
                }
                if let Some(loss) = ready.data_loss {
                    eprintln!("the disk has lost data, which the leader sends again: {loss:?}");
                }
                network.extend(ready.messages.drain(..));
                node.storage_mut().persist(&ready)?;
                network.extend(ready.persisted_messages.drain(..));
                pending.on_ready(&ready);
                for committed in ready.committed() {
                    match committed {
                        Committed::Entry(entry) => {
                            if let Some(client) = pending.on_entry(entry.position()) {
                                println!("    node {}: replies to {client}", node.id());
                            }
                        }
                        Committed::Snapshot(_) => return Err("this program has no snapshots".into()),
                    }
                }
                node.advance(ready)?;
            }
            if let Some((_, failure)) = pending.next_failed_write() {
                return Err(failure.into());
            }
        }
        let Some(message) = network.pop_front() else { return Ok(()) };
        println!("{message}");
        let (node, _) = servers.get_mut(&message.to).ok_or("the receiver is unknown")?;
        match node.step(message) {
            Err(error) if error.is_fatal() => return Err(error.into()),
            Err(error) => println!("    rejected: {error}"),
            Ok(()) => {}
        }
    }
}

/// Prints each record in one line. A server would use a drain such as slog-term or slog-json.
struct Print;

impl Drain for Print {
    type Ok = ();
    type Err = slog::Error;

    fn log(&self, record: &Record<'_>, context: &OwnedKVList) -> slog::Result {
        let mut fields = Fields(String::new());
        record.kv().serialize(record, &mut fields)?;
        context.serialize(record, &mut fields)?;
        println!("    {} {}:{}", record.level().as_str(), record.msg(), fields.0);
        Ok(())
    }
}

struct Fields(String);

impl Serializer for Fields {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        // slog passes the last field first.
        self.0.insert_str(0, &format!(" {key}={value}"));
        Ok(())
    }
}

#[test]
fn all_nodes_apply_the_write() {
    main().unwrap();
}
