//! The paths on etcd's port that Kubernetes, load balancers and Prometheus ask.

use std::fmt::Write;

use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use raft_host::health::ProblemKind;
use serde_json::json;

use super::api::Caller;
use crate::access::{Denied, Right};
use crate::server::service::{METRICS_TYPE, Service};
use crate::web::failure::Failure;
use crate::web::text;

/// The checks of `/livez`. They need no other node, because a restart doesn't bring back a majority.
const LIVE: [&str; 1] = ["serializable_read"];
/// The checks of `/readyz`.
const READY: [&str; 4] = ["data_corruption", "serializable_read", "linearizable_read", "non_learner"];
const UNRESPONSIVE: &str = "the node doesn't respond";

/// A request for one of these paths.
pub(super) enum Probe {
    Health,
    Metrics,
    Checks(&'static [&'static str]),
}

impl Probe {
    /// Returns the probe with this path.
    pub(super) fn of(path: &str) -> Option<Probe> {
        let (all, rest): (&'static [&str], _) = match path {
            "/health" => return Some(Probe::Health),
            "/metrics" => return Some(Probe::Metrics),
            _ => match path.strip_prefix("/livez") {
                Some(rest) => (&LIVE, rest),
                None => (&READY, path.strip_prefix("/readyz")?),
            },
        };
        let one = || all.chunks(1).find(|check| rest.strip_prefix('/') == check.first().copied());
        if rest.is_empty() { Some(all) } else { one() }.map(Probe::Checks)
    }

    /// Returns the response. Only the metrics need a right, as in the HTTP API.
    pub(super) async fn answer(self, service: &Service, caller: &Caller, uri: &Uri) -> Response {
        let has = |name, value| text::has_parameter(uri.query(), name, value);
        match self {
            Probe::Health => {
                let trouble =
                    trouble(service, has("serializable", Some("true")), has("exclude", Some("NOSPACE")))
                        .await;
                let status = if trouble.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                let body =
                    json!({ "health": trouble.is_none().to_string(), "reason": trouble.unwrap_or_default() });
                (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
            }
            Probe::Metrics => metrics(service, caller).await.into_response(),
            Probe::Checks(checks) => {
                let (mut lines, mut passed) = (String::new(), true);
                for name in checks.iter().filter(|name| !has("exclude", Some(**name))) {
                    let result = check(service, name).await;
                    passed &= result.is_ok();
                    // Writing to a string can't fail.
                    let _ = match result {
                        Ok(()) => writeln!(lines, "[+]{name} ok"),
                        Err(why) => writeln!(lines, "[-]{name} failed: {why}"),
                    };
                }
                match (passed, has("verbose", None)) {
                    (true, true) => (lines + "ok\n").into_response(),
                    (true, false) => "ok\n".into_response(),
                    (false, _) => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
                }
            }
        }
    }
}

/// Returns the reason why `/health` fails, in etcd's words.
async fn trouble(service: &Service, is_serializable: bool, ignores_space: bool) -> Option<String> {
    if !ignores_space && service.lack_of_space(&service.sizes().await).is_some() {
        return Some("ALARM NOSPACE".to_owned());
    }
    if !is_serializable && (service.node.view().leader.is_none() || service.node.is_removed()) {
        return Some("RAFT NO LEADER".to_owned());
    }
    let read = check(service, if is_serializable { "serializable_read" } else { "linearizable_read" }).await;
    read.err().map(|why| format!("RANGE ERROR:{why}"))
}

async fn check(service: &Service, name: &str) -> Result<(), String> {
    if name == "non_learner" {
        let node = service.node.inspect().await.ok_or(UNRESPONSIVE)?.status;
        let is_learner = node.conf_state.learners.contains(&node.id);
        return if is_learner { Err("this node is a learner".to_owned()) } else { Ok(()) };
    }
    if name == "linearizable_read" {
        service.confirm(service.deadline()).await.map_err(|error| error.to_string())?;
    }
    let health = service.node.health().await;
    let problem = match name {
        "linearizable_read" => health.why_not_serving(),
        "data_corruption" => {
            health.problem(ProblemKind::Diverged).or(health.problem(ProblemKind::DigestMismatch))
        }
        _ => health.problem(ProblemKind::Unreachable),
    };
    problem.map_or(Ok(()), |problem| Err(problem.to_string()))
}

async fn metrics(service: &Service, caller: &Caller) -> Result<impl IntoResponse + use<>, Failure> {
    match service.right_of(caller.identity()).and_then(|right| right.allows(Right::Read)) {
        Ok(()) => {}
        Err(Denied::Insufficient) => return Err(Failure::forbidden("you don't have the right to do this")),
        Err(_) => return Err(Failure::unauthorized()),
    }
    let text = service.metrics().await.ok_or_else(|| Failure::unavailable(UNRESPONSIVE))?;
    Ok(([(header::CONTENT_TYPE, METRICS_TYPE)], text))
}
