//! Commands that look after a running cluster: `raft-kv member`, `transfer`, `fault` and others.

mod adding;
mod limit;

use std::fmt::Write;
use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use raft_host::health::ClusterHealth;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::Exit;
use crate::commands::requests::{OWN_HEALTH, answer, ask_json, exchange, hosts, number, refused, run, text};
use crate::commands::status::or_dash;
use crate::faults::Fault;
use crate::options::{
    FaultOptions, HealthOptions, LogLevelOptions, MemberCommand, MemberRole, MetricsOptions, Server,
    TransferOptions, Urls,
};
use crate::output::{print, remark, show};
use adding::{Adding, Effect, Unfinished};
pub(crate) use limit::limit;

/// Timeout for removals and transfers.
const PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for a snapshot on one node.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The time after which the cluster says what a new member waits for.
const STEP: Duration = Duration::from_secs(4);
/// Pause before repeating a request.
const AGAIN: Duration = Duration::from_millis(100);
/// Timeout for requests that the node answers by itself.
const SOON: Duration = Duration::from_secs(5);

/// Runs `raft-kv member`.
///
/// # Errors
/// Returns an error if no node can be reached, or if it refuses the request.
pub(crate) fn member(command: &MemberCommand) -> Result<(), Exit> {
    match command {
        MemberCommand::Add { server, id, raft_addr, role, replaces } => {
            let role = match role {
                MemberRole::Learner => "learner",
                MemberRole::Voter => "voter",
            };
            let mut body = json!({ "id": id.get(), "role": role });
            if let Some(addr) = raft_addr {
                body["raft_addr"] = json!(addr);
            }
            if let Some(old) = replaces {
                body["replaces"] = json!(old.get());
            }
            let added = run(add(&server.url, &body)).map_err(|exit| match (exit, replaces) {
                (Exit::Unavailable(why), Some(old)) => Exit::Unavailable(format!(
                    "{why}. Keep node {old} as long as `raft-kv member list` shows it"
                )),
                (exit, _) => exit,
            })?;
            warn(&added);
            show(server.json, &added, &describe(&added))
        }
        MemberCommand::Remove { server, id, force } => {
            let force = if *force { "?force" } else { "" };
            change(server, Method::DELETE, &format!("/members/{id}{force}"), None)
        }
        MemberCommand::List { server } => {
            let members = run(ask_json(&server.url, Method::GET, "/members", None, SOON))?;
            show(server.json, &members, &table(&members))
        }
    }
}

/// Runs `raft-kv transfer`.
///
/// # Errors
/// Returns an error if no node can be reached, or if it refuses the request.
pub(crate) fn transfer(options: &TransferOptions) -> Result<(), Exit> {
    change(&options.server, Method::POST, "/transfer", Some(&json!({ "to": options.to.get() })))
}

/// Runs `raft-kv upgrade`.
///
/// # Errors
/// Returns an error if no node can be reached, or if it refuses the request.
pub(crate) fn upgrade(server: &Server, step: &str) -> Result<(), Exit> {
    change(server, Method::POST, "/upgrade", Some(&json!({ "do": step })))
}

/// Runs `raft-kv snapshot`. The nodes take turns, so that the disks of the others stay fast.
///
/// # Errors
/// Returns the error of the first node that has failed, after it has tried all of them.
pub(crate) fn snapshot(server: &Server) -> Result<(), Exit> {
    let (mut answers, mut failure) = (Vec::new(), None);
    for host in hosts(&server.url)? {
        remark(format_args!("raft-kv: taking a snapshot on {host}"));
        let node = Urls { hosts: vec![host], https: server.url.https };
        match run(ask_json(&node, Method::POST, "/snapshot", Some(&json!({})), SNAPSHOT_TIMEOUT)) {
            Ok(answer) => answers.push(answer),
            Err(exit) if failure.is_none() => failure = Some(exit),
            Err(exit) => remark(format_args!("raft-kv: {}", exit.message())),
        }
    }
    let lines = answers.iter().map(describe).collect::<Vec<_>>();
    let Some(exit) = failure else {
        return show(server.json, &json!({ "nodes": answers }), &lines.join("\n"));
    };
    for line in lines {
        remark(format_args!("raft-kv: {line}"));
    }
    Err(exit)
}

/// Runs `raft-kv health`.
///
/// # Errors
/// Returns an error if the node isn't healthy.
pub(crate) fn health(options: &HealthOptions) -> Result<(), Exit> {
    if options.cluster || options.can_stop.is_some() {
        return cluster_health(options);
    }
    let path = if options.ready { "/ready" } else { OWN_HEALTH };
    let health = run(ask_json(&options.server.url, Method::GET, path, None, SOON))?;
    warn(&health);
    show(options.server.json, &health, text(&health, "status").unwrap_or("ok"))
}

fn cluster_health(options: &HealthOptions) -> Result<(), Exit> {
    let answer = run(ask_json(&options.server.url, Method::GET, "/cluster/health", None, SOON))?;
    let health = ClusterHealth::deserialize(&answer).map_err(Exit::failed)?;
    for member in &health.members {
        for warning in member.problems.iter().filter(|problem| !problem.is_fault) {
            remark(format_args!("raft-kv: warning: node {}: {warning}", member.id));
        }
    }
    let faults: String = health.members.iter().filter_map(|it| Some(format!("; {}", it.fault()?))).collect();
    let verdict = match options.can_stop {
        Some(id) => health.can_stop(id).map(|()| format!("node {id} can be stopped")),
        None if faults.is_empty() && health.tolerance.is_some() => Ok(health.to_string()),
        None => Err(format!("{health}{faults}")),
    };
    show(options.server.json, &answer, &verdict.map_err(Exit::Unavailable)?)
}

