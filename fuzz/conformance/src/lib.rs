//! Runs scripts in etcd's interaction format against this core, and compares every line of the output.
//!
//! `FORMAT.md` describes the format. The text of messages is etcd's and exists only here,
//! not in the core. The core's numbered writes are printed as the storage messages of etcd's asynchronous
//! mode.

mod arithmetic;
mod commands;
mod divergence;
mod environment;
mod message;
mod print;
mod recovery;
mod script;
mod store;

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// The result of a script.
#[derive(Debug)]
pub enum Outcome {
    /// Every directive printed the expected output.
    Passed,
    /// A directive printed something else. This is the first one.
    Failed(Difference),
    /// The file can't be read or isn't a script.
    Unreadable(String),
    /// The core or the runner panicked. The text says at which directive, and with what message.
    Panicked(String),
}

impl Outcome {
    /// Returns what went wrong, or `None` if the script passed.
    pub fn failure(&self) -> Option<String> {
        match self {
            Outcome::Passed => None,
            Outcome::Failed(difference) => Some(difference.to_string()),
            Outcome::Unreadable(why) | Outcome::Panicked(why) => Some(format!("{why}\n")),
        }
    }
}

/// A directive whose output differs from the expected one.
#[derive(Debug)]
pub struct Difference {
    /// The line of the directive, from 1.
    pub line: usize,
    /// The directive.
    pub directive: String,
    /// The expected output.
    pub expected: String,
    /// The actual output.
    pub actual: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "line {}: {}", self.line, self.directive)?;
        let (expected, actual): (Vec<_>, Vec<_>) =
            (self.expected.lines().collect(), self.actual.lines().collect());
        let same = expected.iter().zip(&actual).take_while(|(a, b)| a == b).count();
        let (from, shown) = (same.saturating_sub(3), 12);
        for line in expected.iter().take(same).skip(from) {
            writeln!(f, "    {line}")?;
        }
        for line in expected.iter().skip(same).take(shown) {
            writeln!(f, "  - {line}")?;
        }
        for line in actual.iter().skip(same).take(shown) {
            writeln!(f, "  + {line}")?;
        }
        Ok(())
    }
}

/// The start of the expected output where etcd panics. Only the last directive of a script does that.
const PANIC: &str = "panic: ";

/// Runs a script. `name` is the file name, which selects its entries in `divergences.txt`.
///
/// A panic counts as a failure of this script only.
pub fn run_text(name: &str, text: &str) -> Outcome {
    guarded(|at| match script::parse(text) {
        Ok(directives) => run_directives(name, &directives, at),
        Err(error) => Outcome::Unreadable(error),
    })
}

/// Calls `run` and turns a panic into an outcome. `run` keeps the number of the current line in the cell.
fn guarded(run: impl FnOnce(&Cell<usize>) -> Outcome) -> Outcome {
    let at = Cell::new(0);
    catch_unwind(AssertUnwindSafe(|| run(&at))).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message =
            message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message");
        Outcome::Panicked(format!("line {}: panicked: {message}", at.get()))
    })
}

fn run_directives(name: &str, directives: &[script::Directive], at: &Cell<usize>) -> Outcome {
    let mut environment = environment::Environment::default();
    let mut arithmetic = arithmetic::Arithmetic::default();
    for directive in directives {
        at.set(directive.line);
        let rejected = environment.rejected();
        let mut actual = match arithmetic.run(directive) {
            Some(output) => output,
            None => environment.run(directive),
        };
        if !actual.is_empty() && !actual.ends_with('\n') {
            actual.push('\n');
        }
        if directive.expected.starts_with(PANIC) {
            // Where etcd panics, this core must return an error, keep its invariants and carry on.
            let carried_on =
                environment.check_rejected_since(rejected).and_then(|()| environment.check_progress());
            match carried_on.and_then(|()| environment.check_rejections()) {
                Ok(()) => return Outcome::Passed,
                Err(why) => actual = format!("{actual}({why})\n"),
            }
        } else if let Err(why) = environment.check_rejections() {
            actual = format!("{actual}({why})\n");
        }
        // Where a divergence is recorded, only this core's output is accepted. Matching etcd again is a
        // failure too, so that the entry gets removed.
        let ours = divergence::find(name, directive.line);
        let expected = ours.as_ref().unwrap_or(&directive.expected);
        if actual != *expected {
            return Outcome::Failed(Difference {
                line: directive.line,
                directive: directive.text.clone(),
                expected: expected.clone(),
                actual,
            });
        }
        if ours.is_some() {
            return Outcome::Passed;
        }
    }
    Outcome::Passed
}

/// Runs the script in a file. See [`run_text`].
pub fn run_file(path: &Path) -> Outcome {
    match std::fs::read_to_string(path) {
        Ok(text) => run_text(&path.file_name().unwrap_or_default().to_string_lossy(), &text),
        Err(error) => Outcome::Unreadable(error.to_string()),
    }
}

/// Returns the directory of this repository's scripts.
pub fn own_scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")
}

/// The environment variable that names the directory of a larger collection of scripts, for [`more_scripts`].
pub const MORE_SCRIPTS: &str = "RAFT_CONFORMANCE_DIR";

/// Returns the directory of a larger collection of scripts, such as etcd's own interaction tests, if the
/// environment variable [`MORE_SCRIPTS`] names one.
///
/// # Errors
/// Returns an error if the variable names something that isn't a directory.
pub fn more_scripts() -> Result<Option<PathBuf>, String> {
    let Some(directory) = std::env::var_os(MORE_SCRIPTS).map(PathBuf::from) else { return Ok(None) };
    if directory.is_dir() {
        Ok(Some(directory))
    } else {
        Err(format!("{MORE_SCRIPTS}: {} is not a directory", directory.display()))
    }
}

/// Returns the scripts at a path: the file itself, or all `.txt` files below a directory.
///
/// # Errors
/// Returns an error if the directory can't be read.
pub fn scripts(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in std::fs::read_dir(path)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(scripts(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "txt") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_fails_only_its_script() {
        let outcome = guarded(|at| {
            at.set(7);
            panic!("assertion {}", 3);
        });
        assert_eq!(outcome.failure().unwrap(), "line 7: panicked: assertion 3\n");
    }

    #[test]
    fn a_rejected_call_must_not_change_the_node() {
        let directives = script::parse("add-nodes 1 voters=(1) index=2\n----\n").unwrap();
        let mut environment = environment::Environment::default();
        environment.run(&directives[0]);
        let node = &mut environment.nodes[0];
        assert_eq!(node.call(|_| Err::<(), _>("not now")), Err("not now"));
        assert_eq!(environment.check_rejections(), Ok(()));
        let refused = environment.nodes[0].call(|raw| {
            raw.tick();
            Err::<(), _>("too late")
        });
        assert_eq!(refused, Err("too late"));
        assert_eq!(
            environment.check_rejections(),
            Err("node 1 rejected a call but changed: too late".to_owned())
        );
    }
}
