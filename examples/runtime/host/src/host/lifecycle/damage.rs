//! Leads from damage in a running node to its repair, which needs a new start.

use std::io::Write;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use raft_driver::disk::DiskError;
use raft_driver::disk::internal::platform;
use raft_driver::internal::Untyped;
use raft_driver::{Fatal, Machine};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::host::handle::{Host, SyncBoxed};
use crate::host::input::LoopInput;

/// # Damage
impl<M: Machine> Host<M> {
    /// Waits until the node has stopped. If it has failed, prints the reason to standard error and **ends the
    /// process**: it [restarts](restart_process) if that repairs the node, and exits with status 1 otherwise.
    ///
    /// Run this beside your service, with `tokio::spawn(node.clone().supervise())`. If your process must
    /// clean up first, use [`ended`](Host::ended) and [`needs_repair`](Host::needs_repair) instead.
    pub async fn supervise(self) {
        supervise(self.untyped()).await
    }

    /// Returns whether the node has [ended](Host::ended) because of damage that
    /// [its next start repairs](crate::Settings::start). [`supervise`](Host::supervise) handles that.
    pub fn needs_repair(&self) -> bool {
        self.node.directory.needs_repair()
    }

    /// Ends the node, and requests a [repair](Host::needs_repair). Call this if you find that the files of a
    /// machine on disk are damaged, for example during a query.
    pub async fn report_damage(&self, reason: &str) {
        // Another node may be using the directory by now.
        if self.node.ended.borrow().is_some() {
            return;
        }
        let failure = self.node.directory.mark(Fatal::Damaged { reason: reason.to_owned() }).to_string();
        // Sending fails only if the node has stopped already.
        let _ = self.node.inputs.send(LoopInput::Failed(failure)).await;
    }

    /// Declares that this node's cluster replaces an earlier one, whose members then can't stop the node by
    /// claiming it. Call this if you restore data through writes to a bootstrapped cluster. A
    /// [`NewCluster`](crate::backup::NewCluster) doesn't need it. Blocks for one sync.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the declaration can't be stored.
    pub fn ignore_claims(&self) -> Result<(), DiskError> {
        self.node.directory.snapshots.marks().establish()
    }
}

/// Prints a line, but doesn't let a stalled pipe prevent the exit.
async fn last_words(line: String) {
    let _ = timeout(Duration::from_secs(1), spawn_blocking(move || writeln!(io::stderr(), "{line}"))).await;
}

/// Replaces this process with a new run of the same command line, for a node that
/// [needs a repair](Host::needs_repair). The process keeps its id and its standard streams, and no destructor
/// runs. Returns only if that fails, as it always does on Windows.
pub fn restart_process() -> io::Error {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // An upgrade may have replaced the file that is running.
    let program = env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| name.clone().into());
    platform::exec(Command::new(program).args(arguments), &name)
}

fn supervise(host: Host<Untyped>) -> SyncBoxed<'static, ()> {
    Box::pin(async move {
        let Err(reason) = host.ended().await else { return };
        last_words(format!("the node failed: {reason}")).await;
        let voters = host.node.first.published.borrow().summary.members.voters.len();
        if host.node.directory.restart_helps(voters) {
            last_words(format!("can't restart for a repair: {}", restart_process())).await;
        }
        std::process::exit(1);
    })
}
