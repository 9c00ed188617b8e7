//! Limits the work of a statement, which could otherwise block every node, also after a restart.
//!
//! A timeout would differ between nodes, so the limit counts the steps of SQLite's virtual machine. One step
//! can copy a whole value, and SQLite doesn't count bytes. A command therefore first gets few steps. If it
//! needs more, it runs again with a proportionally lower limit on the length of values.

use std::cell::RefCell;
use std::io;

use rusqlite::hooks::AuthAction;

/// The largest value or row, in bytes.
pub(crate) const MAX_LENGTH: i32 = 16 << 20;
/// The limits on values and rows for commands that need more steps, in bytes.
const LENGTHS: [i32; 4] = [4 << 10, 32 << 10, 256 << 10, 2 << 20];
/// The steps in a unit of work, with the shortest values.
const UNIT_STEPS: i32 = if cfg!(test) { 1 << 18 } else { 1 << 24 };
/// The calls of date functions in a unit of work. Each runs statements on another connection.
const UNIT_DATES: i32 = UNIT_STEPS >> 8;
/// The units of a statement. A recursive one gets only one, because it can fill the disk from no data.
const MAX_UNITS: i32 = 64;
const EXCEEDS: &str = "the statement exceeds";

thread_local! {
    /// The statement that this thread runs. SQLite's callbacks share it.
    pub(crate) static WORK: RefCell<Work> = RefCell::default();
}

/// Calls `attempt` with limits on the length of values until one suffices. A failed attempt must undo itself.
pub(crate) fn within_limits<T>(
    mut attempt: impl FnMut(i32) -> io::Result<Result<T, String>>,
) -> io::Result<Result<T, String>> {
    let first = attempt(MAX_LENGTH)?;
    if first.as_ref().is_err_and(|error| error.starts_with(EXCEEDS)) {
        for length in LENGTHS {
            match attempt(length)? {
                Err(error) if error.contains("too big") => {}
                outcome => return Ok(outcome),
            }
        }
    }
    Ok(first)
}

/// Returns the steps in a unit of work, if values have up to `length` bytes.
pub(crate) fn unit_steps(length: i32) -> i32 {
    UNIT_STEPS / (length / LENGTHS[0])
}

/// The kind of a statement, and its work so far.
#[derive(Default)]
pub(crate) struct Work {
    /// The limit on values and rows, or `None` if the work isn't counted.
    pub(crate) length: Option<i32>,
    /// The table whose definition or indexes the statement changes.
    pub(crate) defines: Option<String>,
    pub(crate) alters: bool,
    /// The reason why a callback has refused the statement.
    pub(crate) refusal: Option<String>,
    is_recursive: bool,
    units: i32,
    dates: i32,
}

impl Work {
    /// Begins a statement on this thread.
    pub(crate) fn begin(length: Option<i32>) {
        WORK.set(Work { length, ..Work::default() });
    }

    /// Notes an action of the statement.
    pub(crate) fn note(&mut self, action: &AuthAction) {
        match *action {
            AuthAction::Recursive => self.is_recursive = true,
            AuthAction::CreateTable { table_name } => self.defines = Some(table_name.to_owned()),
            // These visit each row once, and can't be split. The steps of ALTER depend on the file's layout.
            AuthAction::AlterTable { table_name, .. } | AuthAction::CreateIndex { table_name, .. } => {
                self.alters |= matches!(action, AuthAction::AlterTable { .. });
                (self.length, self.defines) = (None, Some(table_name.to_owned()));
            }
            _ => {}
        }
    }

    /// Counts a call of a date function. Returns whether the statement must end.
    pub(crate) fn count_date(&mut self) -> bool {
        self.dates = (self.dates + 1) % UNIT_DATES;
        self.dates == 0 && self.count_unit()
    }

    /// Counts a unit of work. Returns whether the statement must end.
    pub(crate) fn count_unit(&mut self) -> bool {
        let Some(length) = self.length else { return false };
        let (most, advice) =
            if self.is_recursive { (1, "make its recursion end sooner") } else { (MAX_UNITS, "split it") };
        self.units += 1;
        if self.units >= most {
            let (steps, dates) = (most * unit_steps(length), most * UNIT_DATES);
            self.refusal = Some(format!(
                "{EXCEEDS} {steps} steps with values of up to {length} bytes, or {dates} calls of \
                 date functions: {advice}"
            ));
        }
        self.units >= most
    }
}
