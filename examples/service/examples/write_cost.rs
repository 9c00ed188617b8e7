//! Measures a write on the leader and through a follower, with three processes on this machine:
//!
//! ```text
//! cargo run --release -p raft-example-service --example write_cost [SECONDS [ROUNDS]]
//! ```
//!
//! The writers run within a node's process, so no client protocol is measured. The CPU time is that of all
//! three processes. Each round runs every case once, and the table shows the medians.

use std::error::Error;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use raft_host::{Bytes, Host, Index, Options, StateMachine, WriteSnapshot};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The number of writers, and whether they use a follower.
const CASES: [(u64, bool); 4] = [(1, false), (1, true), (256, false), (256, true)];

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

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        Ok(Counter(u64::from_be_bytes(count)))
    }
}

/// Writes commands of 100 bytes for so long. Returns how many succeeded.
async fn write(node: &Host<Counter>, writers: u64, time: Duration) -> u64 {
    let (end, mut tasks) = (Instant::now() + time, JoinSet::new());
    for node in (0..writers).map(|_| node.clone()) {
        tasks.spawn(async move {
            let mut writes = 0;
            while Instant::now() < end {
                writes += u64::from(node.write(vec![0; 100]).await.is_ok());
            }
            writes
        });
    }
    tasks.join_all().await.into_iter().sum()
}

/// Runs a node, and answers each line of its input with a number.
fn node(id: u64, dir: &str, addrs: &[String]) -> Result<()> {
    let members: Vec<(u64, &String)> = (1..).zip(addrs).collect();
    let options = Options::new(id, dir).listen(&addrs[id as usize - 1]).new_cluster(members);
    let runtime = Runtime::new()?;
    let node = runtime.block_on(Host::builder(options).forwarding(true).start(Counter(0)))?;
    runtime.block_on(node.ready())?;
    for line in io::stdin().lines() {
        let number = match line?.split(' ').collect::<Vec<_>>()[..] {
            ["leader"] => node.view().leader.map_or(0, |leader| leader.get()),
            ["cpu"] => Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?.as_micros() as u64,
            ["write", writers, seconds] => {
                runtime.block_on(write(&node, writers.parse()?, Duration::from_secs_f64(seconds.parse()?)))
            }
            _ => return Err("an unknown request".into()),
        };
        println!("{number}");
    }
    Ok(runtime.block_on(node.stop())?)
}

struct Node(Child, BufReader<ChildStdout>);

impl Node {
    fn ask(&mut self, request: &str) -> Result<f64> {
        writeln!(self.0.stdin.as_ref().ok_or("the node has no input")?, "{request}")?;
        let mut line = String::new();
        self.1.read_line(&mut line)?;
        Ok(line.trim().parse().map_err(|_| "a node has ended")?)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns the writes per second, and the CPU time of each in microseconds.
fn measure(nodes: &mut [Node], (writers, follows): (u64, bool), seconds: f64) -> Result<[f64; 2]> {
    let cpu = |nodes: &mut [Node]| nodes.iter_mut().map(|node| node.ask("cpu")).sum::<Result<f64>>();
    let leader = (nodes[0].ask("leader")? as usize).checked_sub(1).ok_or("there is no leader")?;
    let before = cpu(nodes)?;
    let writes = nodes[(leader + usize::from(follows)) % 3].ask(&format!("write {writers} {seconds}"))?;
    Ok([writes / seconds, (cpu(nodes)? - before) / writes])
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [mode, id, dir, addrs @ ..] = &arguments[..]
        && mode == "node"
    {
        return node(id.parse()?, dir, addrs);
    }
    let usage = "usage: write_cost [SECONDS [ROUNDS]]";
    let seconds: f64 = arguments.first().map_or(Ok(1.0), |text| text.parse()).map_err(|_| usage)?;
    let count: usize = arguments.get(1).map_or(Ok(7), |text| text.parse()).map_err(|_| usage)?;
    let dir = tempfile::tempdir()?;
    let free = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    let addrs =
        free.into_iter().map(|port| Ok(port.local_addr()?.to_string())).collect::<Result<Vec<_>>>()?;
    let mut nodes = Vec::new();
    for id in ["1", "2", "3"] {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["node", id]).arg(dir.path().join(id)).args(&addrs);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("the node has no output")?);
        nodes.push(Node(child, output));
    }
    let mut rounds = Vec::new();
    for round in 1..=count.max(1) {
        eprintln!("round {round} of {count}");
        rounds
            .push(CASES.iter().map(|case| measure(&mut nodes, *case, seconds)).collect::<Result<Vec<_>>>()?);
    }
    println!("| writers | on | writes per second | CPU time of a write, µs |\n|---|---|---|---|");
    for (at, (writers, follows)) in CASES.iter().enumerate() {
        let [rate, cpu] = [0, 1].map(|figure| median(rounds.iter().map(|round| round[at][figure])));
        println!(
            "| {writers} | {} | {rate:.0} | {cpu:.1} |",
            if *follows { "a follower" } else { "the leader" }
        );
    }
    let ratio = median(rounds.iter().map(|round| round[3][1] / round[2][1]));
    println!("\nWith 256 writers, a write through a follower takes {ratio:.2} times the CPU time.");
    Ok(())
}
