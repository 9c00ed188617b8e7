//! A node: one thread for the driver and the log, and one for the state machine.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Write as _;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::{Body, Config, Message};
use raft_driver::disk::{Disk, Identity, LogReader, Options};
use raft_driver::driver::{Driver, DriverOptions, Offering, Read, Relay, Shared, StoredSnapshot, Write};
use raft_driver::{Bytes, ConfState, Fatal, GroupId, NodeId, OnDisk};

use crate::counter::Counter;

pub(crate) const TICK: Duration = Duration::from_millis(20);

/// The number of entries after which the log is compacted. A real service takes thousands.
pub(crate) const LOG_LENGTH: u64 = 10;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

pub(crate) enum Input {
    Message(Message),
    Snapshot {
        message: Message,
        book: Bytes,
        state: Vec<u8>,
    },
    Relay(NodeId, Relay),
    Write(Write<u64>),
    Read(Read),
    /// Runs a function on the driver, for example to get its status.
    With(Box<dyn FnOnce(&mut CounterDriver) + Send>),
    Applied,
    Stop,
}

type CounterDriver = Driver<OnDisk<Counter>, Offering<LogReader>>;

/// The inboxes of all nodes. Between machines, use sockets with `raft_proto::wire` and `Relay::encode`.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<RwLock<BTreeMap<NodeId, Sender<Input>>>>);

impl Network {
    /// Returns whether the input was sent.
    pub(crate) fn send(&self, to: NodeId, input: Input) -> bool {
        let inboxes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        inboxes.get(&to).is_some_and(|inbox| inbox.send(input).is_ok())
    }
}

/// Creates the log of an initial voter. **Call this once for a new cluster, never at each start**, or nodes
/// that have lost their disks could bootstrap a second cluster.
pub(crate) fn bootstrap(id: NodeId, dir: &Path, voters: &[NodeId]) -> Result<(), Failure> {
    Ok(open(id, dir, ConfState::of_voters(voters.iter().copied()))?.writer.close()?)
}

fn open(id: NodeId, dir: &Path, bootstrap: ConfState) -> Result<Disk, Failure> {
    let identity = Identity { node: id, cluster: "threads".to_owned() };
    let options = Options { bootstrap, keep_entries: LOG_LENGTH, ..Options::default() };
    Ok(Disk::open(dir.join("raft"), &identity, options)?)
}

pub(crate) struct Running {
    pub(crate) counter: Shared<OnDisk<Counter>>,
    pub(crate) thread: JoinHandle<Result<(), Failure>>,
}

/// Starts a node. If its directory is empty, it waits for the leader to send it the data.
pub(crate) fn start(id: NodeId, dir: &Path, network: Network) -> Result<Running, Failure> {
    let disk = open(id, dir, ConfState::default())?;
    // The seed must differ at each start.
    let options = DriverOptions::new(Config::new(id, fastrand::u64(..)), disk.uid());
    let options = DriverOptions { snapshot_every: LOG_LENGTH, ..options };
    let machine = OnDisk::new(Counter::open(dir.to_owned())?);
    let (driver, mut applier) = Driver::open(options, disk.reader.clone(), &disk.snapshots, machine)?;

    let ((sender, inbox), (wake_applier, wakeups)) = (mpsc::channel(), mpsc::sync_channel(1));
    network.0.write().unwrap_or_else(PoisonError::into_inner).insert(id, sender.clone());
    let applying = thread::spawn(move || {
        for () in wakeups {
            while applier.run_next() {
                let _ = sender.send(Input::Applied);
            }
        }
    });
    let counter = driver.machine();
    let thread = thread::spawn(move || {
        let result = Node { id, driver, disk, network, wake_applier }.run(&inbox);
        applying.join().map_err(|_| "the state machine panicked")?;
        result
    });
    Ok(Running { counter, thread })
}

struct Node {
    id: NodeId,
    driver: CounterDriver,
    disk: Disk,
    network: Network,
    wake_applier: SyncSender<()>,
}

