//! Output of child processes that the test harness shows only if the test fails.

use std::io::{self, BufRead, BufReader};
use std::process::Stdio;
use std::thread;

/// Returns a pipe to the output of the current test.
pub fn output() -> Stdio {
    let Ok((reader, writer)) = io::pipe() else { return Stdio::inherit() };
    thread::spawn(|| {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            eprintln!("{}", String::from_utf8_lossy(&line));
        }
    });
    writer.into()
}
