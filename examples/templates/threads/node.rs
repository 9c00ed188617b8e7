//! A node on one blocking thread, with channels as its network.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, PoisonError, RwLock};

use raft_driver::driver::Status;
use raft_driver::node::{Action, Input, on_disk, uptime};
use raft_driver::{GroupId, Node, NodeSettings, OnDisk};

use crate::counter::Counter;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

pub(crate) enum Event {
    Input(Input<OnDisk<Counter>>),
    Status(Sender<Option<Status>>),
    Stop,
}

/// Runs a node until it is stopped. If its directory is empty or damaged, the others send it the data.
pub(crate) fn run(settings: NodeSettings, network: &Network, inbox: &Receiver<Event>) -> Result<(), Failure> {
    let dir = settings.data_dir.join("counter");
    let machine = || on_disk([dir.clone()], || Counter::open(dir.clone()));
    let mut node = Node::start(settings, machine(), uptime())?;
    loop {
        while let Some(action) = node.poll(uptime())? {
            match action {
                Action::Send(_, it) => network.send(it.to().get(), Event::Input(Input::Datagram(it))),
                Action::Run(job) => node.handle(uptime(), Input::Done(job.run())),
                Action::Restart => node = node.restart(machine(), uptime())?,
                _ => {}
            }
        }
        let first = inbox.recv_timeout(node.next_deadline().saturating_sub(uptime())).ok();
        for event in first.into_iter().chain(inbox.try_iter()) {
            match event {
                Event::Input(input) => node.handle(uptime(), input),
                Event::Status(answer) => drop(answer.send(node.status(GroupId::FIRST))),
                Event::Stop => return Ok(node.stop()?),
            }
        }
    }
}

/// The inboxes of all nodes. raft-driver's example `sockets` has a transport between machines.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<RwLock<BTreeMap<u64, Sender<Event>>>>);

impl Network {
    pub(crate) fn listen(&self, id: u64) -> Receiver<Event> {
        let (sender, inbox) = channel();
        self.0.write().unwrap_or_else(PoisonError::into_inner).insert(id, sender);
        inbox
    }

    /// Sends an event, or drops it if the node is down.
    pub(crate) fn send(&self, to: u64, event: Event) {
        if let Some(inbox) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&to) {
            let _ = inbox.send(event);
        }
    }
}
