//! Passes the queued inputs to the [`Node`], and performs its effects.
//!
//! Nothing here waits for a disk, a peer or a state machine: writes go to the [`disk`](super::disk_thread)
//! thread, commands go to the [pool](super::pool), other jobs go to the [workers](super::workers), and
//! messages that don't fit into a socket stay in the peer's queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_driver::internal::{Effect, PeerEvent};
use raft_driver::node::{self, uptime};
use raft_driver::{GroupId, Machine, Node};
use slog::Logger;
use tokio::sync::mpsc;

use super::pool::Pool;
use super::publisher::Publisher;
use super::runtime::HostRuntime;
use super::workers::Workers;
use crate::host::handle::Common;
use crate::host::input::Input;
use crate::host::metrics::Measured;
use crate::host::request::Request;
use crate::host::shared_group::SharedGroup;
use crate::transport::Transport;

pub(crate) struct EventLoop<M: Machine> {
    /// Dropped before the node, so that callers who lose their answer see that their group has ended.
    pub(crate) groups: BTreeMap<GroupId, Publisher<M>>,
    pub(crate) node: Node<M>,
    pub(crate) inbox: mpsc::Sender<Input<M>>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) pool: Arc<Pool<M>>,
    pub(crate) workers: Workers<M>,
    /// Whether the log has tasks that no thread is going to write yet.
    pub(crate) has_writes: bool,
    /// The groups with new tasks for the pool.
    pub(crate) to_apply: Vec<Arc<SharedGroup<M>>>,
    pub(crate) common: Arc<Common<M>>,
    pub(crate) measured: Measured,
    pub(crate) log: Logger,
}

impl<M: Machine> EventLoop<M> {
    /// Handles all inputs and their consequences. Returns whether the node must stop.
    pub(crate) fn turn(
        &mut self,
        events: &mut Vec<PeerEvent>,
        inputs: &mut Vec<Input<M>>,
    ) -> Result<bool, String> {
        let (node, mut stop) = (&mut self.node, false);
        events.drain(..).for_each(|event| node.on_peer(event));
        for input in inputs.drain(..) {
            match input {
                Input::Request(id, request) => match (node.touch(id), request) {
                    (Some(group), Request::Write(write, forward)) => group.write(write, forward),
                    (Some(group), Request::Read(read)) => group.read(read),
                    (Some(group), Request::With(request)) => request(group.current()),
                    (None, _) => {}
                },
                Input::Task(request) => node.handle(uptime(), node::Input::Request(*request)),
                Input::Answered => {}
                Input::Start(group, shared, answer) => {
                    let inserted = node.insert(group);
                    let _ = answer
                        .send(inserted.map(|()| drop(self.groups.insert(shared.id, Publisher::new(shared)))));
                }
                Input::Groups(answer) => {
                    drop(answer.send(self.groups.values().map(|it| it.shared.clone()).collect()))
                }
                Input::Written(written) => node.on_written(*written),
                Input::Done(done) => node.on_done(*done),
                Input::Applied(id) => _ = node.touch(id),
                Input::Health(answer) => drop(answer.send(node.health())),
                Input::Status(id, answer) => {
                    node.touch(id).map(|group| group.current());
                    let _ = answer.send(node.status(id));
                }
                Input::Failed(reason) => return Err(reason),
                Input::Stop => stop = true,
            }
        }
        node.turn(Some(&mut HostRuntime { common: &self.common, groups: &self.groups }));
        if stop {
            node.release_writes();
        }
        self.perform();
        self.node.failure().map_or(Ok(stop), |failure| Err(failure.to_string()))
    }

    pub(crate) fn perform(&mut self) {
        let EventLoop { node, transport, groups, .. } = self;
        while let Some(effect) = node.next_effect() {
            match effect {
                Effect::Send(id, messages) => {
                    transport
                        .send(id, messages)
                        .into_iter()
                        .for_each(|peer| node.on_peer(PeerEvent::Dropped(id, peer)));
                }
                Effect::Stream(id, snapshot) => transport.stream(id, snapshot.0, snapshot.1),
                Effect::Relay(id, to, relay) => {
                    if !transport.relay(id, to, &relay) {
                        node.on_peer(PeerEvent::Unsent(id, to, relay));
                    }
                }
                Effect::Broadcast(packet) => transport.tell_all(&packet),
                Effect::Write => self.has_writes = true,
                Effect::Apply(id) => self.to_apply.extend(groups.get(&id).map(|it| it.shared.clone())),
                Effect::Run(job) => self.workers.push(job),
                Effect::Admit(known) => transport.set_known(*known),
                Effect::Connect(members) => transport.set_members(&members.0, &members.1),
                Effect::Publish(id, summary) => {
                    _ = groups.get_mut(&id).map(|it| it.publish(*summary, &self.measured))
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
