//! Runs the [event loop](super::event_loop) on one of two threads, while the other [stands by](super::standby).
//!
//! Between the turns, the thread serves the [connections](crate::transport) to the other nodes. If the node
//! is lightly loaded and its disk and state machines are quick, it also writes and applies. A write then
//! wakes a follower only once. Otherwise that work goes to the [disk thread](super::disk_thread) and the
//! [pool](super::pool). Messages from other nodes have a queue of their own, so clients can't delay them.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use raft_driver::internal::{PeerEvent, caught};
use raft_driver::node::uptime;
use slog::info;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{Instant, Sleep, sleep_until};

use super::disk_thread::DiskThread;
use super::event_loop::EventLoop;
use super::pool::Pool;
use super::standby::{Standby, TAKEOVER};
use crate::host::input::LoopInput;
use crate::host::shared_group::SharedGroup;

/// The maximum number of inputs of each kind in one turn.
const AT_ONCE: usize = 4096;
/// The precision of tokio's timers.
const TIMER_STEP: Duration = Duration::from_millis(1);
/// The average times up to which the loop's own thread syncs and applies. Messages and requests wait
/// meanwhile.
const QUICK_SYNC: Duration = Duration::from_micros(500);
const QUICK_APPLY: Duration = Duration::from_micros(100);

/// The receiving ends of the event loop's queues.
pub(crate) struct Queues {
    pub(crate) inputs: mpsc::Receiver<LoopInput>,
    pub(crate) peers: mpsc::Receiver<PeerEvent>,
}

/// Everything that passes from one thread to the other.
pub(crate) struct Running {
    /// Dropped first, so that callers who lose their answer see that the node has stopped.
    queues: Queues,
    event_loop: EventLoop,
    disk: Arc<DiskThread>,
    /// Whether the connections were served before the last turn.
    has_polled: bool,
    events: Vec<PeerEvent>,
    inputs: Vec<LoopInput>,
    /// The earliest time of the next turn, if the node is [paced](pace).
    next_turn: Option<Instant>,
    timer: Pin<Box<Sleep>>,
}

/// The reason why a thread leaves the loop.
enum Exit {
    Write(Arc<DiskThread>),
    Apply(Arc<Pool>, Arc<SharedGroup>),
    Stop,
}

/// Waits until the node is stopped, and the event loop is dropped. One thread may still be writing or
/// applying then, for which [`Pool::stop`] waits.
///
/// # Errors
/// Returns the reason if the node can't continue.
pub(crate) fn run(
    event_loop: EventLoop,
    queues: Queues,
    disk: Arc<DiskThread>,
    runtime: &Arc<Runtime>,
) -> Result<(), String> {
    let (pool, inbox) = (event_loop.pool.clone(), event_loop.inbox.clone());
    let running = Running::new(event_loop, queues, disk, runtime);
    let (standby, (end, ended)) = (Arc::new(Standby::new()), channel());
    let spawned = [None, Some(running)].into_iter().try_for_each(|own| {
        let (standby, runtime, end) = (standby.clone(), runtime.clone(), end.clone());
        pool.run_aside("raft", move || drop(end.send(caught(|| serve(own, &standby, &runtime)))))
    });
    let spawned = spawned.map_err(|error| format!("can't start a thread: {error}"));
    let result = spawned.and_then(|()| ended.recv().map_err(|error| error.to_string())?);
    // If one thread has panicked outside the loop, the other still runs it.
    let _ = inbox.blocking_send(LoopInput::Stop);
    standby.end();
    result
}

/// Runs the loop whenever this thread has it.
pub(crate) fn serve(
    mut own: Option<Box<Running>>,
    standby: &Standby<Box<Running>>,
    runtime: &Runtime,
) -> Result<(), String> {
    while let Some(mut running) = own.or_else(|| standby.take_over()) {
        own = match running.run(standby, runtime)? {
            Exit::Write(disk) => standby.cover(running, || disk.write_here()),
            Exit::Apply(pool, group) => standby.cover(running, || pool.run_here(&group)),
            Exit::Stop => break,
        };
    }
    Ok(())
}

impl Running {
    pub(crate) fn new(
        event_loop: EventLoop,
        queues: Queues,
        disk: Arc<DiskThread>,
        runtime: &Runtime,
    ) -> Box<Self> {
        let _entered = runtime.enter();
        let timer = Box::pin(sleep_until(Instant::now()));
        let (has_polled, events, inputs, next_turn) = Default::default();
        Box::new(Running { event_loop, queues, disk, has_polled, events, inputs, next_turn, timer })
    }

