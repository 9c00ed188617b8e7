//! Runs programs that may hang, or use too much memory.

use std::fs::File;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A request to end the whole run. It kills the program that is running.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Requests the end of the run.
    pub fn request(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the run should end.
    pub fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The limits of a program. They include memory, because a faulty loop can fill it within seconds.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Processor time, because others may need the processors too. A program that waits may take ten times as
    /// long.
    pub time: Duration,
    /// Address space in KiB.
    pub memory: u64,
    /// A text in the output after which the rest doesn't matter.
    pub until: Option<&'static str>,
}

impl Limits {
    /// Returns limits with this much time, and enough memory for any part of the suite.
    pub fn of(time: Duration) -> Limits {
        Limits { time, memory: 2 << 20, until: None }
    }
}

/// The result of a program.
#[derive(Clone, Debug)]
pub struct Finished {
    /// `None` if the program was killed, because its time was up or the rest didn't matter.
    pub status: Option<ExitStatus>,
    /// Its standard output and standard error.
    pub output: String,
    /// The processor time it took, or the elapsed time where that isn't known.
    pub cpu: Duration,
}

impl Finished {
    /// Returns whether the program ended by itself and reported success.
    pub fn succeeded(&self) -> bool {
        self.status.is_some_and(|status| status.success())
    }
}

/// The size of the output at which a program is killed. `ulimit -f` would limit the compiler's files too.
const OUTPUT_BYTES: u64 = 100_000_000;

/// Runs a command until it ends or its time is up. Its output goes through the file `output`.
///
/// # Errors
/// Returns an error if the program can't be started, or if the run was interrupted.
pub fn run_limited(
    command: &mut Command,
    limits: Limits,
    output: &Path,
    stop: &Stop,
) -> Result<Finished, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", output.display());
    let file = File::create(output).map_err(failed)?;
    let mut limited = Command::new("sh");
    let script = format!("ulimit -v {} 2>/dev/null; exec \"$0\" \"$@\"", limits.memory);
    limited.arg("-c").arg(script).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => limited.env(name, value),
            None => limited.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        limited.current_dir(directory);
    }
    limited.stdin(std::process::Stdio::null()).stdout(file.try_clone().map_err(failed)?).stderr(file);
    let start = Instant::now();
    let mut child = limited.spawn().map_err(|error| format!("sh: {error}"))?;
    let mut cpu = None;
    let status = loop {
        cpu = cpu_of(child.id()).or(cpu);
        if let Some(status) = child.try_wait().map_err(failed)? {
            break Some(status);
        }
        let enough = output.metadata().is_ok_and(|file| file.len() > OUTPUT_BYTES)
            || limits.until.is_some_and(|text| has_printed(output, text));
        let is_over = cpu.is_some_and(|cpu| cpu > limits.time) || start.elapsed() / 10 > limits.time;
        if stop.is_requested() || is_over || enough {
            let _ = child.kill();
            child.wait().map_err(failed)?;
            break None;
        }
        std::thread::sleep(Duration::from_millis(if limits.until.is_some() { 50 } else { 5 }));
    };
    if stop.is_requested() {
        return Err("interrupted".to_owned());
    }
    let output = std::fs::read(output).map_err(failed)?;
    let output = String::from_utf8_lossy(&output).into_owned();
    Ok(Finished { status, output, cpu: cpu.unwrap_or_else(|| start.elapsed()) })
}

fn has_printed(output: &Path, text: &str) -> bool {
    std::fs::read(output).is_ok_and(|output| String::from_utf8_lossy(&output).contains(text))
}

/// Returns the processor time of a process so far, if `/proc` tells it in hundredths of a second.
fn cpu_of(id: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The two times are fields 14 and 15. The name in parentheses may contain anything, so count from there:
    // the next field is number 3.
    let (_, fields) = stat.rsplit_once(')')?;
    let times = fields.split_whitespace().skip(11).take(2);
    let hundredths: u64 = times.map(|field| field.parse::<u64>().ok()).sum::<Option<u64>>()?;
    Some(Duration::from_millis(hundredths * 10))
}
