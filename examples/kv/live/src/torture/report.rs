//! Describes the servers after a failure, in few lines because CI shows only the last ones.

use std::collections::BTreeSet;
use std::time::SystemTime;

use raft_kv_client::client::Ask;
use raft_kv_client::say;
use serde_json::{Map, Value};

use super::servers::Servers;

/// The number of log lines to print of all servers together.
const LINES: usize = 18;
/// The longest description of a log line.
const WIDTH: usize = 160;

/// Prints each server's state, and the end of its log.
pub(super) async fn print(servers: &Servers) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    for id in 1..=servers.count() {
        say!("node {id}: {}", state(servers, id).await);
        let log = servers.log(id);
        let count = LINES / usize::try_from(servers.count()).unwrap_or(LINES);
        last(&log, count.max(2), now).iter().for_each(|line| say!("  {line}"));
    }
}

async fn state(servers: &Servers, id: u64) -> String {
    let status = match servers.client().send(servers.addr(id), &Ask::get("/status").within(2_000)).await {
        Ok(answer) => answer.json(),
        Err(trouble) => return trouble.to_string(),
    };
    let field = |name: &str| format!("{name} {}", text(status.get(name).unwrap_or(&Value::Null)));
    ["role", "term", "leader", "commit", "applied", "standing"].map(field).join(", ")
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the last line of each kind, of the `count` kinds that a log has had last. `now` is in seconds.
fn last(log: &str, count: usize, now: f64) -> Vec<String> {
    let (mut kinds, mut lines) = (BTreeSet::new(), Vec::new());
    for line in log.lines().rev() {
        // Panics and the like aren't JSON.
        let mut fields: Map<String, Value> = serde_json::from_str(line).unwrap_or_default();
        let seconds = fields.remove("ts").and_then(|millis| Some(millis.as_f64()? / 1_000.0 - now));
        let kind = fields.remove("msg").map_or_else(|| line.to_owned(), |kind| text(&kind));
        if !kinds.insert(kind.clone()) {
            continue;
        }
        let time = seconds.map(|seconds| format!("{seconds:.1} s  ")).unwrap_or_default();
        let fields = fields.iter().filter(|(name, _)| !["level", "node"].contains(&name.as_str()));
        let fields: String = fields.map(|(name, value)| format!(", {name} {}", text(value))).collect();
        lines.push(format!("{time}{kind}{fields}").chars().take(WIDTH).collect());
        if lines.len() == count {
            break;
        }
    }
    lines.reverse();
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_log_shows_each_kind_of_line_once() {
        let log = r#"{"ts":1000,"level":"INFO","msg":"server starting","node":1}
{"ts":2000,"level":"INFO","msg":"role","role":"leader","term":"4","node":1}
{"ts":3000,"level":"INFO","msg":"election timeout","ticks":"18","node":1}
{"ts":3100,"level":"INFO","msg":"role","role":"pre-candidate","term":"4","node":1}
{"ts":4000,"level":"INFO","msg":"election timeout","ticks":"11","node":1}
thread 'main' panicked at src/main.rs:1:1:
"#;
        let expected = [
            "-6.9 s  role, role pre-candidate, term 4",
            "-6.0 s  election timeout, ticks 11",
            "thread 'main' panicked at src/main.rs:1:1:",
        ];
        assert_eq!(last(log, 3, 10.0), expected);
    }
}
