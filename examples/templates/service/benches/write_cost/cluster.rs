//! Starts three [nodes](crate::node), and measures them.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::node::Result;

/// The result of one round.
pub(crate) struct Sample {
    /// The number of writes per second.
    pub(crate) per_second: f64,
    /// The CPU time of all three processes for one write.
    pub(crate) cpu_micros: f64,
}

struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    _dir: TempDir,
}

impl Process {
    fn start(kind: &str) -> Result<Process> {
        let dir = tempfile::tempdir()?;
        let mut command = Command::new(std::env::current_exe()?);
        let mut child =
            command.arg(kind).arg(dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no pipe")?).lines();
        Ok(Process { child, lines, _dir: dir })
    }

    fn send(&mut self, line: &str) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_mut().ok_or("no pipe")?, "{line}")?)
    }

    fn receive(&mut self) -> Result<String> {
        Ok(self.lines.next().ok_or("a node has failed")??)
    }

    fn ask(&mut self, line: &str) -> Result<u64> {
        self.send(line)?;
        Ok(self.receive()?.parse()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Three processes, which end when this is dropped.
pub(crate) struct Cluster {
    nodes: Vec<Process>,
    writes: u64,
}

impl Cluster {
    /// Starts a cluster of this kind, and waits until it accepts writes.
    pub(crate) fn start(kind: &str) -> Result<Cluster> {
        let mut nodes = (0..3).map(|_| Process::start(kind)).collect::<Result<Vec<_>>>()?;
        let addrs = nodes.iter_mut().map(Process::receive).collect::<Result<Vec<_>>>()?.join(" ");
        (1..).zip(&mut nodes).try_for_each(|(id, node)| node.send(&format!("{id} {addrs}")))?;
        nodes.iter_mut().try_for_each(|node| node.receive().map(drop))?;
        Ok(Cluster { nodes, writes: 0 })
    }

    /// Writes on one node, of which the first leads. The measurement ends when all three have finished.
    pub(crate) fn measure(&mut self, node: usize, writers: usize, time: Duration) -> Result<Sample> {
        let (before, start) = (self.cpu_micros()?, Instant::now());
        let writes = self.nodes[node].ask(&format!("write {writers} {}", time.as_millis()))?;
        self.writes += writes;
        let cpu_micros = (self.cpu_micros()? - before) as f64 / writes as f64;
        Ok(Sample { per_second: writes as f64 / start.elapsed().as_secs_f64(), cpu_micros })
    }

    fn cpu_micros(&mut self) -> Result<u64> {
        self.nodes.iter_mut().map(|node| node.ask(&format!("cpu {}", self.writes))).sum()
    }
}
