//! Runs the program with any arguments, as in a terminal.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Returns a command that runs the program in `directory`, after the shell has run `setup`.
pub(crate) fn command(directory: &Path, setup: &str, arguments: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", &format!("{setup}\nexec \"$0\" \"$@\""), env!("CARGO_BIN_EXE_raft-example-sqlite")]);
    // Each thread's stack counts towards a limit on memory, so their number must not depend on the machine.
    command.args(arguments.split(' ')).current_dir(directory).env("TOKIO_WORKER_THREADS", "2");
    command
}

/// A process, which gets SIGKILL when this is dropped.
pub(crate) struct Terminal {
    pub(crate) process: Child,
    lines: Receiver<String>,
}

impl Terminal {
    pub(crate) fn open(mut command: Command) -> Terminal {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(cases::captured::output())
            .spawn()
            .unwrap();
        let (output, (sender, lines)) = (BufReader::new(process.stdout.take().unwrap()), mpsc::channel());
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Terminal { process, lines }
    }

    /// Returns the next line of the output.
    pub(crate) fn read(&self) -> String {
        self.lines.recv_timeout(TIMEOUT).unwrap()
    }

    /// Types a line until the response isn't an error, and returns the response.
    pub(crate) fn ask(&self, line: &str) -> String {
        let start = Instant::now();
        loop {
            writeln!(self.process.stdin.as_ref().unwrap(), "{line}").unwrap();
            let response = self.read();
            if !response.contains("error: ") {
                return response;
            }
            assert!(start.elapsed() < TIMEOUT, "{line}: {response}");
            thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
