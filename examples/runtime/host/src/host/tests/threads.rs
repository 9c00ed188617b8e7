//! The same leader, with its real disk thread and standby thread.

#![cfg_attr(windows, allow(unused_imports))]

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Instant;

use raft_driver::health::ProblemKind;
use raft_driver::internal::LogTask;
use raft_proto::SnapshotMetadata;
use tokio::sync::mpsc;

use super::*;
use crate::host::threads::disk_thread::DiskThread;
use crate::host::threads::pool::Pool;
use crate::host::threads::raft_threads::{Running, serve};
use crate::host::threads::standby::Standby;

#[track_caller]
fn until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(30), "timed out");
        sleep(Duration::from_millis(10));
    }
}

#[test]
fn an_idle_node_stores_its_commit_index() {
    let mut leader = Leader::elected();
    // The first tick appends the identity of the cluster.
    leader.now += Duration::from_millis(100);
    leader.turn(vec![]);
    for _ in 0..2 {
        leader.propose(1);
        leader.write();
        let last = leader.status().last;
        leader.acknowledge(2, last);
        leader.write();
    }
    let (flushes, start) = (leader.flushes(), leader.now);
    for step in 1..=4 {
        leader.now = start + Duration::from_millis(250) * step;
        leader.turn(vec![]);
        leader.write();
        assert_eq!(leader.flushes(), flushes + u64::from(step >= 2));
    }
}

/// A leader whose first thread has left the event loop for a write, while the second one stands by.
struct Takeover {
    inbox: mpsc::Sender<LoopInput>,
    pool: Arc<Pool>,
    /// Returns whether it has lost the loop.
    first: JoinHandle<bool>,
    second: JoinHandle<Result<(), String>>,
    disk: JoinHandle<Result<(), String>>,
    _runtime: Runtime,
    _dir: TempDir,
}

impl Takeover {
    /// Commits a command on the followers, and begins the leader's own write, which must not finish.
    fn begin(mut leader: Leader, command: Bytes) -> (Takeover, Answer) {
        let (answer, answered) = oneshot::channel();
        leader.turn(vec![write(Write { number: 1, command, answer })]);
        let last = leader.status().last;
        leader.acknowledge(2, last);
        leader.acknowledge(3, last);

        let (inbox, pool) = (leader.event_loop.inbox.clone(), leader.event_loop.pool.clone());
        let measured = leader.event_loop.measured.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (queue, run_disk) = DiskThread::new(leader.writer);
        let running = Running::new(leader.event_loop, leader.queues, queue.clone(), &runtime);
        let standby = Arc::new(Standby::new());
        let shared = standby.clone();
        let (has_taken, taken) = std::sync::mpsc::channel();
        // A write to a full disk returns at once.
        let first = spawn(move || {
            shared
                .cover(running, move || {
                    queue.write_here();
                    taken.recv().unwrap()
                })
                .is_none()
        });
        let take_over = move || {
            let running = standby.take_over();
            has_taken.send(()).unwrap();
            serve(running, &standby, &runtime)
        };
        // The disk thread must not get to the queue first.
        until(|| !measured.unfinished_write().is_zero());
        let (second, disk) = (spawn(take_over), spawn(run_disk));
        (
            Takeover { inbox, pool, first, second, disk, _runtime: leader._runtime, _dir: leader._dir },
            answered,
        )
    }

    /// Asks the event loop, and so returns only if a thread runs it.
    fn has(&self, problem: ProblemKind) -> bool {
        let (ask, mut answer) = oneshot::channel();
        assert!(self.inbox.blocking_send(LoopInput::Health(ask)).is_ok());
        let mut health = None;
        until(|| {
            health = answer.try_recv().unwrap();
            health.is_some()
        });
        health.unwrap().has(problem)
    }

    /// Returns the results of the event loop and of the disk thread.
    fn stop(self) -> [Result<(), String>; 2] {
        let _ = self.inbox.blocking_send(LoopInput::Stop);
        until(|| self.disk.is_finished());
        assert!(self.first.join().unwrap(), "the loop stays with the second thread");
        self.pool.stop();
        [self.second, self.disk].map(|thread| thread.join().unwrap())
    }
}

