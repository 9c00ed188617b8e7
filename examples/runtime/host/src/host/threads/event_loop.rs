//! Passes the queued inputs to the [`Engine`], and performs its effects.
//!
//! Nothing here waits for a disk, a peer or a state machine: writes go to the [`disk`](super::disk_thread)
//! thread, commands go to the [pool](super::pool), other jobs go to the [workers](super::workers), and
//! messages that don't fit into a socket stay in the peer's queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::internal::{Effect, Engine, HostEvent, PeerEvent};
use slog::Logger;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::pool::Pool;
use super::publisher::Publisher;
use super::runtime::HostRuntime;
use super::workers::Workers;
use crate::host::handle::Common;
use crate::host::input::LoopInput;
use crate::host::metrics::Measured;
use crate::host::shared_group::SharedGroup;
use crate::transport::Transport;

pub(crate) struct EventLoop {
    /// Dropped before the node, so that callers who lose their answer see that their group has ended.
    pub(crate) groups: BTreeMap<GroupId, Publisher>,
    pub(crate) node: Engine,
    pub(crate) inbox: mpsc::Sender<LoopInput>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) workers: Workers,
    /// Whether the log has tasks that no thread is going to write yet.
    pub(crate) has_writes: bool,
    /// The groups with new tasks for the pool.
    pub(crate) to_apply: Vec<Arc<SharedGroup>>,
    pub(crate) common: Arc<Common>,
    pub(crate) measured: Measured,
    pub(crate) log: Logger,
}

impl EventLoop {
    /// Handles all inputs and their consequences. Returns whether the node must stop.
    pub(crate) fn turn(
        &mut self,
        now: Duration,
        events: &mut Vec<PeerEvent>,
        inputs: &mut Vec<LoopInput>,
    ) -> Result<bool, String> {
        let (node, mut stop, mut start) = (&mut self.node, false, None);
        events.drain(..).for_each(|event| node.on_event(now, HostEvent::Peer(event)));
        for input in inputs.drain(..) {
            match input {
                LoopInput::Event(event) => node.on_event(now, event),
                LoopInput::Request(request) => node.handle_request(now, request),
                LoopInput::Write(group, mut attempt, deadline) => {
                    attempt.deadline = now.saturating_add(deadline - *start.get_or_insert_with(Instant::now));
                    node.on_event(now, HostEvent::Write { group, attempt });
                }
                LoopInput::Answered => {}
                LoopInput::Start(group, shared, answer) => {
                    let inserted = node.insert(group);
                    let _ = answer
                        .send(inserted.map(|()| drop(self.groups.insert(shared.id, Publisher::new(shared)))));
                }
                LoopInput::Groups(answer) => {
                    drop(answer.send(self.groups.values().map(|it| it.shared.clone()).collect()))
                }
                LoopInput::Health(answer) => drop(answer.send(node.health())),
                LoopInput::Failed(reason) => return Err(reason),
                LoopInput::Stop => stop = true,
            }
        }
        let result = node.turn(now, Some(&mut HostRuntime { common: &self.common, groups: &self.groups }));
        if stop {
            node.on_event(now, HostEvent::Stopping);
        }
        self.perform(now);
        result.map(|()| stop).map_err(|failure| failure.to_string())
    }

    pub(crate) fn perform(&mut self, now: Duration) {
        let EventLoop { node, transport, groups, .. } = self;
        while let Some(effect) = node.next_effect() {
            match effect {
                Effect::Send { group, messages } => {
                    for peer in transport.send(group, messages) {
                        node.on_event(now, HostEvent::Peer(PeerEvent::Dropped(group, peer)));
                    }
                }
                Effect::Stream { group, message, state } => transport.stream(group, *message, *state),
                Effect::Relay { group, to, relay } => {
                    if !transport.relay(group, to, &relay) {
                        node.on_event(now, HostEvent::Peer(PeerEvent::Unsent(group, to, relay)));
                    }
                }
                Effect::Broadcast(packet) => transport.tell_all(&packet),
                Effect::Write => self.has_writes = true,
                Effect::Apply(id) => self.to_apply.extend(groups.get(&id).map(|it| it.shared.clone())),
                Effect::Run(job) => self.workers.push(job),
                Effect::Admit(known) => transport.set_known(*known),
                Effect::Connect { members, book } => transport.set_members(&members, &book),
                Effect::Publish { group, summary } => {
                    if let Some(publisher) = groups.get_mut(&group) {
                        publisher.publish(*summary, &self.measured);
                    }
                }
                Effect::Restored(id) => transport.restored(id),
                Effect::Deleted(id) => {
                    groups.remove(&id);
                    transport.restored(id);
                }
                // The threads start only after a repair.
                Effect::RepairWaits(_) => {}
            }
        }
        self.workers.dispatch();
        let load = node.load();
        self.measured.groups(load.groups, load.awake);
    }
}
