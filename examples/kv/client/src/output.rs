//! Prints the output of the commands. Its reader may leave early, as in `raft-kv list | head`.

use std::fmt;
use std::io::{self, Write};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;

use crate::Exit;

/// Prints the result of a command: one JSON object, or a text for people.
///
/// # Errors
/// Returns the errors of [`print()`].
pub fn show(as_json: bool, value: &Value, text: &str) -> Result<(), Exit> {
    let text = if as_json { value.to_string() } else { escape(text.trim_end()) };
    print(format!("{text}\n").as_bytes())
}

/// Escapes the characters that would control a terminal, except for line ends and tabs.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for char in text.chars() {
        if char.is_control() && !matches!(char, '\n' | '\t') {
            escaped.extend(char.escape_default());
        } else {
            escaped.push(char);
        }
    }
    escaped
}

/// Prints to standard output.
///
/// # Errors
/// Returns [`Exit::Unread`] if it is closed, and an error if it can't be written, for example to a full disk.
pub fn print(bytes: &[u8]) -> Result<(), Exit> {
    let mut out = io::stdout();
    let written = out.write_all(bytes).and_then(|()| out.flush());
    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Exit::Unread,
        _ => Exit::failed(format!("can't print: {error}")),
    })
}

/// Prints a line to standard error, and goes on if it isn't read. `eprintln!` would panic.
pub fn remark(text: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "{}", escape(&text.to_string()));
}

/// Checks that standard output is open, for a command that may have nothing to print for a long time.
///
/// # Errors
/// Returns [`Exit::Unread`] if it is closed.
pub fn check_reader() -> Result<(), Exit> {
    let out = io::stdout();
    let mut out = [PollFd::new(&out, PollFlags::empty())];
    // Doesn't wait. A failure isn't about the reader.
    let _ = poll(&mut out, Some(&Timespec::default()));
    let is_closed = out.iter().any(|out| out.revents().intersects(PollFlags::ERR | PollFlags::HUP));
    if is_closed { Err(Exit::Unread) } else { Ok(()) }
}

/// Prints a line like `println!`, but goes on if it isn't read.
#[macro_export]
macro_rules! say {
    ($($what:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($what)*);
    }};
}