#[test]
#[cfg(unix)]
fn the_standby_thread_takes_over_while_the_disk_hangs_and_then_recovers_or_fails() {
    for fails in [false, true] {
        let leader = Leader::elected();
        // The deletion of a group opens its snapshot, which blocks if that is a pipe.
        let (dir, other) = (leader._dir.path().to_owned(), GroupId(7));
        let file = leader
            .event_loop
            .node
            .handles()
            .unwrap()
            .directory
            .snapshots
            .group(other)
            .create(SnapshotMetadata::default(), Bytes::new());
        file.unwrap().finish().unwrap();
        let mut paths = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path());
        let pipe = paths.find(|path| path.to_string_lossy().contains("/snapshot-7")).unwrap();
        fs::remove_file(&pipe).unwrap();
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        leader.writer.queue.push([LogTask::Delete(vec![other])]);
        let (node, mut answer) = Takeover::begin(leader, "small".into());
        until(|| node.has(ProblemKind::DiskStalled));
        assert_eq!(answer.try_recv(), Ok(None), "the entry isn't durable");

        if fails {
            fs::remove_file(dir.join("LOCK")).unwrap();
        }
        File::options().write(true).open(pipe).unwrap();
        until(|| if fails { node.disk.is_finished() } else { matches!(answer.try_recv(), Ok(Some(Ok(_)))) });
        let [event_loop, disk] = node.stop();
        // The loop may have noticed the failure already.
        assert!(event_loop.is_ok() || fails);
        assert_eq!(disk.is_err(), fails);
        assert!(!matches!(answer.try_recv(), Ok(Some(Ok(_)))), "a failed write is never acknowledged");
    }
}

/// The size of the small disk. Half of it is for the node's reserve.
const SMALL_DISK: usize = 32 << 20;

/// Runs a test again, in a process whose temporary directory is a small disk of its own.
fn rerun_on_small_disk(test: &str) {
    let dir = tempfile::tempdir().unwrap();
    let after_mount = |command: &str| {
        let script = format!(r#"mount -t tmpfs -o size={SMALL_DISK} none "$TMPDIR" && {command}"#);
        let mut shell = Command::new("unshare");
        shell.args(["--map-root-user", "--mount", "sh", "-c", &script]);
        shell.arg(std::env::current_exe().unwrap()).env("TMPDIR", dir.path()).output()
    };
    if !after_mount("true").is_ok_and(|output| output.status.success()) {
        return eprintln!("SKIPPED: mounting a small disk needs Linux's user namespaces");
    }
    let output = after_mount(&format!(r#"TEST_SMALL_DISK=1 "$0" {test}"#)).unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

#[test]
fn the_standby_thread_takes_over_while_the_disk_is_full_and_then_recovers_or_stops() {
    if std::env::var_os("TEST_SMALL_DISK").is_none() {
        return rerun_on_small_disk("takes_over_while_the_disk_is_full");
    }
    for gets_space in [true, false] {
        // It has no reserve, as if earlier writes had used that up.
        let leader = Leader::elected();
        fs::remove_file(leader._dir.path().join("RESERVE")).unwrap();
        let filler = leader._dir.path().join("filler");
        assert_eq!(fs::write(&filler, vec![1; SMALL_DISK]).unwrap_err().kind(), io::ErrorKind::StorageFull);
        // A small command would fit into the zeros at the end of the log file.
        let (node, mut answer) = Takeover::begin(leader, vec![1; 2 << 20].into());
        until(|| node.has(ProblemKind::DiskFull));
        assert_eq!(answer.try_recv(), Ok(None), "the write waits for space");

        if gets_space {
            fs::remove_file(filler).unwrap();
            until(|| matches!(answer.try_recv(), Ok(Some(Ok(_)))));
            until(|| !node.has(ProblemKind::DiskFull));
            assert_eq!(node.stop(), [Ok(()), Ok(())]);
        } else {
            let ended = node.stop();
            assert!(matches!(&ended, [Ok(()), Err(why)] if why.contains("the disk is full")), "{ended:?}");
            assert!(!matches!(answer.try_recv(), Ok(Some(Ok(_)))), "the entry was never durable");
        }
    }
}

#[test]
fn a_lasting_failure_to_heal_stops_the_disk_thread() {
    let mut leader = Leader::elected();
    fs::remove_file(leader._dir.path().join("LOCK")).unwrap();
    leader.writer.queue.push([LogTask::Heal]);
    assert!(leader.writer.write_queued().is_err());
}
