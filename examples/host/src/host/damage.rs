//! Leads from damage in a running node to its repair, which needs a new start.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, io};

use raft_driver::{Fatal, Machine};

use super::handle::Host;
use super::input::Input;

/// # Damage
impl<M: Machine> Host<M> {
    /// Returns whether the node has [ended](Host::ended) because of damage that
    /// [its next start repairs](crate::HostBuilder::self_repair). Drop all handles and start it again, or
    /// call [`restart_process`].
    pub fn needs_repair(&self) -> bool {
        let starter = &self.node.starter;
        starter.settings.repairs() && starter.snapshots.marks().damage().is_some()
    }

    /// Ends the node, and requests a [repair](Host::needs_repair). Call this if you find that the files of a
    /// machine on disk are damaged, for example during a query.
    pub async fn report_damage(&self, reason: &str) {
        let mut failure = Fatal::Damaged { reason: reason.to_owned() }.to_string();
        if let Err(unmarked) = self.node.starter.snapshots.marks().damaged(reason) {
            failure = format!("{failure} (and {unmarked})");
        }
        // Sending fails only if the node has stopped already.
        let _ = self.node.inputs.send(Input::Failed(failure)).await;
    }
}

/// Replaces this process with a new run of the same command line, for a node that
/// [needs a repair](Host::needs_repair). The process keeps its id and its standard streams, and no destructor
/// runs. Returns only if that fails.
pub fn restart_process() -> io::Error {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // An upgrade may have replaced the file that is running.
    let program = env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| name.clone().into());
    Command::new(program).arg0(name).args(arguments).exec()
}