    fn run(&mut self, standby: &Standby<Box<Self>>, runtime: &Runtime) -> Result<Exit, String> {
        let mut may_skip_poll = self.has_polled;
        loop {
            if let Some(exit) = self.dispatch(self.has_time() && standby.is_ready()) {
                return Ok(exit);
            }
            // The result of this thread's own write is there already, and polling costs two system calls.
            self.has_polled = !std::mem::take(&mut may_skip_poll) || self.queues.inputs.is_empty();
            if self.has_polled {
                self.wait(runtime);
            }
            drain(&mut self.queues.peers, &mut self.events);
            drain(&mut self.queues.inputs, &mut self.inputs);
            let event_loop = &mut self.event_loop;
            let start = Instant::now();
            let stop = event_loop.turn(uptime(), &mut self.events, &mut self.inputs)?;
            // The other nodes can write at the same time, so their messages leave first.
            event_loop.transport.flush();
            let load = event_loop.node.load();
            self.next_turn =
                Some(start + pace(load.waiting)).filter(|next| *next > start && !load.is_checking);
            event_loop.measured.turn(start.elapsed());
            if stop {
                info!(event_loop.log, "node stopping");
                self.dispatch(false);
                return Ok(Exit::Stop);
            }
        }
    }

    /// Returns whether the node is lightly loaded, and a call that hangs wouldn't delay the next tick.
    fn has_time(&self) -> bool {
        let load = self.event_loop.node.load();
        !load.is_behind && pace(load.waiting).is_zero() && load.next_tick > uptime() + TAKEOVER
    }

    /// Wakes other threads for the work of the last turn. If this thread `may_leave` the loop, returns the
    /// next part that it should do itself.
    fn dispatch(&mut self, may_leave: bool) -> Option<Exit> {
        let EventLoop { node, measured, pool, to_apply, has_writes, .. } = &mut self.event_loop;
        if !(may_leave && measured.average_sync() <= QUICK_SYNC) && std::mem::take(has_writes) {
            self.disk.wake();
        }
        // The leader waits for the write. Only this node's own callers wait for the state machine.
        if to_apply.len() == 1 && node.load().waiting == 0 && std::mem::take(has_writes) {
            return Some(Exit::Write(self.disk.clone()));
        }
        if may_leave
            && to_apply.len() == 1
            && measured.average_apply() <= QUICK_APPLY
            && let Some(group) = to_apply.pop_if(|group| group.machine.mailbox.applies_next())
        {
            return Some(Exit::Apply(pool.clone(), group));
        }
        to_apply.drain(..).for_each(|group| pool.schedule(&group));
        std::mem::take(has_writes).then(|| Exit::Write(self.disk.clone()))
    }

    /// Serves the connections until the next turn is due.
    fn wait(&mut self, runtime: &Runtime) {
        let Running { event_loop: EventLoop { node, pool, .. }, queues, events, inputs, timer, .. } = self;
        if let Some(next_turn) = self.next_turn {
            std::thread::sleep(next_turn.saturating_duration_since(Instant::now()));
        }
        let next_input = node.next_turn().saturating_sub(uptime()).min(pool.grow().unwrap_or(Duration::MAX));
        // Setting the timer to an earlier time costs two system calls. One that ends too early only costs a
        // turn.
        let due = Instant::now() + next_input;
        if timer.is_elapsed() || due + TIMER_STEP < timer.deadline() {
            timer.as_mut().reset(due);
        }
        runtime.block_on(async {
            if !(queues.peers.is_empty() && queues.inputs.is_empty()) {
                connections().await;
            }
            tokio::select! {
                biased;
                _ = queues.peers.recv_many(events, AT_ONCE) => {}
                _ = queues.inputs.recv_many(inputs, AT_ONCE) => {}
                () = timer => {}
            }
        });
    }
}

/// Returns the shortest time from one turn to the next while this many requests wait: 250 µs for every eight,
/// at most 1 ms. With more requests in each turn, the nodes need fewer messages and flushes.
pub(crate) fn pace(waiting: usize) -> Duration {
    Duration::from_micros(250) * u32::try_from(waiting / 8).map_or(4, |steps| steps.min(4))
}

/// Takes the waiting items. This also removes the queue's waker, so that sending costs no system call until
/// the thread waits again.
fn drain<T>(queue: &mut mpsc::Receiver<T>, items: &mut Vec<T>) {
    let mut context = Context::from_waker(Waker::noop());
    while let Poll::Ready(1..) = queue.poll_recv_many(&mut context, items, AT_ONCE - items.len()) {}
}

/// Lets the connections read what has arrived, and send what didn't fit before. While the thread waits for an
/// input, they do so anyway.
async fn connections() {
    // The first pause ends when the sockets are checked, the second when they are served.
    yield_now().await;
    yield_now().await;
}
