//! The steps of a restore or an import: see [`raft_kv::command::import`].

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use raft_host::WriteOptions;
use raft_kv::command::import::{Import, MAX_LENGTH, SINCE, Step};
use raft_kv::machine::{Answer, ImportError, Skipped};
use serde_json::json;
use slog::info;
use tokio::task::block_in_place;

use super::api::Shared;
use super::request::Head;
use crate::server::error::Error;
use crate::web::failure::{self, Failure};

/// Handles `GET /restore`.
pub(super) async fn state(State(api): Shared, head: Head) -> Result<Response, Failure> {
    api.service.confirm(head.deadline).await.map_err(Failure::read_refused)?;
    let state = api.service.store(|machine| {
        let revision = machine.view().map_or(0, |view| view.revision());
        json!({ "keys": machine.len(), "revision": revision, "staged_keys": machine.staged() })
    });
    Ok(failure::json(StatusCode::OK, &state))
}

/// Handles `PUT /restore`, whose body is an encoded step.
pub(super) async fn step(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let (service, body) = (&api.service, api.body(body, MAX_LENGTH as u64, &head).await?);
    let Some(Ok(import)) = Import::decode(&body.bytes) else {
        return Err(Failure::bad_request("the body isn't a step of a restore; use `raft-kv restore`"));
    };
    let unserved = |error| Failure::of_unserved_write(error, true);
    service.await_version(SINCE, head.deadline).await.map_err(unserved)?;
    service.admit_import(&import.step, head.deadline).await.map_err(|error| match error {
        // The client would retry a 507.
        Error::NoRoom(why) => Failure::conflict(why),
        error => unserved(error),
    })?;
    if let Step::Finish { .. } = import.step {
        block_in_place(|| service.node.ignore_claims()).map_err(Failure::write_refused)?;
    }
    let options = WriteOptions::new().deadline(head.deadline).idempotent(true);
    let answer = service.commit(import.encode(), options).await.map_err(unserved)?.output;
    let (revision, skipped) = match answer {
        Answer::Imported(Ok(revision)) => (revision, Skipped::default()),
        Answer::ImportedPartly(revision, skipped) => (Some(revision), skipped),
        Answer::Imported(Err(error @ ImportError::TooLarge { .. })) => {
            return Err(Failure::conflict(format!("{error}; raise it with `raft-kv limit`")));
        }
        Answer::Imported(Err(error)) => return Err(Failure::conflict(error)),
        _ => return Err(unserved(Error::mismatch())),
    };
    if let Step::Finish { .. } = import.step {
        info!(service.settings.log, "restored"; "revision" => revision);
    }
    let result = json!({
        "revision": revision, "max_request": service.request_limit(),
        "skipped_keys": skipped.keys, "skipped_leases": skipped.leases,
    });
    Ok(failure::json(StatusCode::OK, &result))
}
