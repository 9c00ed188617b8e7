//! `raft-kv limit`.

use std::time::Duration;

use axum::http::Method;
use serde_json::{Value, json};

use crate::Exit;
use crate::commands::requests::{ask_json, number, run};
use crate::options::LimitOptions;
use crate::output::show;

/// Timeout for the request.
const PATIENCE: Duration = Duration::from_secs(5);

/// Runs `raft-kv limit`.
///
/// # Errors
/// Returns an error if no node can be reached, or if it refuses the request.
pub(crate) fn limit(options: &LimitOptions) -> Result<(), Exit> {
    let change = options.size.map(|bytes| json!({ "limit": bytes }));
    let method = if change.is_some() { Method::PUT } else { Method::GET };
    let space = run(ask_json(&options.server.url, method, "/limit", change.as_ref(), PATIENCE))?;
    show(options.server.json, &space, &describe(&space))
}

fn size(bytes: u64) -> String {
    let (unit, name) = if bytes >= 1 << 30 { (1 << 30, "GiB") } else { (1 << 20, "MiB") };
    format!("{:.1} {name}", bytes as f64 / f64::from(unit))
}

fn describe(space: &Value) -> String {
    let [used, limit] = ["used", "limit"].map(|name| number(space, name).unwrap_or(0));
    let notes = [
        (space["set"] == false, "; this default limits only etcd's protocol"),
        (used >= limit, "; the store is full"),
        (space["alarm"] == true, "; puts fail until `etcdctl alarm disarm`"),
    ];
    let notes: String = notes.into_iter().filter_map(|(holds, note)| holds.then_some(note)).collect();
    let quota = format!("{} of {} used{notes}", size(used), size(limit));
    let Some(capacity) = number(space, "capacity") else { return quota };
    let total = used.saturating_add(number(space, "history").unwrap_or(0));
    let note = if total >= capacity { "; the store is full" } else { "" };
    format!("{quota}\n{} with the history; the nodes have room for {}{note}", size(total), size(capacity))
}
