//! Error responses, and bodies in JSON.

use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use raft_host::WriteError;
use serde::Serialize;

/// The node that responded. For a write, it is the one that led.
pub(crate) const NODE: HeaderName = HeaderName::from_static("x-raft-node");
/// The index of a write in the log.
pub(crate) const INDEX: HeaderName = HeaderName::from_static("x-raft-index");
/// The outcome of a failed write, as in the body, for nodes that forwarded it.
pub(crate) const OUTCOME: HeaderName = HeaderName::from_static("x-raft-outcome");

/// An error response.
///
/// The body is `{"error": …, "outcome": …}`. Only writes have an outcome: `none` means that the request has
/// no effect and never will, `unknown` that it may still take effect.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    error: String,
    outcome: Option<&'static str>,
}

impl Failure {
    /// Returns the status code.
    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn new(status: StatusCode, error: impl ToString, outcome: Option<&'static str>) -> Failure {
        Failure { status, error: error.to_string(), outcome }
    }

    pub(crate) fn bad_request(error: impl ToString) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, error, Some("none"))
    }

    /// Refuses a client without a valid token.
    pub(crate) fn unauthorized() -> Failure {
        let error = "this server needs a token: send the header `authorization: Bearer TOKEN`";
        Failure::new(StatusCode::UNAUTHORIZED, error, Some("none"))
    }

    /// Refuses a request because of its origin or its token.
    pub(crate) fn forbidden(error: impl ToString) -> Failure {
        Failure::new(StatusCode::FORBIDDEN, error, Some("none"))
    }

    /// Refuses a body of another type.
    pub(crate) fn not_json() -> Failure {
        let error = "the body must be JSON: send the header `content-type: application/json`";
        Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error, Some("none"))
    }

    pub(crate) fn not_found(error: impl ToString) -> Failure {
        Failure::new(StatusCode::NOT_FOUND, error, None)
    }

    pub(crate) fn method_not_allowed() -> Failure {
        Failure::new(StatusCode::METHOD_NOT_ALLOWED, "this path doesn't support this method", Some("none"))
    }

    pub(crate) fn request_timeout() -> Failure {
        Failure::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time", Some("none"))
    }

    pub(crate) fn too_large(limit: u64) -> Failure {
        let error = format!("the body is too large (limit {limit} bytes, see --max-body)");
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, error, Some("none"))
    }

    /// Refuses a request because those in flight use too much memory. It can be retried.
    pub(crate) fn over_budget() -> Failure {
        let error = "nothing was done: the requests in flight use too much memory; try again later";
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, error, Some("none"))
    }

    /// Refuses a request because all slots for clients are taken. It can be retried.
    pub(crate) fn too_many_clients() -> Failure {
        let error = "nothing was done: the server has too many clients; try again later";
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, error, Some("none"))
    }

    pub(crate) fn value_too_long(error: impl ToString) -> Failure {
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, error, Some("none"))
    }

    pub(crate) fn key_too_long(error: impl ToString) -> Failure {
        Failure::new(StatusCode::URI_TOO_LONG, error, Some("none"))
    }

    /// Reports that a write has no effect and never will. It can be retried.
    pub(crate) fn write_refused(reason: impl ToString) -> Failure {
        let error = format!("the write was not applied: {}", reason.to_string());
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, error, Some("none"))
    }

    /// Reports that a write may have taken effect, or still may.
    pub(crate) fn write_unknown(reason: impl ToString, with_session: bool) -> Failure {
        let advice = if with_session {
            "retry with the same X-Client-Id, X-Serial and X-Since, and it is applied only once"
        } else {
            "read the key before you retry, or use X-Client-Id, X-Serial and X-Since to make retries safe"
        };
        let error = format!("the outcome is unknown: {}; {advice}", reason.to_string());
        Failure::new(StatusCode::GATEWAY_TIMEOUT, error, Some("unknown"))
    }

    /// Reports that a membership change or transfer was refused.
    pub(crate) fn conflict(reason: impl ToString) -> Failure {
        Failure::new(StatusCode::CONFLICT, reason, Some("none"))
    }

    /// Reports that another node than the requested one became leader.
    pub(crate) fn taken(reason: impl ToString) -> Failure {
        Failure::new(StatusCode::CONFLICT, reason, None)
    }

    /// Reports that a request was passed on to this address, and that the response is missing.
    pub(crate) fn proxy_unknown(addr: impl ToString) -> Failure {
        let error = format!("the outcome is unknown: the connection to {} broke", addr.to_string());
        Failure::new(StatusCode::GATEWAY_TIMEOUT, error, Some("unknown"))
    }

    /// Reports that a membership change or transfer may have taken effect, or still may.
    pub(crate) fn change_unknown(reason: impl ToString) -> Failure {
        let error = format!("the outcome is unknown: {}; check GET /members", reason.to_string());
        Failure::new(StatusCode::GATEWAY_TIMEOUT, error, Some("unknown"))
    }

    pub(crate) fn read_refused(reason: impl ToString) -> Failure {
        let error = format!("the read can't be served: {}", reason.to_string());
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, error, None)
    }

    pub(crate) fn unavailable(reason: impl ToString) -> Failure {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, reason, None)
    }

    /// Reports that a write failed on this node.
    pub(crate) fn of_write(error: &WriteError, with_session: bool) -> Failure {
        match error {
            WriteError::NotProposed(_)
            | WriteError::CatchingUp
            | WriteError::Overloaded
            | WriteError::Superseded { .. }
            | WriteError::Refused(_)
            | WriteError::MachineFailed(_) => Failure::write_refused(error),
            WriteError::DiskFull => Failure::new(StatusCode::INSUFFICIENT_STORAGE, error, Some("none")),
            WriteError::TooLarge { .. } => Failure::value_too_long(error),
            // An error of a later version says nothing about the outcome.
            _ => Failure::write_unknown(error, with_session),
        }
    }

    /// Converts the error to plain text.
    pub(crate) fn into_text(self) -> Response {
        (self.status, format!("{}\n", self.error)).into_response()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = match self.outcome {
            Some(outcome) => serde_json::json!({ "error": self.error, "outcome": outcome }),
            None => serde_json::json!({ "error": self.error }),
        };
        let mut response = json(self.status, &body);
        if let Some(outcome) = self.outcome {
            response.headers_mut().insert(OUTCOME, HeaderValue::from_static(outcome));
        }
        response
    }
}

/// Creates a JSON response.
pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    (status, [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))], pretty(body))
        .into_response()
}

/// Encodes a body as JSON. It ends with a newline, for people who read it in a terminal.
pub(crate) fn pretty(body: &impl Serialize) -> Vec<u8> {
    // Serializing our own structs of strings and numbers can't fail.
    let mut text = serde_json::to_vec_pretty(body).unwrap_or_default();
    text.push(b'\n');
    text
}

/// Checks the type of the body. A web page can't send JSON to another origin without asking first.
pub(crate) fn check_json(content_type: Option<&HeaderValue>) -> Result<(), Failure> {
    let kind = content_type.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let is_json =
        kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"));
    if is_json { Ok(()) } else { Err(Failure::not_json()) }
}