impl Node {
    fn run(mut self, inbox: &Receiver<Input>) -> Result<(), Failure> {
        let mut next_tick = Instant::now() + TICK;
        loop {
            // 1. Wait for an input or the next tick, and pass on everything that has arrived.
            let first = inbox.recv_timeout(next_tick.saturating_duration_since(Instant::now())).ok();
            if Instant::now() >= next_tick {
                self.driver.tick();
                next_tick = Instant::now() + TICK;
            }
            for input in first.into_iter().chain(inbox.try_iter()) {
                match input {
                    Input::Message(message) => self.driver.step(message),
                    Input::Snapshot { message, book, state } => {
                        self.receive_snapshot(message, book, &state)?
                    }
                    Input::Relay(from, relay) => self.driver.on_relay(from, relay),
                    Input::Write(write) => self.driver.submit(vec![write], true),
                    Input::Read(read) => self.driver.read(vec![read]),
                    Input::With(function) => function(&mut self.driver),
                    Input::Applied => {}
                    Input::Stop => return Ok(self.disk.writer.close()?),
                }
            }
            // 2. Send forwarded writes, and the leader's replies to them.
            for (to, relay) in self.driver.relays() {
                if !self.network.send(to, Input::Relay(self.id, relay.clone())) {
                    self.driver.unsent(to, &relay);
                }
            }
            // 3. Send and store.
            while self.work()? {}
            // 4. Take snapshots. Unused offers hold only bytes, so this thread can drop them.
            self.compact()?;
            self.driver.make_offers();
            // 5. Let the applier run. If its channel is full, it will wake up anyway.
            if self.driver.has_tasks()
                && let Err(mpsc::TrySendError::Disconnected(())) = self.wake_applier.try_send(())
            {
                return Err("the state machine has stopped".into());
            }
        }
    }

    /// Does the driver's next work. Returns whether there was any.
    fn work(&mut self) -> Result<bool, Failure> {
        let work = self.driver.work();
        if let Err(reason @ Fatal::Diverged { .. }) = &work {
            self.disk.snapshots.quarantine().impose(&reason.to_string())?;
        }
        let Some(work) = work? else { return Ok(false) };
        self.send(work.messages);
        if let Some(write) = work.write {
            // Store the data before you send the messages that promise it.
            self.disk.writer.write(std::slice::from_ref(&write.batch), write.sync)?;
            self.send(write.messages);
            let received = write.batch.snapshot.map(|it| StoredSnapshot::open(&self.disk.snapshots, &it));
            self.driver.written(write.number, received.transpose()?)?;
        }
        Ok(true)
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let to = message.to;
            if let Body::InstallSnapshot(_) = message.body {
                let is_sent = self.send_snapshot(message);
                self.driver.snapshot_sent(to, is_sent);
            } else if !self.network.send(to, Input::Message(message)) {
                self.driver.unreachable(to);
            }
        }
    }

    /// Sends the state with its message. Stream a large state on another thread instead.
    fn send_snapshot(&mut self, message: Message) -> bool {
        let Some(offer) = self.driver.take_offer(message.to) else { return false };
        let (book, mut state) = (offer.book.encode(), Vec::new());
        (offer.write)(&mut state).is_ok()
            && self.network.send(message.to, Input::Snapshot { message, book, state })
    }

    fn receive_snapshot(&mut self, mut message: Message, book: Bytes, state: &[u8]) -> Result<(), Failure> {
        if let Body::InstallSnapshot(install) = &mut message.body {
            let mut file = self.disk.snapshots.create(install.snapshot.metadata.clone(), book)?;
            file.write_all(state)?;
            install.snapshot = file.finish()?;
            self.driver.step(message);
        }
        Ok(())
    }

    /// Records how far the counter has synced its file, and discards the log up to there.
    fn compact(&mut self) -> Result<(), Failure> {
        let Some(job) = self.driver.due_snapshot() else { return Ok(()) };
        let mut file = self.disk.snapshots.create(job.metadata, job.book.encode())?;
        (job.write)(&mut file)?;
        let snapshot = file.finish()?;
        self.driver.snapshot_made(Ok(&snapshot));
        Ok(self.disk.writer.record_snapshot(GroupId::FIRST, &snapshot, self.driver.kept_after())?)
    }
}
