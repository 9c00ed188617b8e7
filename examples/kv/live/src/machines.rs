//! Machines that run one server each, and the faults that can be injected into any server from outside.
//!
//! A machine is a network namespace, a directory and a process. All functions that return a `Result` fail if
//! the system refuses an operation, and name it.
//!
//! * `network`: namespaces, links and packet filters

mod network;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use raft_kv_client::Exit;

use crate::cluster::{Cluster, Node};
use crate::launcher::{Process, run};
use network::Network;
pub use network::{enter, ip};

const HTTP_PORT: u16 = 8000;
const RAFT_PORT: u16 = 7000;
/// The port for etcd's clients on each machine.
pub const ETCD_PORT: u16 = 2379;

/// A fault that lasts until it is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The process is suspended.
    Paused,
    /// Each sync takes 300 ms longer. Needs `strace`.
    SlowSyncs,
    /// Syncs of this file in the data directory don't return. Needs `strace`.
    StuckSyncs(&'static str),
    /// Another file takes all free space. Needs [`Machines::set_small_disk`].
    FullDisk,
    /// Packets of more than 1,400 bytes to the other machines are lost. Needs `nft`.
    LargePacketsLost,
}

/// Damage to a file, at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One bit changes.
    Flipped,
    /// The file ends there.
    Truncated,
    /// The whole file is deleted.
    Missing,
}

impl Damage {
    /// Damages a file in place, so that a running server sees it too.
    pub fn apply(self, path: &Path, offset: usize) -> Result<(), Exit> {
        let (offset, mut byte) = (offset as u64, [0]);
        let damaged = File::options().read(true).write(true).open(path).and_then(|file| match self {
            Damage::Flipped => {
                file.read_exact_at(&mut byte, offset)?;
                file.write_all_at(&[byte[0] ^ 1], offset)
            }
            Damage::Truncated => file.set_len(offset),
            Damage::Missing => fs::remove_file(path),
        });
        damaged.map_err(|error| failed(path, &error))
    }
}

#[derive(Default)]
struct Machine {
    tracer: Option<Process>,
    has_small_disk: bool,
    /// The length of the log when the last condition began.
    logged: usize,
}

/// The machines 1 to n. Call [`enter`] first.
pub struct Machines {
    /// The servers. Kill them with [`Machines::kill`], which also ends a delay of their syncs.
    pub cluster: Cluster,
    machines: Vec<Machine>,
    dir: PathBuf,
    network: Network,
}

impl Drop for Machines {
    fn drop(&mut self) {
        for id in 1..=self.count() {
            self.kill(id);
            if self.machine(id).has_small_disk {
                // Keeps the data for inspection, and lets the directory be deleted.
                let _ = self.set_small_disk(id, false);
            }
        }
    }
}

impl Machines {
    /// Creates machines that keep their files in `dir`.
    pub fn new(count: u64, dir: &Path) -> Result<Machines, Exit> {
        let machines = (0..count).map(|_| Machine::default()).collect();
        let network = Network::new(count)?;
        let cluster = Cluster::new((1..=count).map(|id| {
            let addrs = [HTTP_PORT, RAFT_PORT, ETCD_PORT].map(|port| network::addr(id, port));
            let mut node = Node::new(id, addrs, dir.join(format!("node-{id}/data")));
            node.starter = network.starter(id).into();
            node.stderr = Some(dir.join(format!("node-{id}.log")));
            node
        }));
        Ok(Machines { cluster, machines, dir: dir.to_owned(), network })
    }

    /// Returns the number of machines.
    pub fn count(&self) -> u64 {
        self.machines.len() as u64
    }

    fn machine(&mut self, id: u64) -> &mut Machine {
        &mut self.machines[id as usize - 1]
    }

    fn path(&self, id: u64, suffix: &str) -> PathBuf {
        self.dir.join(format!("node-{id}{suffix}"))
    }

    /// Returns a server's data directory.
    pub fn data(&self, id: u64) -> PathBuf {
        self.cluster[id].dir.clone()
    }

    /// Returns everything that a server has written to standard error. It outlives the server's data.
    pub fn log(&self, id: u64) -> String {
        read(&self.path(id, ".log"))
    }

    /// Kills a server, like `kill -9`.
    pub fn kill(&mut self, id: u64) {
        // The tracer ends first, because a traced process can't be reaped.
        self.machine(id).tracer = None;
        self.cluster[id].kill();
    }

    /// Returns the status of a server that has ended by itself.
    pub fn exit_status(&mut self, id: u64) -> Option<ExitStatus> {
        self.cluster[id].exit_status()
    }

