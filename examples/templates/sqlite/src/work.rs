//! Limits the work of a command, which could otherwise block every node, also after a restart.
//!
//! A timeout would differ between nodes, so the limit counts the steps of SQLite's virtual machine. One step
//! can copy a whole value or match it against a pattern, and SQLite doesn't count bytes. Each step therefore
//! costs as much as the longest value and pattern that SQLite is set to accept. A command first runs with
//! short values and without patterns. If it needs longer ones, it starts over with fewer steps.

use std::cell::RefCell;
use std::io;

use rusqlite::hooks::AuthAction;

/// The largest value or row, in bytes.
pub(crate) const MAX_LENGTH: i32 = 16 << 20;
/// SQLite's own limit on the patterns of `LIKE` and `GLOB`, in bytes.
pub(crate) const MAX_PATTERN: i32 = 50_000;
/// SQLite's own limit on the arguments of a call.
pub(crate) const MAX_ARGUMENTS: i32 = 1000;
/// The arguments that a call may have at no cost.
const MIN_ARGUMENTS: i32 = 32;
/// The lowest limit on values and rows, in bytes. A step with such values costs 1.
const MIN_LENGTH: i32 = 4 << 10;
/// The highest cost of matching a pattern, because SQLite can't be interrupted within one.
const MAX_MATCH_COST: u64 = 1 << 15;
/// The work between two calls of the progress handler. It is also the limit of a recursive statement, which
/// can fill the disk from no data.
const UNIT: u64 = if cfg!(test) { 1 << 18 } else { 1 << 24 };

thread_local! {
    /// The command that this thread runs. SQLite's callbacks share it.
    pub(crate) static WORK: RefCell<Work> = RefCell::default();
}

/// The limits of one attempt to run a command.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The longest value or row, in bytes.
    pub(crate) length: i32,
    /// The longest pattern in bytes, or `None` if patterns cost nothing.
    pub(crate) pattern: Option<i32>,
    /// The most arguments of a call in the command's own text.
    pub(crate) arguments: i32,
    budget: u64,
}

impl Limits {
    pub(crate) const WRITE: Limits =
        Limits { length: MIN_LENGTH, pattern: Some(0), arguments: MIN_ARGUMENTS, budget: 8 * UNIT };
    /// A query gets more, because it delays no write and ends with its process.
    pub(crate) const QUERY: Limits = Limits { pattern: None, budget: 64 * UNIT, ..Limits::WRITE };

    fn step_cost(self) -> u64 {
        // A step either matches a pattern or has many arguments.
        self.match_cost().max((self.length / MIN_LENGTH * (self.arguments / MIN_ARGUMENTS)) as u64)
    }

    fn match_cost(self) -> u64 {
        (self.length / MIN_LENGTH * (self.pattern.unwrap_or(0) / 2).max(1)) as u64
    }

    /// Returns the steps between two calls of the progress handler.
    pub(crate) fn period(self) -> i32 {
        (UNIT / self.step_cost()) as i32
    }

    /// Calls `attempt` until values, patterns and calls fit the limits. A failed attempt must undo itself.
    pub(crate) fn fit<T>(
        mut self,
        mut attempt: impl FnMut(Limits) -> io::Result<Result<T, String>>,
    ) -> io::Result<Result<T, String>> {
        while self.match_cost() <= MAX_MATCH_COST {
            match (attempt(self)?, self.pattern) {
                (Err(error), _) if error.contains("too big") && self.length < MAX_LENGTH => self.length *= 8,
                (Err(error), Some(bytes @ ..MAX_PATTERN)) if error.contains("pattern too complex") => {
                    self.pattern = Some((8 * bytes).max(16));
                }
                (Err(error), _) if error.contains("too many arguments") && self.arguments < MAX_ARGUMENTS => {
                    self.arguments *= 8;
                }
                (outcome, _) => return Ok(outcome),
            }
        }
        let (pattern, length) = (self.pattern.unwrap_or(0) / 8, self.length / 8);
        Ok(Err(format!(
            "a LIKE or GLOB pattern of more than {pattern} bytes takes too long with values of more than \
             {length} bytes: shorten it, or find the rows with a query"
        )))
    }
}

/// The kind of the current statement, and its work so far.
#[derive(Default)]
pub(crate) struct Current {
    /// The table whose definition or indexes it changes.
    pub(crate) defines: Option<String>,
    pub(crate) alters: bool,
    /// Whether it drops a table.
    pub(crate) drops: bool,
    /// The length of the name of the index or trigger that it creates.
    pub(crate) name_bytes: usize,
    /// Whether the rows of that table must be checked against a new constraint.
    pub(crate) needs_check: bool,
    /// Whether the statement has ended, so that any SQL is our own.
    pub(crate) is_internal: bool,
    /// The calls of the progress handler. It starts below zero if some of them won't stand for steps.
    pub(crate) ticks: i64,
    is_recursive: bool,
    spent: u64,
}

/// The work of a command.
#[derive(Default)]
pub(crate) struct Work {
    /// `None` if the work isn't counted.
    pub(crate) limits: Option<Limits>,
    /// The reason why a callback has refused the command.
    pub(crate) refusal: Option<String>,
    pub(crate) current: Current,
    pub(crate) spent: u64,
}

impl Work {
    /// Notes an action of the statement.
    pub(crate) fn note(&mut self, action: &AuthAction) {
        use AuthAction::*;
        let current = &mut self.current;
        if let CreateIndex { index_name: name, .. } | CreateTrigger { trigger_name: name, .. } = action {
            current.name_bytes = name.len();
        }
        match *action {
            Recursive => current.is_recursive = true,
            DropTable { .. } => current.drops = true,
            Pragma { .. } => current.needs_check = current.alters && self.limits.is_some(),
            CreateTable { table_name } | AlterTable { table_name, .. } | CreateIndex { table_name, .. } => {
                current.alters |= matches!(action, AlterTable { .. });
                current.defines = Some(table_name.to_owned());
            }
            _ => {}
        }
    }

    /// Counts a call of the progress handler. Returns whether the command must end.
    pub(crate) fn tick(&mut self) -> bool {
        self.current.ticks += 1;
        self.exceeds(self.current.ticks.max(0) as u64 * UNIT)
    }

    /// Drops the ticks of a finished statement, and returns the cost of its exact steps instead.
    pub(crate) fn settle(&mut self, steps: u64) -> u64 {
        self.current.ticks = 0;
        steps * self.limits.map_or(0, Limits::step_cost)
    }

    /// Counts work, in steps with short values. Returns whether the command must end.
    pub(crate) fn charge(&mut self, cost: u64) -> bool {
        self.spent = self.spent.saturating_add(cost);
        self.current.spent = self.current.spent.saturating_add(cost);
        self.exceeds(0)
    }

    fn exceeds(&mut self, unsettled: u64) -> bool {
        let Some(limits @ Limits { length, pattern, budget, .. }) = self.limits else { return false };
        let (most, advice) = match &self.current {
            it if it.is_recursive && it.spent + unsettled >= UNIT => (UNIT, "make its recursion end sooner"),
            _ if self.spent + unsettled < budget => return false,
            it if it.defines.is_some() => (budget, "define a new table, and copy the rows in parts"),
            _ => (budget, "split it"),
        };
        let patterns = pattern.filter(|bytes| *bytes > 0).map(|bytes| format!(" and patterns of {bytes}"));
        self.refusal = Some(format!(
            "the command exceeds {} steps with values of up to {length} bytes{} (searches in text, dates \
             and wide calls count as more): {advice}",
            most / limits.step_cost(),
            patterns.unwrap_or_default()
        ));
        true
    }
}
