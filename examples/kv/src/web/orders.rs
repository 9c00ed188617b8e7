//! The bodies of `GET /faults` and `POST /faults`.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;

use super::failure::{Failure, check_json, json};
use crate::faults::{Fault, Order};

/// The size limit of an order, in bytes.
pub(crate) const MAX_BODY: u64 = 4096;

/// Creates the response to `GET /faults`.
pub(crate) fn in_force(allowed: bool, faults: &[Fault]) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "allowed": allowed, "faults": faults }))
}

/// Reads the body of `POST /faults`, whose type is given.
///
/// # Errors
/// Returns an error if the body isn't a valid order.
pub(crate) async fn order(content_type: Option<&HeaderValue>, body: Body) -> Result<Order, Failure> {
    check_json(content_type)?;
    let limit = usize::try_from(MAX_BODY).unwrap_or(usize::MAX);
    let body = axum::body::to_bytes(body, limit).await.map_err(|_| Failure::too_large(MAX_BODY))?;
    serde_json::from_slice(&body).map_err(Failure::bad_request)
}
