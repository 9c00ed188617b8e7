//! A node with a counter for each group.

use std::error::Error;
use std::io::{self, BufRead, Read, stdin};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_host::prometheus_client::encoding::text::encode;
use raft_host::{Consistency, GroupId, Host, Index, NodeId, Settings, StateMachine, WriteSnapshot};
use rustix::time::{ClockId, clock_gettime};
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

/// The counters of a node, by the number of their group.
struct Counters {
    id: u64,
    all: Vec<Host<Counter>>,
    /// The memory that the node used before it had any groups but the first, in bytes.
    memory_before: Option<u64>,
}

impl Counters {
    async fn start(settings: Settings, groups: u64) -> Result<Counters, Box<dyn Error>> {
        // The cluster bootstraps each group once, so a node may pass the voters at each start.
        let (id, voters): (_, Vec<NodeId>) =
            (settings.id, settings.members.keys().filter_map(|id| NodeId::new(*id)).collect());
        let first = settings.start(Counter::default()).await?;
        let (mut all, memory_before) = (vec![first.clone()], memory());
        // At the same time, because each waits for its turn on the node's thread.
        let start = |group| {
            let (first, voters) = (first.clone(), voters.clone());
            tokio::spawn(async move { first.group(GroupId(group), voters, Counter::default()).await })
        };
        for started in (1..=groups).map(start).collect::<Vec<_>>() {
            all.push(started.await??);
        }
        Ok(Counters { id, all, memory_before })
    }

    fn get(&self, group: &str) -> Result<&Host<Counter>, Box<dyn Error>> {
        Ok(self.all.get(group.parse::<usize>()?).ok_or("there is no such group")?)
    }

    async fn answer(&self, line: &[u8]) -> Result<String, Box<dyn Error>> {
        // Files from Windows may start with a byte order mark, and end their lines with CR LF.
        let line = std::str::from_utf8(line)?.trim_start_matches('\u{feff}').trim_end();
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["+1", group] => Ok(self.get(group)?.write("+1").await?.to_string()),
            ["get", group] => {
                let counter = self.get(group)?;
                Ok(counter.read(Consistency::Linearizable, |counter| counter.0).await?.to_string())
            }
            ["status", group] => {
                let status = self.get(group)?.inspect().await.ok_or("the node is busy")?.status;
                Ok(serde_json::to_string(&status)?)
            }
            ["awake"] => {
                let Some(counter) = self.all.get(1) else { return Ok("0".to_owned()) };
                let mut metrics = String::new();
                encode(&mut metrics, &counter.metrics().await.ok_or("the node is busy")?)?;
                let awake = metrics.lines().find_map(|line| line.strip_prefix("raft_groups_awake "));
                // The first group never sleeps.
                Ok((awake.ok_or("the metric is missing")?.parse::<u64>()? - 1).to_string())
            }
            ["memory"] => {
                let Some((now, before)) = memory().zip(self.memory_before) else {
                    return Ok("unknown".to_owned());
                };
                Ok((now.saturating_sub(before) / (self.all.len() as u64 - 1).max(1)).to_string())
            }
            ["cpu"] => {
                let time = clock_gettime(ClockId::ProcessCPUTime);
                Ok((time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).to_string())
            }
            ["load", groups, writers, seconds] => {
                let end = Instant::now() + Duration::from_secs(seconds.parse()?);
                Ok(self.load(groups.parse()?, writers.parse()?, end).await?.to_string())
            }
            _ => Err(
                "type +1 GROUP, get GROUP, status GROUP, awake, memory, cpu or load GROUPS WRITERS SECONDS"
                    .into(),
            ),
        }
    }

    /// Writes to those of the first groups that this node leads. Each writer waits for its previous write.
    /// Returns the number of writes.
    async fn load(&self, groups: usize, writers: usize, end: Instant) -> Result<u64, Box<dyn Error>> {
        let mut tasks = Vec::new();
        for counter in self.all.iter().skip(1).take(groups) {
            if counter.view().leader.map(NodeId::get) != Some(self.id) {
                continue;
            }
            for _ in 0..writers {
                let counter = counter.clone();
                tasks.push(tokio::spawn(async move {
                    let mut written = 0;
                    while Instant::now() < end && counter.write("+1").await.is_ok() {
                        written += 1;
                    }
                    written
                }));
            }
        }
        let mut written = 0;
        for task in tasks {
            written += task.await?;
        }
        Ok(written)
    }
}

/// Returns the resident memory of this process in bytes. Only Linux reports it.
fn memory() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().ok()? * 1024)
}

/// Runs the command `bootstrap`, or a node until its standard input ends. The variable `TICK_MS` sets the
/// length of its ticks.
pub(crate) fn run(command: &str, arguments: &[String]) -> Result<(), Box<dyn Error>> {
    let [id, groups, snapshot_every, directory, members @ ..] = arguments else {
        return Err(
            "usage: raft-example-groups bootstrap|start ID GROUPS ENTRIES DIRECTORY ID=ADDRESS...".into()
        );
    };
    let mut nodes = Vec::new();
    for member in members {
        let (id, addr) = member.split_once('=').ok_or("a member is ID=ADDRESS")?;
        nodes.push((id.parse::<u64>()?, addr));
    }
    let mut settings = Settings::new(id.parse()?, directory, nodes);
    settings.snapshot_every = snapshot_every.parse()?;
    if let Ok(tick) = std::env::var("TICK_MS") {
        settings.tick = Duration::from_millis(tick.parse().map_err(|_| "TICK_MS must be a number")?);
    }

    let runtime = Runtime::new()?;
    if command == "bootstrap" {
        return Ok(runtime.block_on(settings.bootstrap())?);
    }
    let counters = runtime.block_on(Counters::start(settings, groups.parse()?))?;
    println!("started");
    for line in stdin().lock().split(b'\n') {
        match runtime.block_on(counters.answer(&line?)) {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(runtime.block_on(counters.all[0].stop())?)
}
