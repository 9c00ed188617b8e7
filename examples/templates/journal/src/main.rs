//! A replicated journal on a bare `RawNode` and `DiskStorage`. `server.rs` has the event loop.
//!
//! ```console
//! cargo run -p raft-example-journal -- bootstrap data
//! cargo run -p raft-example-journal -- start data one two
//! cargo run -p raft-example-journal -- start data three
//! ```
//!
//! `bootstrap` prepares three voters in subdirectories of `data`. `start` runs them and a fourth node that
//! joins, appends the words and prints the journal. A queue stands in for the network and the clock.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use raft_core::{ConfChangeV2, ConfState, Config, NodeId, SnapshotStatus};
use raft_disk::{DiskStorage, Identity, Options, Outgoing};
use raft_example_journal::server::{Input, Output, Result, Server};
use raft_example_journal::state::Journal;

/// Low enough to see snapshot files. A real service takes a snapshot after thousands of entries.
const SNAPSHOT_EVERY: u64 = 4;
const MAX_TICKS: usize = 1_000;
const USAGE: &str = "usage: journal bootstrap DIRECTORY, or journal start DIRECTORY [WORD]...";

fn main() -> Result<()> {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [verb, dir] if verb == "bootstrap" => Cluster::bootstrap(Path::new(dir))?,
        [verb, dir, words @ ..] if verb == "start" => {
            print!("{}", Cluster::start(Path::new(dir))?.append(words)?)
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

fn identity(id: NodeId) -> Identity {
    Identity { node: id, cluster: "journal".to_owned() }
}

/// Prepares the directory of an initial voter. Only the operator's command calls this.
fn bootstrap(dir: &Path, id: NodeId, voters: &[NodeId]) -> Result<()> {
    Ok(DiskStorage::bootstrap(dir, &identity(id), ConfState::of_voters(voters.iter().copied()))?)
}

fn start(dir: &Path, id: NodeId) -> Result<Server> {
    let mut disk = DiskStorage::open(dir, &identity(id), Options::default())?;
    disk.set_streaming(true);
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.read(true).write(true).create(true).truncate(true).open(dir.join("journal"))?;
    let mut config = Config::new(id, RandomState::new().hash_one(id));
    // The transport reports the end of each stream, so the leader needn't guess when a long one has failed.
    config.snapshot_retry_ticks = 36_000;
    Server::start(config, disk, Journal::new(file), SNAPSHOT_EVERY)
}

struct Cluster(BTreeMap<NodeId, Server>);

impl Cluster {
    fn bootstrap(dir: &Path) -> Result<()> {
        let voters: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
        voters.iter().try_for_each(|id| bootstrap(&dir.join(id.to_string()), *id, &voters))
    }

    fn start(dir: &Path) -> Result<Cluster> {
        if !dir.exists() {
            return Err(format!("{} doesn't exist: create a cluster with `bootstrap`", dir.display()).into());
        }
        let (mut cluster, learner) = (Cluster(BTreeMap::new()), NodeId::try_from(4)?);
        for id in (1..=4).filter_map(NodeId::new) {
            cluster.0.insert(id, start(&dir.join(id.to_string()), id)?);
        }
        let leader = cluster.leader()?;
        if !cluster.0[&leader].node.membership().contains(learner) {
            cluster.deliver(leader, Input::Change(0, ConfChangeV2::add_learner(learner)))?;
        }
        Ok(cluster)
    }

    /// Appends a line for each word, on each node in turn, and reads the journal.
    fn append(&mut self, words: &[String]) -> Result<String> {
        let leader = self.leader()?;
        let ids: Vec<NodeId> = self.0.keys().copied().collect();
        for ((request, word), id) in (1..).zip(words).zip(ids.into_iter().cycle()) {
            self.deliver(id, Input::Write(request, format!("{word}\n").into()))?;
        }
        Ok(String::from_utf8(self.deliver(leader, Input::Read(0))?)?)
    }

    /// Ticks until there is a leader, and all members have applied its log.
    fn leader(&mut self) -> Result<NodeId> {
        let ids: Vec<NodeId> = self.0.keys().copied().collect();
        for id in ids.iter().cycle().take(MAX_TICKS) {
            self.deliver(*id, Input::Tick)?;
            let node = &self.0[id].node;
            let is_current = |peer| self.0[&peer].node.applied_index() == node.inspect().last_index();
            if node.leader() == Some(*id) && node.membership().members().into_iter().all(is_current) {
                return Ok(*id);
            }
        }
        Err("there is no leader: create the cluster with `bootstrap`".into())
    }

    /// Delivers an input and all messages that it causes. Returns the result if it is a read.
    fn deliver(&mut self, to: NodeId, input: Input) -> Result<Vec<u8>> {
        let (mut queue, mut result) = (VecDeque::from([(to, input)]), Vec::new());
        while let Some((id, input)) = queue.pop_front() {
            let Some(server) = self.0.get_mut(&id) else {
                let Input::Message(message) = input else { return Err("there is no such node".into()) };
                queue.push_back((message.from, Input::Unreachable(id)));
                continue;
            };
            let mut outputs = Vec::new();
            server.handle(input)?;
            server.work(|output| outputs.push(output))?;
            for output in outputs {
                match output {
                    Output::Send(Outgoing::Message(it)) => queue.push_back((it.to, Input::Message(it))),
                    Output::Send(Outgoing::Stream(stream)) => {
                        let (peer, mut status) = (stream.message().to, SnapshotStatus::Failed);
                        let inbox = self.0.get(&peer).map(|server| server.node.storage().inbox());
                        if let Some(Ok(message)) = inbox.map(|inbox| inbox.receive(stream)) {
                            queue.push_back((peer, Input::Message(message)));
                            status = SnapshotStatus::Finished;
                        }
                        queue.push_back((id, Input::Streamed(peer, status)));
                    }
                    Output::Save(save) => queue.push_back((id, save.run()?)),
                    Output::Written(0) => eprintln!("the fourth node is added"),
                    Output::Written(request) => eprintln!("word {request} is committed"),
                    Output::Read(_request, journal) => journal.write_to(&mut result)?,
                    Output::Alarm(text) => eprintln!("node {id}: {text}"),
                    Output::Failed(request) | Output::Unknown(request) => {
                        return Err(format!("request {request} wasn't confirmed").into());
                    }
                }
            }
        }
        Ok(result)
    }
}
