//! `raft-kv status`: the state of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::IsTerminal;
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::Exit;
use crate::commands::requests::{fetch, hosts, number, refused, run, text};
use crate::options::StatusOptions;
use crate::output::{self, show};

/// Timeout for a node's status.
const STATUS: Duration = Duration::from_secs(1);

/// Runs `raft-kv status`.
///
/// # Errors
/// Returns an error if no node responds.
pub(crate) fn status(options: &StatusOptions) -> Result<(), Exit> {
    run(async {
        let first = hosts(&options.server.url)?;
        let mut nodes = BTreeMap::new();
        let found = query_all(&mut nodes, &first).await;
        if nodes.is_empty() {
            // A server that refuses tells more than one that can't be reached.
            let mut why: Vec<Exit> = found.refusals.into_values().collect();
            why.sort_by_key(|exit| matches!(exit, Exit::Unavailable(_)));
            return Err(match why.into_iter().next() {
                Some(Exit::Unavailable(_)) if first.len() > 1 => {
                    let hosts = first.join(", ");
                    Exit::Unavailable(format!("no node responds at {hosts}. Choose running nodes with --url"))
                }
                Some(why) => why,
                None => Exit::failed(format!("{} sent no status of a node", first.join(", "))),
            });
        }
        if options.server.json {
            let node = |(id, addr): (&u64, &String)| json!({ "id": id, "http_addr": addr, "status": found.status.get(id) });
            return show(true, &json!({ "nodes": nodes.iter().map(node).collect::<Vec<_>>() }), "");
        }
        let table = table(&nodes, &found);
        print(&table, 0)?;
        if options.watch { watch(options, nodes, &first, table.lines().count()).await } else { Ok(()) }
    })
}

/// Refreshes the table until Ctrl-C, or until standard output closes (`| head`).
async fn watch(
    options: &StatusOptions,
    mut nodes: BTreeMap<u64, String>,
    first: &[String],
    mut lines: usize,
) -> Result<(), Exit> {
    loop {
        let next = Instant::now() + Duration::from_millis(options.every_ms);
        tokio::select! {
            () = sleep_until(next) => {}
            _ = tokio::signal::ctrl_c() => return Ok(()),
        }
        let table = tokio::select! {
            found = query_all(&mut nodes, first) => table(&nodes, &found),
            _ = tokio::signal::ctrl_c() => return Ok(()),
        };
        print(&table, lines)?;
        lines = table.lines().count();
    }
}

/// Formats a number. Returns a dash for `None`.
pub(crate) fn or_dash(number: Option<u64>) -> String {
    number.map_or_else(|| "-".to_string(), |number| number.to_string())
}

/// Prints the table. On a terminal, overwrites the last `over` lines.
fn print(table: &str, over: usize) -> Result<(), Exit> {
    let overwrites = std::io::stdout().is_terminal() && over > 0;
    let start = if overwrites { format!("\x1b[{over}A\x1b[J") } else { String::new() };
    output::print(format!("{start}{table}").as_bytes())
}

/// The answers of all nodes.
#[derive(Default)]
struct Answers {
    /// The status of each node that responds, by id.
    status: BTreeMap<u64, Value>,
    /// Why the others have none, by address.
    refusals: BTreeMap<String, Exit>,
}

/// Queries all known nodes, and any others that they report.
async fn query_all(nodes: &mut BTreeMap<u64, String>, first: &[String]) -> Answers {
    let mut all = Answers::default();
    let (mut asked, mut answers) = (BTreeSet::new(), JoinSet::new());
    loop {
        for addr in first.iter().chain(nodes.values()).cloned() {
            if asked.insert(addr.clone()) {
                answers.spawn(async move { (fetch(&addr, "/status", STATUS).await, addr) });
            }
        }
        // The tasks don't panic, and aren't cancelled.
        let Some(Ok((answer, addr))) = answers.join_next().await else { return all };
        let status = match answer {
            Ok((StatusCode::OK, status)) => status,
            Ok((code, body)) => {
                all.refusals.insert(addr, refused(code, body.to_string().as_bytes()));
                continue;
            }
            Err(exit) => {
                all.refusals.insert(addr, exit);
                continue;
            }
        };
        let Some(id) = number(&status, "id") else { continue };
        nodes.entry(id).or_insert(addr);
        for peer in status.get("peers").and_then(Value::as_array).into_iter().flatten() {
            if let (Some(id), Some(http)) = (number(peer, "id"), text(peer, "http_addr")) {
                // Better than the address that was asked, which may be that of a load balancer.
                nodes.insert(id, http.to_string());
            }
        }
        all.status.insert(id, status);
    }
}

/// Returns one line for each node.
fn table(nodes: &BTreeMap<u64, String>, found: &Answers) -> String {
    let leader = found.status.values().find(|status| text(status, "role") == Some("leader"));
    let members = leader.and_then(|status| status.get("conf_state"));
    let mut table = String::new();
    for (id, addr) in nodes {
        let line = match (found.status.get(id), found.refusals.get(addr)) {
            (Some(status), _) => line(*id, addr, status),
            (None, Some(Exit::Failed(why))) => format!("node {id:<3} http://{addr:<22} {why}"),
            (None, _) => format!("node {id:<3} http://{addr:<22} doesn't respond"),
        };
        let _ = writeln!(table, "{line}{}", membership_note(members, *id));
    }
    table
}

/// Returns a note about the node's membership, unless it is a voter in the leader's configuration.
fn membership_note(members: Option<&Value>, id: u64) -> &'static str {
    let Some(members) = members else { return "" };
    let has = |list: &str| {
        let list = members.get(list).and_then(Value::as_array);
        list.is_some_and(|list| list.iter().any(|other| other.as_u64() == Some(id)))
    };
    if has("voters") {
        ""
    } else if has("learners") {
        "  (learner)"
    } else if has("voters_outgoing") {
        "  (leaving)"
    } else {
        "  (not a member)"
    }
}

fn line(id: u64, addr: &str, status: &Value) -> String {
    let role = text(status, "role").unwrap_or("-");
    let field = |name| or_dash(number(status, name));
    let mut line = format!(
        "node {id:<3} http://{addr:<22} {role:<13} term {:<5} leader {:<3} commit {:<9} applied {:<9} keys {}",
        field("term"),
        field("leader"),
        field("commit"),
        field("applied"),
        field("keys"),
    );
    if let (None, Some(why)) = (number(status, "leader"), text(status, "why_not_leader")) {
        let _ = write!(line, "  no leader: {why}");
    }
    if let Some(to) = number(status, "transferee") {
        let _ = write!(line, "  transferring leadership to {to}");
    }
    if let Some(lost) = status.get("lost").filter(|lost| !lost.is_null()) {
        let _ = write!(
            line,
            "  LOST DATA: acknowledged up to index {}, restarted with {}",
            or_dash(number(lost, "acknowledged")),
            or_dash(number(lost, "last"))
        );
    }
    line
}
