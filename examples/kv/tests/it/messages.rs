//! Checks that `docs/troubleshooting.md` explains the messages that operators meet.
//!
//! Finds them in the sources: the log lines at the levels warn and error, the errors with which a server
//! stops, and the reasons for which a node isn't healthy or is refused by others.

use std::fs;
use std::path::{Path, PathBuf};

/// The errors with which a server stops.
const FATAL: [&str; 3] = ["DiskError", "StartError", "Fatal"];
/// The reasons for which nodes refuse each other.
const REFUSAL: &str = "Refusal";

/// Adds the source files of a directory, without tests.
fn add_sources(dir: &Path, sources: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_sources(&path, sources);
        } else if path.extension().is_some_and(|end| end == "rs") && !path.ends_with("tests.rs") {
            sources.push(path);
        }
    }
}

/// Returns the texts in double quotes, as the program prints them.
fn literals(code: &str) -> Vec<String> {
    let code = code.replace("\\\"", "”");
    let join = |text: &str| {
        let mut lines = text.split("\\\n");
        let first = lines.next().unwrap_or_default().to_owned();
        lines.fold(first, |text, line| text + line.trim_start()).replace('”', "\"")
    };
    code.split('"').skip(1).step_by(2).map(join).collect()
}

/// Returns the longest part of a message's first clause that is always the same.
fn fixed_part(message: &str) -> String {
    let fixed = message.split('{').map(|part| part.split_once('}').map_or(part, |(_, text)| text));
    let mut clause = fixed.collect::<Vec<_>>().join("…");
    for end in [";", ":", ". ", " ("] {
        clause.truncate(clause.find(end).unwrap_or(clause.len()));
    }
    clause.split('…').map(str::trim).max_by_key(|part| part.len()).unwrap_or_default().to_owned()
}

#[test]
fn the_troubleshooting_page_explains_every_message() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(root.join("docs/troubleshooting.md")).unwrap();
    let mut sources = Vec::new();
    add_sources(&root.join("src"), &mut sources);
    add_sources(&root.join("connections/src"), &mut sources);
    add_sources(&root.join("../host/src"), &mut sources);
    add_sources(&root.join("../host/driver/src"), &mut sources);
    add_sources(&root.join("../../raft-core/src"), &mut sources);
    let mut messages = Vec::new();
    for path in sources {
        let code = fs::read_to_string(&path).unwrap();
        let code = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code = code.replace("compile_error!(", "");
        for level in ["warn!(", "error!("] {
            messages.extend(code.split(level).skip(1).map(|rest| literals(rest).swap_remove(0)));
        }
        // The core's errors follow the server's own.
        let is_core = path.iter().any(|part| part == "raft-core");
        for name in FATAL.into_iter().chain([REFUSAL]).filter(|_| !is_core) {
            let display = code.split_once(&format!("impl fmt::Display for {name} {{"));
            let display = display.and_then(|(_, rest)| rest.split_once("\n}\n"));
            messages.extend(display.iter().flat_map(|(body, _)| literals(body)));
        }

        for (file, call) in
            [("src/server.rs", "Exit::failed("), ("http/monitoring.rs", "Failure::unavailable(")]
        {
            let reasons = code.split(call).skip(1).filter(|_| path.ends_with(file));
            let reasons = reasons.map(|rest| rest.trim_start_matches("format!("));
            let reasons = reasons.filter(|rest| rest.starts_with('"'));
            messages.extend(reasons.map(|rest| literals(rest).swap_remove(0)));
        }
    }
    assert!(messages.len() > 40, "only {} messages were found", messages.len());
    let explained = |message: &String| page.contains(&fixed_part(message));
    let missing: Vec<&String> = messages.iter().filter(|message| !explained(message)).collect();
    assert!(missing.is_empty(), "docs/troubleshooting.md lacks:\n{missing:#?}");
}
