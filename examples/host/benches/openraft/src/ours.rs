//! Three drivers, each in a task of its own, used as `Host` uses them: with an `Applier` behind its mailbox,
//! which runs on a thread of its own unless the node is lightly loaded.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Config, MemoryStorage, Storage};
use raft_host::driver::{
    Applier, Driver, DriverOptions, Offering, Shared, StoredSnapshot, Work, Write, oneshot,
};
use raft_host::{AddressBook, Index, NodeId, StateMachine, Uid, WriteSnapshot};
use raft_proto::{Body, ConfState, Message, Snapshot};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};

use crate::{KEEP, SNAPSHOT_EVERY};

const TICK: Duration = Duration::from_millis(50);
/// With fewer unapplied entries than this, the driver's own task applies.
const LIGHT: u64 = 8;

#[derive(Default)]
pub struct Counter(u64);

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

enum Input {
    Message(Message),
    Write(Write<u64>),
    Applied,
    Stop,
}

struct Node {
    driver: Driver<Counter, Offering<MemoryStorage>>,
    applier: Arc<Mutex<Applier<Counter>>>,
    peers: Vec<UnboundedSender<Input>>,
}

impl Node {
    async fn run(mut self, mut inbox: UnboundedReceiver<Input>) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut inputs = Vec::new();
        let own = self.peers[self.driver.raft().id().get() as usize - 1].clone();
        let mailbox = self.applier.lock().unwrap().mailbox.clone();
        let ((wake, woken), applier, reports) = (mpsc::channel(), self.applier.clone(), own.clone());
        std::thread::spawn(move || woken.iter().for_each(|()| apply(&applier, &reports)));
        loop {
            tokio::select! {
                _ = ticks.tick() => self.driver.tick(),
                _ = inbox.recv_many(&mut inputs, 1_024) => {}
            }
            let mut writes = Vec::new();
            for input in inputs.drain(..) {
                match input {
                    Input::Message(message) => self.driver.step(message),
                    Input::Write(write) => writes.push(write),
                    Input::Applied => {}
                    Input::Stop => return,
                }
            }
            if !writes.is_empty() {
                self.driver.submit(writes, false);
            }
            while let Some(work) = self.driver.work().unwrap() {
                self.perform(work);
            }
            self.make_snapshot();
            if mailbox.await_applied(self.driver.awaited()) {
                let _ = own.send(Input::Applied);
            }
            if mailbox.claim() {
                if self.driver.raft().inspect().last_index().since(self.driver.applied()) < LIGHT {
                    apply(&self.applier, &own);
                } else {
                    wake.send(()).unwrap();
                }
            }
        }
    }

    fn perform(&mut self, work: Work) {
        self.send(work.messages);
        if let Some(write) = work.write {
            let restored = write.batch.snapshot.map(|snapshot| self.restore(snapshot));
            let storage = self.driver.storage_mut().log_mut();
            for entries in write.batch.entries.batches() {
                storage.append(entries).unwrap();
            }
            if let Some(hard_state) = write.batch.hard_state {
                storage.set_hard_state(hard_state);
            }
            self.send(write.messages);
            self.driver.written(write.number, restored).unwrap();
        }
    }

    fn restore(&mut self, snapshot: Snapshot) -> StoredSnapshot {
        self.driver.storage_mut().log_mut().apply_snapshot(snapshot.clone()).unwrap();
        StoredSnapshot::new(snapshot.metadata, AddressBook::default(), io::Cursor::new(snapshot.data))
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let (to, is_snapshot) = (message.to, matches!(message.body, Body::InstallSnapshot(_)));
            // A node that has stopped needs no messages.
            let _ = self.peers[to.get() as usize - 1].send(Input::Message(message));
            if is_snapshot {
                self.driver.snapshot_sent(to, true);
            }
        }
    }

    fn make_snapshot(&mut self) {
        let Some(job) = self.driver.due_snapshot() else { return };
        let mut data = Vec::new();
        (job.write)(&mut data).unwrap();
        let snapshot = Snapshot { metadata: job.metadata, data: data.into() };
        self.driver.snapshot_made(Ok(&snapshot));
        let keep_after = Index::new(snapshot.metadata.index.get().saturating_sub(KEEP));
        let storage = self.driver.storage_mut().log_mut();
        storage.set_snapshot(snapshot);
        if keep_after >= storage.first_index().unwrap() {
            storage.compact(keep_after).unwrap();
        }
    }
}

/// Runs the tasks of a claimed mailbox, and wakes the driver if it waits for one of them.
fn apply(applier: &Mutex<Applier<Counter>>, driver: &UnboundedSender<Input>) {
    let mut applier = applier.lock().unwrap();
    loop {
        applier.run_next();
        if applier.mailbox.must_wake() {
            let _ = driver.send(Input::Applied);
        }
        if !applier.mailbox.keep_claim() {
            return;
        }
    }
}

#[derive(Clone)]
pub struct Cluster {
    inboxes: Vec<UnboundedSender<Input>>,
    counters: Arc<Vec<Shared<Counter>>>,
    leader: usize,
}

impl Cluster {
    async fn try_write(&self, node: usize) -> Option<u64> {
        let (answer, answered) = oneshot::channel();
        let write = Write { number: 0, command: Bytes::new(), answer };
        self.inboxes[node].send(Input::Write(write)).ok().unwrap();
        Some(answered.await.unwrap().ok()?.output)
    }
}

impl crate::Cluster for Cluster {
    async fn start() -> Cluster {
        let ids: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
        let (peers, inboxes): (Vec<_>, Vec<_>) = ids.iter().map(|_| unbounded_channel()).unzip();
        let mut counters = Vec::new();
        for (id, inbox) in ids.iter().zip(inboxes) {
            let storage = MemoryStorage::with_conf_state(ConfState::of_voters(ids.iter().copied()));
            let options = DriverOptions {
                snapshot_every: SNAPSHOT_EVERY,
                ..DriverOptions::new(Config::new(*id, fastrand::u64(..)), Uid(id.get()))
            };
            let (driver, applier) = Driver::open_storage(options, storage, None, Counter::default()).unwrap();
            counters.push(driver.machine());
            tokio::spawn(
                Node { driver, applier: Arc::new(Mutex::new(applier)), peers: peers.clone() }.run(inbox),
            );
        }
        let mut cluster = Cluster { inboxes: peers, counters: Arc::new(counters), leader: 0 };
        while cluster.try_write(cluster.leader).await.is_none() {
            cluster.leader = (cluster.leader + 1) % ids.len();
            yield_now().await;
        }
        cluster
    }

    async fn write(&self) -> u64 {
        self.try_write(self.leader).await.expect("the leader stays the same")
    }

    async fn stop(self, applied: u64) {
        while self.counters.iter().any(|counter| counter.read().0 < applied) {
            yield_now().await;
        }
        for inbox in &self.inboxes {
            inbox.send(Input::Stop).ok().unwrap();
        }
    }
}