    /// Tells a server of raft-kv to block its state machine, which no outside fault can single out.
    pub fn hang(&mut self, id: u64, time: Duration) -> Result<(), Exit> {
        self.cluster[id].process()?.tell(&format!(r#"{{"hang":{}}}"#, time.as_millis()))
    }

    /// Kills a server and deletes its data.
    pub fn wipe(&mut self, id: u64) -> Result<(), Exit> {
        self.kill(id);
        self.cluster[id].wipe()
    }

    /// Copies the data of a running server at one moment, like a snapshot of its volume.
    pub fn copy(&mut self, id: u64) -> Result<(), Exit> {
        self.cluster[id].pause()?;
        run(Command::new("cp").arg("-aT").arg(self.data(id)).arg(self.path(id, ".copy")))?;
        self.end(id, Condition::Paused)
    }

    /// Kills a server, and replaces its data with the [`copy`](Machines::copy).
    pub fn restore(&mut self, id: u64) -> Result<(), Exit> {
        self.wipe(id)?;
        fs::rename(self.path(id, ".copy"), self.data(id)).map_err(|error| failed(&self.data(id), &error))
    }

    /// Kills a server, and moves its data to a file system of 192 MiB in memory, or back.
    pub fn set_small_disk(&mut self, id: u64, small: bool) -> Result<(), Exit> {
        self.kill(id);
        let (disk, moving) = (self.path(id, ""), self.path(id, ".moving"));
        run(Command::new("mv").arg(self.data(id)).arg(&moving))?;
        if small {
            run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=192m", "none"]).arg(disk))?;
        } else {
            run(Command::new("umount").arg(disk))?;
        }
        self.machine(id).has_small_disk = small;
        run(Command::new("mv").arg(moving).arg(self.data(id))).map(drop)
    }

    /// Cuts or mends each direction between two machines for which `chosen(from, to)` holds.
    pub fn cut(&self, cut: bool, chosen: &dyn Fn(u64, u64) -> bool) -> Result<(), Exit> {
        for from in 1..=self.count() {
            for to in (1..=self.count()).filter(|to| *to != from && chosen(from, *to)) {
                self.network.set_cut(from, to, cut)?;
            }
        }
        Ok(())
    }

    /// Begins a condition.
    pub fn begin(&mut self, id: u64, condition: Condition) -> Result<(), Exit> {
        self.machine(id).logged = self.log(id).len();
        match condition {
            Condition::Paused => self.cluster[id].process()?.set_paused(true),
            Condition::SlowSyncs => self.delay_syncs(id, "300ms", None),
            Condition::StuckSyncs(file) => self.delay_syncs(id, "3600s", Some(self.data(id).join(file))),
            Condition::FullDisk => self.fill(id),
            Condition::LargePacketsLost => self.network.drop_large_packets(id),
        }
    }

    /// Returns whether there is evidence that a condition has affected the server since it began.
    pub fn has_effect(&mut self, id: u64, condition: Condition) -> Result<bool, Exit> {
        Ok(match condition {
            Condition::Paused => self.cluster[id].process()?.is_paused(),
            Condition::SlowSyncs => read(&self.path(id, ".trace")).contains("(DELAYED)"),
            Condition::StuckSyncs(_) => read(&self.path(id, ".trace")).contains("sync("),
            Condition::FullDisk => {
                let log = self.log(id);
                let log = log.get(self.machine(id).logged..).unwrap_or_default();
                // The words of raft-kv and of etcd.
                log.contains("the disk is full") || log.contains("no space left on device")
            }
            Condition::LargePacketsLost => self.network.has_dropped_large_packets()?,
        })
    }

    /// Ends a condition.
    pub fn end(&mut self, id: u64, condition: Condition) -> Result<(), Exit> {
        match condition {
            Condition::Paused => self.cluster[id].process()?.set_paused(false),
            Condition::SlowSyncs | Condition::StuckSyncs(_) => {
                self.machine(id).tracer = None;
                Ok(())
            }
            Condition::FullDisk => fs::remove_file(self.path(id, "/ballast")).map_err(Exit::failed),
            Condition::LargePacketsLost => self.network.pass_large_packets(),
        }
    }

    fn delay_syncs(&mut self, id: u64, delay: &str, only: Option<PathBuf>) -> Result<(), Exit> {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "--signal=none", "--trace=fsync,fdatasync"]);
        strace.arg(format!("--inject=fsync,fdatasync:delay_enter={delay}"));
        strace.arg(format!("--attach={}", self.cluster[id].process()?.id()));
        if let Some(file) = only {
            strace.arg("-P").arg(file);
        }
        strace.stderr(File::create(self.path(id, ".trace")).map_err(Exit::failed)?);
        self.machine(id).tracer = Some(Process::spawn(&mut strace)?);
        Ok(())
    }

    fn fill(&mut self, id: u64) -> Result<(), Exit> {
        if !self.machine(id).has_small_disk {
            return Err(Exit::failed(format!("node {id} has no disk of its own that could be filled")));
        }
        let (path, zeros) = (self.path(id, "/ballast"), vec![0; 1 << 20]);
        let mut ballast = File::create(&path).map_err(|error| failed(&path, &error))?;
        loop {
            match ballast.write_all(&zeros) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(failed(&path, &error)),
            }
        }
    }
}

/// Returns the paths in a directory whose names contain `part`, in order.
pub fn files(dir: &Path, part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let chosen = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
    let mut paths: Vec<PathBuf> = chosen.map(|entry| entry.path()).collect();
    paths.sort_unstable();
    paths
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn failed(path: &Path, error: &io::Error) -> Exit {
    Exit::failed(format!("{}: {error}", path.display()))
}
