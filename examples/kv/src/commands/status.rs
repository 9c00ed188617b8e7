//! `raft-kv status`: the state of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::IsTerminal;
use std::time::Duration;

use axum::http::StatusCode;
use raft_host::health::{ClusterHealth, MemberHealth, ProblemKind};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::Exit;
use crate::commands::requests::{fetch, hosts, number, refused, run, text, url};
use crate::options::StatusOptions;
use crate::output::{self, show};

/// Timeout for a node's status.
const STATUS: Duration = Duration::from_secs(1);

/// Runs `raft-kv status`.
///
/// # Errors
/// Returns an error if no node responds, or if the nodes belong to different clusters.
pub(crate) fn status(options: &StatusOptions) -> Result<(), Exit> {
    run(async {
        let first = hosts(&options.server.url)?;
        let mut nodes = BTreeMap::new();
        let found = query_all(&mut nodes, &first).await?;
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
            let node = |id| json!({ "id": id, "http_addr": nodes.get(&id), "status": found.status.get(&id) });
            let nodes: Vec<Value> = found.ids(&nodes).into_iter().map(node).collect();
            return show(true, &json!({ "nodes": nodes, "health": found.health }), "");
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
            found = query_all(&mut nodes, first) => table(&nodes, &found?),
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
    output::print((start + &output::escape(table)).as_bytes())
}

/// The answers of all nodes.
#[derive(Default)]
struct Answers {
    /// The status of each node that responds, by id.
    status: BTreeMap<u64, Value>,
    /// Why the others have none, by address.
    refusals: BTreeMap<String, Exit>,
    /// `None` if the best-informed node doesn't report it.
    health: Option<ClusterHealth>,
}

impl Answers {
    fn members(&self) -> impl Iterator<Item = &MemberHealth> {
        self.health.iter().flat_map(|health| &health.members)
    }

    /// Returns the members, and all other nodes with a known address.
    fn ids(&self, nodes: &BTreeMap<u64, String>) -> BTreeSet<u64> {
        self.members().map(|member| member.id.get()).chain(nodes.keys().copied()).collect()
    }
}

/// Queries all known nodes, and any others that they report.
async fn query_all(nodes: &mut BTreeMap<u64, String>, first: &[String]) -> Result<Answers, Exit> {
    let (mut cluster, mut informed) = (None, None);
    let mut all = Answers::default();
    let (mut asked, mut answers) = (BTreeSet::new(), JoinSet::new());
    loop {
        for addr in first.iter().chain(nodes.values()).cloned() {
            if asked.insert(addr.clone()) {
                answers.spawn(async move { (fetch(&addr, "/status", STATUS).await, addr) });
            }
        }
        // The tasks don't panic, and aren't cancelled.
        let Some(Ok((answer, addr))) = answers.join_next().await else { break };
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
        if let Some(uid) = text(&status, "cluster_uid") {
            let (known, other) = cluster.get_or_insert_with(|| (uid.to_owned(), addr.clone()));
            if known != uid {
                return Err(Exit::failed(format!(
                    "the nodes at {other} and {addr} belong to different clusters, {known} and {uid}. Correct \
                     --url. If one cluster was recovered from the other, stop the nodes of the old one"
                )));
            }
        }
        let leader = number(&status, "leader");
        let knowledge = (leader == Some(id), leader.is_some(), number(&status, "commit"), addr.clone());
        informed = informed.max(Some(knowledge));
        nodes.entry(id).or_insert(addr);
        for peer in status.get("peers").and_then(Value::as_array).into_iter().flatten() {
            if let (Some(id), Some(http)) = (number(peer, "id"), text(peer, "http_addr")) {
                // Better than the address that was asked, which may be that of a load balancer.
                nodes.insert(id, http.to_string());
            }
        }
        all.status.insert(id, status);
    }
    if let Some((.., addr)) = informed
        && let Ok((_, health)) = fetch(&addr, "/cluster/health", 3 * STATUS).await
    {
        all.health = ClusterHealth::deserialize(&health).ok();
    }
    Ok(all)
}

/// Returns one line for each node, and one for the cluster.
fn table(nodes: &BTreeMap<u64, String>, found: &Answers) -> String {
    let leader = found.status.values().find(|status| text(status, "role") == Some("leader"));
    let members = leader.and_then(|status| status.get("conf_state"));
    let mut table = String::new();
    for id in found.ids(nodes) {
        let addr = nodes.get(&id);
        let line = match (found.status.get(&id), addr.and_then(|addr| found.refusals.get(addr))) {
            (Some(status), _) => line(status, found.members().find(|member| member.id.get() == id)),
            (None, Some(Exit::Failed(why))) => why.clone(),
            (None, _) => "doesn't respond".to_owned(),
        };
        let url = addr.map_or_else(|| "-".to_owned(), |addr| url(addr));
        let _ = writeln!(table, "node {id:<3} {url:<29} {line}{}", membership_note(members, id));
    }
    if let Some(health) = &found.health {
        let _ = writeln!(table, "{health}");
    }
    if found.status.values().any(|status| status["upgrade_held"] == true) {
        table.push_str("new commands are held back until `raft-kv upgrade confirm`\n");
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

fn line(status: &Value, health: Option<&MemberHealth>) -> String {
    let role = text(status, "role").unwrap_or("-");
    let field = |name| or_dash(number(status, name));
    let mut line = format!(
        "{role:<13} term {:<5} leader {:<3} commit {:<9} applied {:<9} keys {}",
        field("term"),
        field("leader"),
        field("commit"),
        field("applied"),
        field("keys"),
    );
    let [version, protocol] = ["version", "protocol"].map(|name| text(status, name).unwrap_or("-"));
    let _ = write!(
        line,
        "  lag {}  version {version}/{}  protocol {protocol}  data format {}",
        or_dash(health.and_then(|health| health.lag)),
        field("known_command_version"),
        field("data_format"),
    );
    // The status has the reason why there is no leader.
    for problem in health.iter().flat_map(|it| &it.problems).filter(|it| it.kind != ProblemKind::NoLeader) {
        let _ = write!(line, "  [{}]", problem.kind.name());
    }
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
