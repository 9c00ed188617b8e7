//! Runs each write in a child process, and rolls it back, before it is proposed.
//!
//! SQLite can't count all work, so short SQL can take hours, or exhaust the memory, the stack or the disk. In
//! the log, it would do so on every node at every start. Only one node runs the trial, so its limits needn't
//! be deterministic. [`sandbox`](crate::sandbox) is the child's side.

use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;
use std::{env, thread};

use raft_host::WriteError;
use rusqlite::Connection;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The argument that makes this program the child process. The directory of the database follows.
pub(crate) const ARGUMENT: &str = "--trial";
/// The child's response to a write that stays within the limits, even if its SQL is wrong.
pub(crate) const PASSED: &str = "passed";
/// Precedes the error if the child finds the database corrupt.
pub(crate) const DAMAGED: &str = "damaged: ";
/// The longest wait for other trials. raft-host can't see this queue, so it needs a limit of its own.
const MAX_WAIT: Duration = Duration::from_secs(8);

/// The child, which serves trials until one fails. It is killed when this is dropped.
pub(crate) struct Process(Child);

impl Process {
    fn start(directory: &Path) -> io::Result<Process> {
        // This link still works after an upgrade has replaced the program's file.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
        let mut command = Command::new(program);
        command.arg(ARGUMENT).arg(directory).stdin(Stdio::piped()).stdout(Stdio::null());
        command.stderr(Stdio::piped()).spawn().map(Process)
    }

    /// Returns the child's response. It uses standard error, so that the message of a crash is one too.
    fn ask(&mut self, command: &str) -> io::Result<String> {
        let line = serde_json::to_string(command)? + "\n";
        // This fails if the child has ended, and then its output has the reason.
        let _ = self.0.stdin.as_mut().expect("it is piped").write_all(line.as_bytes());
        let mut lines = BufReader::new(self.0.stderr.as_mut().expect("it is piped")).lines();
        let response = lines.find(|line| !line.as_ref().is_ok_and(String::is_empty));
        response.unwrap_or_else(|| Ok(self.0.wait()?.to_string()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

type Job = Box<dyn FnOnce() + Send>;

/// The trials of one database.
pub(crate) struct Trials {
    directory: PathBuf,
    /// The thread that talks to the child; tokio's pool would grow by several stacks under load. Trials wait
    /// for this lock, so only one of them competes with the state machine in `pause`.
    thread: tokio::sync::Mutex<Option<mpsc::Sender<Job>>>,
    process: Mutex<Option<Process>>,
    /// Held while waiting for `process`. A mutex isn't fair, so on a busy machine one trial after the other
    /// would otherwise overtake the state machine, and the node would fall behind.
    next_in_line: Mutex<()>,
}

impl Trials {
    pub(crate) fn new(directory: &Path) -> Arc<Trials> {
        Arc::new(Trials {
            directory: directory.to_owned(),
            thread: None.into(),
            process: None.into(),
            next_in_line: Mutex::new(()),
        })
    }

    /// Waits for the current trial and holds back the next, because SQLite allows only one writer.
    pub(crate) fn pause(&self) -> MutexGuard<'_, Option<Process>> {
        let _waiting = self.next_in_line.lock();
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails with `QuotaExceeded` if the command exceeds a limit, `InvalidData` if the file is corrupt, or
    /// `Other` if the node is overloaded.
    pub(crate) async fn run(self: &Arc<Trials>, command: String) -> io::Result<()> {
        let turn = timeout(MAX_WAIT, self.thread.lock()).await;
        let mut turn = turn.map_err(|_| io::Error::other(WriteError::Overloaded))?;
        let jobs = match &mut *turn {
            Some(jobs) => jobs,
            none => {
                let (jobs, received) = mpsc::channel::<Job>();
                thread::Builder::new().spawn(|| received.into_iter().for_each(|job| job()))?;
                none.insert(jobs)
            }
        };
        let (this, (done, result)) = (self.clone(), oneshot::channel());
        let _ = jobs.send(Box::new(move || _ = done.send(this.run_now(&command))));
        result.await.map_err(io::Error::other)?
    }

    fn run_now(&self, command: &str) -> io::Result<()> {
        let mut idle = self.pause();
        let running = idle.take_if(|process| matches!(process.0.try_wait(), Ok(None)));
        let mut process = running.map_or_else(|| Process::start(&self.directory), Ok)?;
        let response = process.ask(command)?;
        if response == PASSED {
            *idle = Some(process);
            return Ok(());
        }
        drop(process);
        if let Some(error) = response.strip_prefix(DAMAGED) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        // Returns the space that the trial took. If a reader prevents that, later writes shrink the file.
        let truncate = "PRAGMA fullfsync = ON; PRAGMA busy_timeout = 0; PRAGMA wal_checkpoint(TRUNCATE)";
        let _ = Connection::open(self.directory.join("db.sqlite")).and_then(|db| db.execute_batch(truncate));
        let advice = if response.contains("disk") {
            "delete rows, or give the nodes more space"
        } else {
            "split it, or nest fewer views, subqueries, triggers or generated columns"
        };
        let reason = format!("the write failed its trial run ({response}): {advice}");
        Err(io::Error::new(io::ErrorKind::QuotaExceeded, reason))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn the_next_trial_does_not_overtake_a_waiting_batch() {
        let (trials, (sender, order)) = (Trials::new(Path::new("unused")), mpsc::channel());
        let take_turn = |name| {
            let _paused = trials.pause();
            sender.send(name).unwrap();
        };
        thread::scope(|scope| {
            let first_trial = trials.pause();
            scope.spawn(|| take_turn("batch"));
            let began = Instant::now();
            while trials.next_in_line.try_lock().is_ok() {
                assert!(began.elapsed() < Duration::from_secs(60), "the batch has no place in the line");
                thread::yield_now();
            }
            drop(first_trial);
            take_turn("trial");
        });
        assert_eq!(Vec::from_iter(order.try_iter()), ["batch", "trial"]);
    }
}
