//! Parsing of requests. Anything invalid is refused, never guessed at.

pub(super) mod conditions;

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use bytes::Bytes;
use raft_host::Consistency;
use raft_kv::command::{ClientId, Command, CommandError, MAX_CLIENT_ID, Operation, Session, Stamp};
use tokio::time::Instant;

use crate::server::peers::{Outgoing, TIMEOUT};
use crate::web::failure::Failure;
use crate::web::text;
use conditions::{Change, Conditions, TaggedChange};

/// The client's id, the serial number of the request, and an index from before its first attempt. A retry
/// with the same values is applied once.
const CLIENT_ID: &str = "x-client-id";
const SERIAL: &str = "x-serial";
const SINCE: &str = "x-since";

/// The longest timeout that a client can ask for.
const MAX_TIMEOUT_MS: u64 = 60_000;

/// The parts that all requests have in common.
#[derive(Clone, Debug)]
pub(super) struct Head {
    pub(super) method: Method,
    pub(super) uri: Uri,
    /// The session without its fingerprint, which needs the body.
    pub(super) session: Option<Session>,
    pub(super) content_type: Option<HeaderValue>,
    /// The client's token.
    pub(super) authorization: Option<HeaderValue>,
    pub(super) deadline: Instant,
    /// The conditions of a read. Those of a write are in `uri`.
    pub(super) conditions: Conditions,
}

impl Head {
    /// Parses the headers.
    ///
    /// # Errors
    /// Returns an error if a header is invalid.
    pub(super) fn read(
        method: Method,
        uri: Uri,
        headers: &HeaderMap,
        default_timeout: Duration,
    ) -> Result<Head, Failure> {
        let timeout = match number(headers, TIMEOUT)? {
            None => default_timeout,
            Some(millis @ 1..=MAX_TIMEOUT_MS) => Duration::from_millis(millis),
            Some(_) => {
                return Err(Failure::bad_request(format!("{TIMEOUT} must be from 1 to {MAX_TIMEOUT_MS}")));
            }
        };
        if !method.is_safe() && headers.contains_key(header::CONTENT_RANGE) {
            return Err(Failure::bad_request("content-range: a part of a value can't be written"));
        }
        let (conditions, uri) = Conditions::read(&method, uri, headers)?;
        Ok(Head {
            method,
            uri,
            conditions,
            session: session(headers)?,
            content_type: headers.get(header::CONTENT_TYPE).cloned(),
            authorization: headers.get(header::AUTHORIZATION).cloned().map(|mut token| {
                token.set_sensitive(true);
                token
            }),
            deadline: Instant::now() + timeout,
        })
    }

    /// Returns the same request, for the supervisor.
    pub(super) fn outgoing(&self, body: Bytes) -> Outgoing {
        let headers = [
            (header::CONTENT_TYPE, self.content_type.clone()),
            (header::AUTHORIZATION, self.authorization.clone()),
        ];
        Outgoing {
            method: self.method.clone(),
            target: self.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
            headers: headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
            body,
            deadline: self.deadline,
        }
    }
}

/// Returns a header that may occur only once.
fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a HeaderValue>, Failure> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (first, None) => Ok(first),
        (_, Some(_)) => Err(Failure::bad_request(format!("{name} occurs twice"))),
    }
}

fn number(headers: &HeaderMap, name: &str) -> Result<Option<u64>, Failure> {
    let Some(value) = single(headers, name)? else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.parse().ok());
    number.map(Some).ok_or_else(|| Failure::bad_request(format!("{name} must be a number")))
}

fn session(headers: &HeaderMap) -> Result<Option<Session>, Failure> {
    match (single(headers, CLIENT_ID)?, number(headers, SERIAL)?, number(headers, SINCE)?) {
        (None, None, None) => Ok(None),
        (Some(client), Some(serial), since) => {
            let client = ClientId::new(Bytes::copy_from_slice(client.as_bytes())).map_err(|_| {
                Failure::bad_request(format!("{CLIENT_ID} must have from 1 to {MAX_CLIENT_ID} bytes"))
            })?;
            let since = since.ok_or_else(|| {
                Failure::bad_request(format!(
                    "{SERIAL} needs {SINCE}: before the first attempt, take it from the header x-raft-index of \
                     any read or write"
                ))
            })?;
            Ok(Some(Session { client, serial, stamp: Some(Stamp { since: since.into(), fingerprint: 0 }) }))
        }
        _ => Err(Failure::bad_request(format!("{CLIENT_ID}, {SERIAL} and {SINCE} must be used together"))),
    }
}

