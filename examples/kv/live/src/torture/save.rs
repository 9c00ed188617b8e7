//! Saves the histories of all keys as lines of JSON, so that other programs can check them.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use serde_json::{Value, json};

use super::history::{Call, Operation, Outcome};
use super::load::Histories;

/// Adds these histories to the file. Each call is a line.
pub(super) fn append(histories: &Histories, file: &File) -> io::Result<()> {
    let mut lines = BufWriter::new(file);
    for (key, calls) in histories {
        for call in calls {
            writeln!(lines, "{}", line(key, call))?;
        }
    }
    lines.flush()
}

fn line(key: &str, call: &Call) -> Value {
    let (operation, expected, value) = match call.operation {
        Operation::Get => ("get", None, None),
        Operation::Exists => ("exists", None, None),
        Operation::Put(value) => ("put", None, Some(value)),
        Operation::Delete => ("delete", None, None),
        Operation::Swap(expected, value) => ("swap", expected, Some(value)),
    };
    let (outcome, seen) = match call.outcome {
        Outcome::Value(seen) => ("value", json!(seen)),
        Outcome::Exists(seen) => ("exists", json!(seen)),
        Outcome::Done => ("done", Value::Null),
        Outcome::Found(seen) => ("found", json!(seen)),
        Outcome::Unknown => ("unknown", Value::Null),
    };
    json!({
        "key": key, "from": call.from, "to": call.to,
        "operation": operation, "expected": expected, "value": value,
        "outcome": outcome, "seen": seen,
    })
}