/// Prints the warnings in a successful response.
fn warn(answer: &Value) {
    let problems = answer["problems"].as_array().into_iter().flatten().filter_map(|it| text(it, "detail"));
    for warning in text(answer, "warning").into_iter().chain(problems) {
        remark(format_args!("raft-kv: warning: {warning}"));
    }
}

/// Runs `raft-kv metrics`.
///
/// # Errors
/// Returns an error if the node doesn't respond.
pub(crate) fn metrics(options: &MetricsOptions) -> Result<(), Exit> {
    let (_, metrics) = run(answer(&options.url, Method::GET, "/metrics", Bytes::new(), SOON))?;
    print(&metrics)
}

/// Runs `raft-kv fault`.
///
/// # Errors
/// Returns an error if no node can be reached, or if it refuses the request.
pub(crate) fn fault(options: &FaultOptions) -> Result<(), Exit> {
    let server = &options.server;
    if let Some(order) = &options.order {
        return change(server, Method::POST, "/faults", Some(&json!(order)));
    }
    let answer = run(ask_json(&server.url, Method::GET, "/faults", None, SOON))?;
    let faults: Vec<Fault> = Deserialize::deserialize(&answer["faults"]).map_err(Exit::failed)?;
    let mut lines: Vec<String> = faults.iter().map(Fault::to_string).collect();
    if lines.is_empty() {
        lines.push("nothing is broken".to_owned());
    }
    show(server.json, &answer, &lines.join("\n"))
}

/// Runs `raft-kv log-level`.
///
/// # Errors
/// Returns an error if the node doesn't respond, or if the token doesn't give the right.
pub(crate) fn log_level(options: &LogLevelOptions) -> Result<(), Exit> {
    let (method, body) = match options.level {
        Some(level) => (Method::PUT, Bytes::from(level.name())),
        None => (Method::GET, Bytes::new()),
    };
    let (_, answer) = run(answer(&options.server.url, method, "/log-level", body, SOON))?;
    let level = serde_json::from_slice(&answer).unwrap_or(Value::Null);
    show(options.server.json, &level, text(&level, "level").unwrap_or_default())
}

/// Sends a request that changes the members or the leader, and prints the result.
fn change(server: &Server, method: Method, path: &str, body: Option<&Value>) -> Result<(), Exit> {
    let answer = run(ask_json(&server.url, method, path, body, PATIENCE))?;
    show(server.json, &answer, &describe(&answer))
}

/// Describes the result of a change.
fn describe(answer: &Value) -> String {
    let mut line = text(answer, "happened").unwrap_or("done").to_string();
    if let (Some(voters), Some(learners)) = (answer.get("voters"), answer.get("learners")) {
        // Writing to a string can't fail.
        let _ = write!(line, "; voters {voters}, learners {learners}");
    }
    line
}

/// Adds a member or changes it, and waits until that is done. Says on standard error what it waits for.
async fn add(urls: &Urls, member: &Value) -> Result<Value, Exit> {
    let (start, mut adding) = (Instant::now(), Adding::default());
    // A learner can be started afterwards. A voter has to catch up first.
    let path = if text(member, "role") == Some("voter") { "/members?if-reachable" } else { "/members" };
    loop {
        let body = Bytes::from(member.to_string());
        let unfinished = match exchange(urls, Method::POST, path, body, STEP).await {
            Ok((head, body)) => {
                let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
                let why = text(&answer, "happened").or_else(|| text(&answer, "error")).unwrap_or_default();
                let responds = answer.get("responds") != Some(&Value::Bool(false));
                let effect = match head.status {
                    StatusCode::OK => return Ok(answer),
                    StatusCode::ACCEPTED => Effect::Learner,
                    StatusCode::GATEWAY_TIMEOUT => Effect::Unknown,
                    StatusCode::SERVICE_UNAVAILABLE => Effect::None,
                    status => return Err(refused(status, &body)),
                };
                Unfinished { why: why.to_owned(), effect, responds: effect != Effect::None && responds }
            }
            // The request can be repeated.
            Err(Exit::Unknown(why)) => Unfinished { why, effect: Effect::Unknown, responds: false },
            Err(Exit::Unavailable(why)) => return Err(adding.give_up(why)),
            Err(exit) => return Err(exit),
        };
        if let Some(why) = adding.after(unfinished, start.elapsed())? {
            remark(format_args!("raft-kv: waiting: {why}"));
        }
        sleep(AGAIN).await;
    }
}

fn table(answer: &Value) -> String {
    let leader = number(answer, "leader");
    let mut table = String::new();
    for member in answer.get("members").and_then(Value::as_array).into_iter().flatten() {
        let id = number(member, "id");
        let role = if id.is_some() && id == leader { "leader" } else { text(member, "role").unwrap_or("-") };
        let raft = text(member, "raft_addr").unwrap_or("-");
        let http = text(member, "http_addr").map_or_else(|| "-".to_string(), super::requests::url);
        // Stored data may have any text as an address.
        let [raft, http] = [raft, &http].map(|addr| addr.escape_debug().to_string());
        let _ = writeln!(table, "node {:<3} {role:<14} raft {raft:<22} {http}", or_dash(id));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_text_neither_forges_a_line_nor_controls_the_terminal() {
        let table = table(&json!({ "members": [{ "id": 4, "raft_addr": "a\nnode 5\x1b[2J:1" }] }));
        assert!(!table.trim_end().contains(char::is_control), "{table}");
        assert_eq!(crate::output::escape("ü\x1b[2J\r\n"), "ü\\u{1b}[2J\\r\n");
    }
}
