//! Responses to clients.

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_host::Applied;
use raft_kv::machine::{Machine, Outcome};
use serde::Serialize;

use super::request::conditions::Current;
use crate::server::error::Error;
use crate::server::service::Charged;
use crate::web::failure::{Failure, INDEX, pretty};
use crate::web::text;

/// The term of a write's entry.
pub(super) const TERM: HeaderName = HeaderName::from_static("x-raft-term");
/// For a read: the index of the last command that the state includes, and the index of the write that set the
/// value.
pub(super) const APPLIED: HeaderName = HeaderName::from_static("x-raft-applied");
pub(super) const MODIFIED: HeaderName = HeaderName::from_static("x-raft-modified");
/// After a failed compare-and-set: whether the key is `present` or `absent`.
pub(super) const CURRENT: HeaderName = HeaderName::from_static("x-raft-current");

/// Formats a number as a header value.
pub(super) fn number(number: u64) -> HeaderValue {
    HeaderValue::from(number)
}

/// Creates a response with a stored value as its body.
fn value(status: StatusCode, bytes: Bytes) -> Response {
    let kind = HeaderValue::from_static("application/octet-stream");
    (status, [(header::CONTENT_TYPE, kind)], Body::from(bytes)).into_response()
}

/// Lets a browser show a value. It saves other types as files, and must not take a value for a page.
pub(super) fn show_as_text(response: &mut Response) {
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

/// Creates the response to a write that was applied.
pub(super) fn of_write(applied: &Applied<Outcome>) -> Response {
    let mut response = match &applied.output {
        Outcome::Done | Outcome::Swapped | Outcome::Deleted { existed: true } => {
            StatusCode::NO_CONTENT.into_response()
        }
        Outcome::Deleted { existed: false } => Failure::not_found("there is no such key").into_response(),
        Outcome::NotSwapped { current } => not_swapped(current.clone()),
        Outcome::StaleSerial => Failure::new(
            StatusCode::CONFLICT,
            "the outcome is unknown: this client has used a later serial, and only the latest is remembered",
            Some("unknown"),
        )
        .into_response(),
        Outcome::ReusedSerial => Failure::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "nothing was done: another request of this client has used this X-Serial. Use a higher one, or a new \
             X-Client-Id. A retry must repeat the request and its X-Since",
            Some("none"),
        )
        .into_response(),
        Outcome::Forgotten => Failure::new(
            StatusCode::CONFLICT,
            "the outcome is unknown: the cluster has forgotten clients that wrote after this X-Since, so an earlier \
             attempt may have been applied. For a new write, use this response's X-Raft-Index",
            Some("unknown"),
        )
        .into_response(),
        Outcome::Malformed | Outcome::AlreadyApplied => Failure::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the state machine refused the command; this is a bug in the server",
            Some("none"),
        )
        .into_response(),
    };
    response.headers_mut().insert(INDEX, number(applied.index.get()));
    response.headers_mut().insert(TERM, number(applied.term.get()));
    response
}

fn not_swapped(current: Option<Bytes>) -> Response {
    let word = HeaderValue::from_static(if current.is_some() { "present" } else { "absent" });
    let mut response = value(StatusCode::PRECONDITION_FAILED, current.clone().unwrap_or_default());
    response.headers_mut().insert(CURRENT, word);
    response.extensions_mut().insert(Current(current));
    response
}

/// Creates the response to a read.
pub(super) fn of_read(machine: &Machine, key: &[u8]) -> Response {
    let mut response = match machine.get(key) {
        Some(found) => {
            let mut response = value(StatusCode::OK, found.value.clone());
            response.headers_mut().insert(MODIFIED, number(found.modified.get()));
            response.extensions_mut().insert(Current(Some(found.value.clone())));
            response
        }
        None => Failure::not_found("there is no such key").into_response(),
    };
    response.headers_mut().extend([APPLIED, INDEX].map(|name| (name, number(machine.applied().get()))));
    response
}

/// The response to `GET /kv`.
#[derive(Serialize)]
struct List {
    keys: Vec<Listed>,
    /// The value of `after` for the next page. `None` if this is the last one.
    next: Option<String>,
}

#[derive(Serialize)]
struct Listed {
    /// Percent-encoded, because a key can have any bytes.
    key: String,
    /// The length of the value.
    bytes: usize,
    /// The index of the write that set the value.
    modified: u64,
}

/// A page ends after the key with which its keys, percent-encoded, may exceed this number of bytes.
const MAX_PAGE: usize = 1 << 20;

/// A page of keys, each with the length of its value and the index that set it.
pub(super) struct Page {
    keys: Vec<(Bytes, usize, u64)>,
    has_more: bool,
    applied: u64,
}

impl Page {
    /// The memory that building and sending any page takes at most, in bytes.
    pub(super) const MEMORY: u64 = 6 << 20;

    pub(super) fn read(machine: &Machine, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Page {
        let (mut range, mut keys, mut size) = (machine.range(prefix, after), Vec::new(), 0);
        while keys.len() < limit
            && size <= MAX_PAGE
            && let Some((key, found)) = range.next()
        {
            // Encoding it here would take longer under the lock.
            size += key.iter().map(|byte| if byte.is_ascii_alphanumeric() { 1 } else { 3 }).sum::<usize>();
            keys.push((key.clone(), found.value.len(), found.modified.get()));
        }
        Page { keys, has_more: range.next().is_some(), applied: machine.applied().get() }
    }

    /// Creates the response, which keeps as much of the memory as it needs until it is sent.
    pub(super) fn into_response(self, memory: Charged<()>) -> Response {
        let listed =
            |(key, bytes, modified): (Bytes, _, _)| Listed { key: text::encode(&key), bytes, modified };
        let keys: Vec<Listed> = self.keys.into_iter().map(listed).collect();
        let next = keys.last().filter(|_| self.has_more).map(|last| last.key.clone());
        let mut body = memory.map(|()| pretty(&List { keys, next }));
        body.shrink_to(body.value.capacity());
        let headers = [
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (APPLIED, number(self.applied)),
            (INDEX, number(self.applied)),
        ];
        (headers, Bytes::from_owner(body)).into_response()
    }
}

impl Failure {
    /// Reports that a write failed.
    pub(super) fn of_unserved_write(error: Error, with_session: bool) -> Failure {
        match error {
            Error::Write(error) => Failure::of_write(&error, with_session),
            Error::Full | Error::NoRoom(_) => {
                Failure::new(StatusCode::INSUFFICIENT_STORAGE, error, Some("none"))
            }
            error => Failure::write_refused(error),
        }
    }
}
