//! The process of a server.

use std::ffi::OsString;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::Exit;
use crate::task::spawn;
use raft_kv_client::this_program;

/// Timeout for a server to stop. After that it is killed.
pub(super) const STOP: Duration = Duration::from_secs(20);
/// Timeout for a line to a server. A suspended one doesn't read.
const LINE: Duration = Duration::from_secs(1);

/// A request to the task that owns the process.
pub(super) enum Ask {
    /// Close the server's standard input, so that it stops.
    Stop,
    /// Kill it, like `kill -9`.
    Kill,
    /// Send it a signal.
    Signal(Signal),
    /// Write a line to its standard input.
    Line(String),
}

/// The end of a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ended {
    pub(super) id: u64,
    pub(super) pid: u32,
    /// `None` if it didn't stop and had to be killed.
    pub(super) status: Option<ExitStatus>,
}

/// A server's process. It stops when this is dropped.
pub(super) struct Process {
    pub(super) pid: u32,
    asked: mpsc::UnboundedSender<Ask>,
    ended: watch::Receiver<Option<Ended>>,
}

impl Process {
    /// Starts the server `id`. Its end is also reported to `endings`.
    ///
    /// # Errors
    /// Returns an error if the process can't be started.
    pub(super) fn start(
        id: u64,
        arguments: &[String],
        endings: mpsc::UnboundedSender<Ended>,
    ) -> Result<Process, Exit> {
        let program =
            this_program().map_err(|error| Exit::failed(format!("can't find this program: {error}")))?;
        let mut command = Command::new(program);
        // The arguments are complete. Variables for another server must not change them.
        let ours = |name: &OsString| name.as_encoded_bytes().starts_with(b"RAFT_KV_");
        for (variable, _) in std::env::vars_os().filter(|(name, _)| ours(name)) {
            command.env_remove(variable);
        }
        let mut child = command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // Ctrl-C must reach only this process, which then stops the nodes.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Exit::failed(format!("can't start node {id}: {error}")))?;
        let pid = child.id().unwrap_or(0);
        let (asked, mut asks) = mpsc::unbounded_channel();
        let (end, ended) = watch::channel(None);
        spawn(async move {
            let status = attend(&mut child, &mut asks).await;
            let ended = Ended { id, pid, status };
            end.send_replace(Some(ended));
            // Fails if the cluster has stopped.
            let _ = endings.send(ended);
        });
        Ok(Process { pid, asked, ended })
    }

    /// Passes on a request. It has no effect if the process has ended.
    pub(super) fn ask(&self, ask: Ask) {
        let _ = self.asked.send(ask);
    }

    /// Waits until the process has ended.
    pub(super) fn ended(&self) -> impl Future<Output = Option<Ended>> + use<> {
        let mut ended = self.ended.clone();
        async move { ended.wait_for(Option::is_some).await.ok().and_then(|ended| *ended) }
    }
}

/// Carries out requests until the process ends.
async fn attend(child: &mut Child, asks: &mut mpsc::UnboundedReceiver<Ask>) -> Option<ExitStatus> {
    // Keep the pipe open here, because `wait` would close it and thereby stop the server.
    let mut stdin = child.stdin.take();
    loop {
        let ask = tokio::select! {
            status = child.wait() => return status.ok(),
            ask = asks.recv() => ask,
        };
        match ask {
            Some(Ask::Kill) => drop(child.start_kill()),
            Some(Ask::Signal(signal)) => send(child, signal),
            Some(Ask::Line(line)) => {
                if let Some(stdin) = &mut stdin {
                    // Fails if the process is ending, or is suspended and its pipe is full.
                    let _ = timeout(LINE, stdin.write_all(format!("{line}\n").as_bytes())).await;
                }
            }
            Some(Ask::Stop) | None => return stop(child, stdin).await,
        }
    }
}

fn send(child: &Child, signal: Signal) {
    // There is no id if the process has ended, so this can't reach another one.
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
        let _ = kill_process(pid, signal);
    }
}

/// Closes the process's standard input, which asks it to stop, and kills it if it doesn't. Returns `None` if
/// it was killed.
async fn stop(child: &mut Child, stdin: Option<ChildStdin>) -> Option<ExitStatus> {
    drop(stdin);
    // A suspended process must continue to notice.
    send(child, Signal::CONT);
    if let Ok(status) = timeout(STOP, child.wait()).await {
        return status.ok();
    }
    // If killing fails too, nothing more can be done.
    let _ = child.kill().await;
    None
}
