//! A replicated counter. Start each node in a terminal of its own:
//!
//! ```text
//! cargo run -p raft-example-service -- 1 data/1 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! cargo run -p raft-example-service -- 2 data/2 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! cargo run -p raft-example-service -- 3 data/3 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! ```
//!
//! **Add `--join` after the id at every later start.** Without it, an empty directory bootstraps a cluster,
//! which a node that has lost its disk must never do.
//!
//! Type `+1`, `get` or `status`. To replace a machine, start the new node with `--join` after its id, then
//! type `add 4 127.0.0.1:7304` and `remove 2`. Every command works on any node.

use std::error::Error;
use std::io::{self, Read, stdin};

use raft_host::{Bytes, Consistency, Host, Index, LeaderPolicy, Options, StateMachine, WriteSnapshot};
use tokio::runtime::Runtime;

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Output = u64;

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        Some(self.snapshot())
    }

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        Ok(Counter(u64::from_be_bytes(count)))
    }
}

async fn answer(node: &Host<Counter>, line: &str) -> Result<String, Box<dyn Error>> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["+1"] => Ok(node.write("+1").await?.to_string()),
        ["get"] => Ok(node.read(Consistency::Linearizable, |counter| counter.0).await?.to_string()),
        ["status"] => Ok(format!("{:?}", node.inspect().await.ok_or("the node is busy")?.status)),
        ["add", id, addr] => Ok(format!("voters: {:?}", node.add_voter(id.parse()?, addr).await?.now.voters)),
        ["remove", id] => Ok(format!("voters: {:?}", node.remove(id.parse()?).await?.now.voters)),
        _ => Err("type +1, get, status, add ID ADDRESS or remove ID".into()),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let joins = arguments.iter().position(|argument| argument == "--join").map(|at| arguments.remove(at));
    let [id, directory, members @ ..] = arguments.as_slice() else {
        return Err("usage: raft-example-service ID [--join] DIRECTORY ID=ADDRESS...".into());
    };
    let id = id.parse()?;
    let mut nodes = Vec::new();
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((id.parse::<u64>()?, addr));
    }
    let own = nodes.iter().find(|node| node.0 == id).ok_or("the members lack this node")?;
    let options = Options { snapshot_every: 100, ..Options::new(id, directory).listen(own.1) };
    let options = if joins.is_some() { options.join(nodes) } else { options.new_cluster(nodes) };

    let runtime = Runtime::new()?;
    let builder = Host::builder(options).forwarding(true).leader_policy(LeaderPolicy::new());
    let builder = builder.detect_divergence(true).self_repair(true).on_repair_wait(|why| eprintln!("{why}"));
    let node = runtime.block_on(builder.start(Counter::default()))?;
    let watched = node.clone();
    runtime.spawn(async move {
        let Err(reason) = watched.ended().await else { return };
        eprintln!("the node failed: {reason}");
        if watched.needs_repair() {
            eprintln!("can't restart for a repair: {}", raft_host::restart_process());
        }
    });
    for line in stdin().lines() {
        match runtime.block_on(answer(&node, &line?)) {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(runtime.block_on(node.stop())?)
}
