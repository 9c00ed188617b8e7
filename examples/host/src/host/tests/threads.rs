//! The same leader, with its real disk thread and standby thread.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::thread::{sleep, spawn};
use std::time::Instant;

use raft_driver::health::ProblemKind;
use raft_proto::SnapshotMetadata;

use super::*;
use crate::host::disk_queue::DiskQueue;
use crate::host::disk_thread::Job;
use crate::host::raft_threads::{Running, serve};
use crate::host::standby::Standby;

#[track_caller]
fn until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(30), "timed out");
        sleep(Duration::from_millis(10));
    }
}

/// The group gets no ticks, as if it were asleep.
#[test]
fn an_idle_node_stores_its_commit_index() {
    let mut leader = Leader::elected();
    leader.propose(1);
    leader.write();
    let last = leader.driver().raft().last_index().get();
    leader.acknowledge(2, last);
    leader.write();
    let (flushes, log) = (leader.flushes(), leader.event_loop.reader.clone());
    let (queue, run) = DiskQueue::new(leader.event_loop.jobs.clone(), leader.disk_thread);
    let disk = spawn(run);
    until(|| log.last_write() == flushes + 1);
    drop(queue);
    disk.join().unwrap().unwrap();
    assert_eq!(log.last_write(), flushes + 1, "nothing was left to store");
}

#[test]
fn the_standby_thread_takes_over_while_the_disk_hangs_and_then_recovers_or_fails() {
    for fails in [false, true] {
        let mut leader = Leader::elected();
        // The deletion of a group opens its snapshot, which blocks if that is a pipe.
        let (dir, other) = (leader._dir.path().to_owned(), GroupId(7));
        let file = leader.event_loop.snapshots.group(other).create(SnapshotMetadata::default(), Bytes::new());
        file.unwrap().finish().unwrap();
        let mut paths = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path());
        let pipe = paths.find(|path| path.to_string_lossy().contains("/snapshot-7")).unwrap();
        fs::remove_file(&pipe).unwrap();
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        leader.event_loop.jobs.send(vec![Job::Delete(vec![other])]).unwrap();
        let mut answer = leader.propose(1).remove(0);
        let last = leader.driver().raft().last_index().get();
        leader.acknowledge(2, last);
        leader.acknowledge(3, last);

        let (inbox, pool) = (leader.event_loop.inbox.clone(), leader.event_loop.pool.clone());
        let measured = leader.event_loop.measured.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (queue, run_disk) = DiskQueue::new(leader.event_loop.jobs.clone(), leader.disk_thread);
        let running = Running::new(leader.event_loop, leader.queues, queue.clone(), &runtime);
        let standby = Arc::new(Standby::new());
        let shared = standby.clone();
        let first = spawn(move || shared.cover(running, || queue.write_here()).is_none());
        // The disk thread must not get to the queue first.
        until(|| !measured.unfinished_write().is_zero());
        let (second, disk) = (spawn(move || serve(None, &standby, &runtime)), spawn(run_disk));
        until(|| {
            let (ask, health) = oneshot::channel();
            assert!(inbox.blocking_send(Input::Health(ask)).is_ok());
            health.blocking_recv().unwrap().has(ProblemKind::DiskStalled)
        });
        assert!(answer.try_recv().is_err(), "the entry isn't durable");

        if fails {
            fs::remove_file(dir.join("LOCK")).unwrap();
        }
        File::options().write(true).open(pipe).unwrap();
        assert!(first.join().unwrap(), "the loop stays with the second thread");
        until(|| if fails { disk.is_finished() } else { matches!(answer.try_recv(), Ok(Ok(_))) });
        let _ = inbox.blocking_send(Input::Stop);
        // The loop may have noticed the failure already.
        assert!(second.join().unwrap().is_ok() || fails);
        pool.stop();
        assert_eq!(disk.join().unwrap().is_err(), fails);
        assert!(!matches!(answer.try_recv(), Ok(Ok(_))), "a failed write is never acknowledged");
    }
}
