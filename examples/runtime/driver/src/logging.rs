//! Loggers for [`NodeSettings::log`](crate::NodeSettings::log). Any other [`slog`] logger works too.
//!
//! Release builds omit the levels `Debug` and `Trace`, unless you enable slog's feature
//! `release_max_level_trace`.

use std::fmt;
use std::io::{self, Write};
use std::panic::AssertUnwindSafe;
use std::time::{SystemTime, UNIX_EPOCH};

#[doc(no_inline)]
pub use slog::Level;
use slog::{Drain, KV, Key, Logger, Never, OwnedKVList, Record, Serializer, o};

/// Returns a logger that prints lines of at least this level to standard error, each with its time in UTC.
/// The node waits for each write, so use another logger if the reader of a pipe may stall.
pub fn stderr(level: Level) -> Logger {
    with(level, |level, line| {
        // The formatter panics on an earlier time.
        let time = humantime::format_rfc3339_millis(SystemTime::now().max(UNIX_EPOCH));
        // A log that can't be written must not stop the node.
        let _ = io::stderr().write_all(format!("{time} {} {line}\n", level.as_str()).as_bytes());
    })
}

/// Returns a logger that calls `emit` with each line of at least this level, as `message key=value …`. Use it
/// to pass the lines to `tracing` or `log`. `emit` runs on the node's threads, and must not block.
pub fn with(level: Level, emit: impl Fn(Level, &str) + Send + Sync + 'static) -> Logger {
    Logger::root(Lines { level, emit: AssertUnwindSafe(emit) }, o!())
}

struct Lines<F> {
    level: Level,
    emit: AssertUnwindSafe<F>,
}

impl<F: Fn(Level, &str)> Drain for Lines<F> {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        if self.is_enabled(record.level()) {
            let mut pairs = Pairs(Vec::new());
            // This serializer can't fail.
            let _ = (record.kv(), values).serialize(record, &mut pairs);
            (self.emit.0)(record.level(), &format!("{}{}", record.msg(), pairs.0.concat()));
        }
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        level.is_at_least(self.level)
    }
}

struct Pairs(Vec<String>);

impl Serializer for Pairs {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        let pair = format!(" {key}={value}").replace(char::is_control, " ");
        // slog passes the pairs in reverse order. Both a node and its core add the id.
        self.0.retain(|later| *later != pair);
        self.0.insert(0, pair);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_gets_single_lines_with_all_values() {
        let (sender, lines) = std::sync::mpsc::channel();
        let log = with(Level::Warning, move |level, line| sender.send((level, line.to_owned())).unwrap());
        slog::info!(log, "unimportant");
        slog::error!(log.new(o!("group" => 7)), "failed"; "index" => 3, "group" => 7, "reason" => "two\nlines");
        let expected = (Level::Error, "failed group=7 index=3 reason=two lines".to_owned());
        assert_eq!(lines.try_iter().collect::<Vec<_>>(), [expected]);
    }
}