/// Returns the key in `/kv/{key}`: everything after the second slash, percent-decoded.
///
/// # Errors
/// Returns an error if the key is empty or can't be decoded.
pub(super) fn key_of_path(uri: &Uri) -> Result<Bytes, Failure> {
    let text = uri.path().strip_prefix("/kv/").unwrap_or_default();
    some_key(text::decode(text, false).map_err(Failure::bad_request)?)
}

/// Checks that a key isn't empty.
///
/// # Errors
/// Returns an error if it is.
pub(super) fn some_key(key: Vec<u8>) -> Result<Bytes, Failure> {
    if key.is_empty() { Err(Failure::bad_request("the key is empty")) } else { Ok(Bytes::from(key)) }
}

/// Parses the `consistency` parameter.
///
/// # Errors
/// Returns an error if the value is unknown.
pub(super) fn consistency(value: Option<&[u8]>) -> Result<Consistency, Failure> {
    match value {
        None | Some(b"linearizable") => Ok(Consistency::Linearizable),
        Some(b"lease") => Ok(Consistency::Lease),
        Some(b"stale") => Ok(Consistency::Stale),
        Some(_) => Err(Failure::bad_request("consistency must be linearizable, lease or stale")),
    }
}

/// Parses the `limit` parameter: the number of keys in one response.
///
/// # Errors
/// Returns an error if the value is not a number from 1 to 10,000.
pub(super) fn limit(value: Option<&[u8]>) -> Result<usize, Failure> {
    let Some(value) = value else { return Ok(1_000) };
    let number = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
    let number = number.filter(|number| (1..=10_000).contains(number));
    number.ok_or_else(|| Failure::bad_request("limit must be from 1 to 10000"))
}

/// Returns the change for a PUT (`new` is the body) or a DELETE. With `?expect=VALUE` or `?expect-absent` it
/// is a compare-and-set.
///
/// # Errors
/// Returns an error if the parameters are invalid.
pub(super) fn operation(uri: &Uri, key: Bytes, new: Option<Bytes>) -> Result<Change, Failure> {
    let [if_match, if_none_match] = conditions::NAMES;
    let [expect, absent, if_match, if_none_match] =
        text::query(uri.query(), ["expect", "expect-absent", if_match, if_none_match])
            .map_err(Failure::bad_request)?;
    let expected = match (expect, absent) {
        (None, None) => None,
        (Some(expected), None) => Some(Some(Bytes::from(expected))),
        (None, Some(_)) if new.is_none() => {
            return Err(Failure::bad_request("a key that is absent can't be deleted"));
        }
        (None, Some(none)) if none.is_empty() => Some(None),
        (None, Some(_)) => {
            return Err(Failure::bad_request("expect-absent has no value; use expect=VALUE to compare"));
        }
        (Some(_), Some(_)) => {
            return Err(Failure::bad_request("expect and expect-absent exclude each other"));
        }
    };
    let conditions = Conditions::parse([if_match.as_deref(), if_none_match.as_deref()])?;
    if conditions != Conditions::default() {
        return Ok(Change::Tagged(TaggedChange { key, new, expected, conditions }));
    }
    Ok(Change::Plain(match (expected, new) {
        (Some(expected), new) => Operation::CompareAndSet { key, expected, new },
        (None, Some(value)) => Operation::Put { key, value },
        (None, None) => Operation::Delete { key },
    }))
}

/// Encodes the command for the log.
///
/// # Errors
/// Returns an error if the command exceeds a size limit.
pub(super) fn encode(session: Option<Session>, operation: Operation) -> Result<Bytes, Failure> {
    Command { session, operation }.encode().map_err(|error| match error {
        CommandError::KeyTooLong(_) => Failure::key_too_long(error),
        CommandError::ValueTooLong(_) => Failure::value_too_long(error),
        _ => Failure::bad_request(error),
    })
}
