//! The replaceable parts of a simulated node: its state machine and its storage.
//!
//! [`Parts`] says how a node's [`StateMachine`] and its storage (a
//! [`StorageUnderTest`](crate::storage_suite::StorageUnderTest), as for the
//! [`storage_suite`](crate::storage_suite)) are made. The simulator decides everything else: when a write
//! reaches the storage, when a node crashes, which reads fail, what is compacted and which messages arrive.
//!
//! The simulator also keeps a simple model of each part and compares them: the state machine after each
//! entry, the storage after each write and each crash.

use raft_core::{ConfState, NodeId};
#[doc(inline)]
pub use raft_kit::parts::{CLIENTS, Command, StateMachine};

use crate::store::Store;

/// Makes the parts of each node.
pub trait Parts: Clone {
    /// The state machine to test, or `()` for none.
    type Machine: StateMachine;
    /// The storage to test: a [`StorageUnderTest`](crate::storage_suite::StorageUnderTest), or `()` for none.
    type Storage: Store;

    /// Whether all nodes cancel some committed membership changes, by clearing the node ids before
    /// `apply_conf_change`. [`StateMachine::skip`] then gets the entry as it was proposed, with the
    /// configuration that resulted.
    const CANCELS_CHANGES: bool = false;

    /// Returns a state machine that has applied nothing.
    fn machine(&self, node: NodeId) -> Self::Machine;

    /// Returns an empty storage for a node that starts with this configuration. Dropping the storage must
    /// release what it occupies, such as a temporary directory.
    ///
    /// # Errors
    /// Returns the reason if the storage can't be made. The run then fails.
    fn storage(&self, node: NodeId, conf_state: &ConfState) -> Result<Self::Storage, String>;
}

/// No parts to test: the simulator uses only its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct Own;

impl Parts for Own {
    type Machine = ();
    type Storage = ();

    const CANCELS_CHANGES: bool = true;

    fn machine(&self, _: NodeId) {}

    fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
        Ok(())
    }
}

/// Returns whether a state machine can tell the repetition of this command from the client's next one.
pub(crate) fn is_recognised_by<M: StateMachine>(command: Command) -> bool {
    let next = Command { sequence: command.sequence.wrapping_add(1), ..command };
    M::write(command, 0) != M::write(next, 0)
}
