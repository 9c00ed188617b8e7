//! A replicated counter. Create its cluster once, then start each node in a terminal of its own:
//!
//! ```text
//! raft-example-service bootstrap 1 data/1 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! raft-example-service start 1 data/1 1=127.0.0.1:7301 2=127.0.0.1:7302 3=127.0.0.1:7303
//! ```
//!
//! Do the same for nodes 2 and 3. Type `+1`, `get` or an admin request such as `status` on any node. To
//! replace a machine, start node 4, and type `replace 2 4 127.0.0.1:7304`.

use std::error::Error;
use std::io::{self, BufRead, Read, stdin};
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

async fn respond(node: &Host<Counter>, line: &[u8]) -> Result<String, Box<dyn Error>> {
    // Files from Windows may start with a byte order mark, and end their lines with CR LF.
    Ok(match std::str::from_utf8(line)?.trim_start_matches('\u{feff}').trim_end() {
        "+1" => node.write("+1").await?.to_string(),
        "get" => node.read(Consistency::Linearizable, |counter| counter.0).await?.to_string(),
        request => node.administer(request.parse()?).await?.to_string(),
    })
}

fn settings(arguments: &[String]) -> Result<Settings, Box<dyn Error>> {
    let [id, directory, members @ ..] = arguments else { return Err(USAGE.into()) };
    let mut nodes = Vec::new();
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((id.parse()?, addr));
    }
    let mut settings = Settings::new(id.parse()?, directory, nodes);
    settings.snapshot_every = 100;
    Ok(settings)
}

async fn run(arguments: Vec<String>) -> Result<(), Box<dyn Error>> {
    let (command, rest) = arguments.split_first().ok_or(USAGE)?;
    let node = match command.as_str() {
        "bootstrap" => return Ok(settings(rest)?.bootstrap().await?),
        "start" => settings(rest)?.start(Counter::default()).await?,
        _ => return Err(USAGE.into()),
    };
    tokio::spawn(node.clone().supervise());
    for line in stdin().lock().split(b'\n') {
        println!("{}", respond(&node, &line?).await.unwrap_or_else(|error| format!("error: {error}")));
    }
    Ok(node.stop().await?)
}

fn main() -> io::Result<ExitCode> {
    let Err(error) = Runtime::new()?.block_on(run(std::env::args().skip(1).collect())) else {
        return Ok(ExitCode::SUCCESS);
    };
    eprintln!("error: {error}");
    Ok(ExitCode::FAILURE)
}
