//! The deprecated parts of the interface, which released programs use. Nothing else in this crate does.

use std::process::Command;

use raft_kv_client::Exit;

use crate::machines::Machines;

impl Machines {
    /// Starts a server with the program and arguments of `command`, and with `--data-dir`.
    #[deprecated(note = "use `Node::start` on a node of `cluster`")]
    #[doc(hidden)]
    pub fn start(&mut self, id: u64, command: &Command) -> Result<(), Exit> {
        self.kill(id);
        self.cluster[id].set_command(Some(command.get_program().as_ref()), command.get_args());
        self.cluster[id].start()
    }
}
