//! Faults of links and of the state machine, and a record of messages, for tests and demonstrations.

use std::time::Duration;
use std::{io, thread};

use raft_driver::Machine;
use raft_proto::NodeId;

use crate::host::handle::Host;
use crate::transport::{LinkFaults, Recording};

/// # Injecting faults
///
/// These methods need the feature `faults`.
impl<M: Machine> Host<M> {
    /// Replaces the faults of the links between nodes. Each node enforces those of its own links.
    pub fn set_link_faults(&self, faults: LinkFaults) {
        self.node.transport.set_link_faults(faults);
    }

    /// Returns the faults of the links between nodes.
    pub fn link_faults(&self) -> LinkFaults {
        self.node.transport.link_faults()
    }

    /// Returns whether a cut separates this node from another one, in one direction or both. Then clients'
    /// requests shouldn't reach it, either.
    pub fn is_cut_off(&self, other: NodeId) -> bool {
        self.node.transport.is_cut_off(other)
    }

    /// Blocks this group's state machine for some time, as an `apply` that hangs would: nothing is applied,
    /// and reads wait. Returns at once.
    ///
    /// # Errors
    /// Returns an error if the system refuses to start a thread.
    pub fn hang(&self, time: Duration) -> io::Result<()> {
        let machine = self.group.machine.shared::<M>().clone();
        let hold = move || {
            let _locked = machine.write();
            thread::sleep(time);
        };
        thread::Builder::new().name("hang".to_owned()).spawn(hold).map(drop)
    }

    /// Starts to record the messages of the first group between this node and the others.
    pub fn record(&self) -> Recording {
        Recording::start(self.node.transport.clone())
    }
}
