//! A replicated counter. Create its cluster once, then start each node in a terminal of its own:
//!
//! ```text
//! raft-example-service bootstrap 1 data/1 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! raft-example-service start 1 data/1 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! ```
//!
//! Do the same for nodes 2 and 3. Type `+1`, `get` or an admin request such as `status` on any node. To
//! replace a machine, start node 4, and type `replace 2 4 127.0.0.1:7304`.

// Only serves an earlier command line. In a copy, leave it out, and call `respond` directly.
mod legacy;

use std::error::Error;
use std::io::{self, Read, stdin};
use std::process::ExitCode;

use raft_host::{Bytes, Consistency, Host, Index, Settings, StateMachine, WriteSnapshot};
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

const USAGE: &str = "usage: raft-example-service bootstrap|start ID DIRECTORY ID=ADDRESS...";

async fn respond(node: &Host<Counter>, line: &str) -> Result<String, Box<dyn Error>> {
    Ok(match line {
        "+1" => node.write("+1").await?.to_string(),
        "get" => node.read(Consistency::Linearizable, |counter| counter.0).await?.to_string(),
        request => node.administer(request.parse()?).await?.to_string(),
    })
}

async fn run(arguments: Vec<String>) -> Result<(), Box<dyn Error>> {
    let [command, id, directory, members @ ..] = arguments.as_slice() else { return Err(USAGE.into()) };
    let mut nodes = Vec::new();
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((id.parse()?, addr));
    }
    let mut settings = Settings::new(id.parse()?, directory, nodes);
    settings.snapshot_every = 100;
    match command.as_str() {
        "bootstrap" => return Ok(settings.bootstrap().await?),
        "start" => legacy::bootstrap(&settings).await,
        _ => return Err(USAGE.into()),
    }
    let node = settings.start(Counter::default()).await?;
    tokio::spawn(node.clone().supervise());
    for line in stdin().lines() {
        let response = legacy::respond_or(&node, &line?, respond).await;
        println!("{}", response.unwrap_or_else(|error| format!("error: {error}")));
    }
    Ok(node.stop().await?)
}

fn main() -> io::Result<ExitCode> {
    let result = Runtime::new()?.block_on(run(legacy::arguments()));
    Ok(result
        .inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}
