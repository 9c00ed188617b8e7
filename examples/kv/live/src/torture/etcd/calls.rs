//! Calls of etcd's protocol, by gRPC or in their JSON form.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use hyper::Method;
use prost::Message;
use raft_etcd::json::{self, from_json, to_json};
use raft_etcd::messages::{KeyValue, RangeRequest, RangeResponse, ResponseHeader};
use raft_etcd::{Error, wire};
use raft_kv_client::client::{Ask, Client};
use raft_kv_client::grpc::{Failure, Links, parse};
use serde_json::Value;
use tokio::time::sleep;

use super::history::Version;
use crate::machines::ETCD_PORT;
use crate::torture::load::Load;

/// The time that a client waits for an answer, in milliseconds. The servers go on for longer.
const TIMEOUT: u64 = 700;
/// The timeout of a call by gRPC, including its connection.
pub(super) const GRPC_TIMEOUT: Duration = Duration::from_secs(1);
/// The code of errors that say nothing about the outcome of a write.
const UNAVAILABLE: i64 = raft_etcd::Code::Unavailable as i64;

/// The answer to a call.
#[derive(Debug)]
pub(super) enum Answer<A> {
    Done(A),
    /// The error of the protocol. Nothing was changed.
    Refused(String),
    /// No answer, or none from a leader. A write may take effect, even later.
    Unknown,
}

impl<A> Answer<A> {
    /// Treats a refusal for lack of space like a missing leader, if the round fills a disk.
    fn excuse_full_disk(self, is_expected: bool) -> Answer<A> {
        match self {
            Answer::Refused(error) if is_expected && error == Error::NO_SPACE.text => Answer::Unknown,
            answer => answer,
        }
    }
}

/// A client that sends each call to any of the servers, in either form.
pub(super) struct Caller {
    pub(super) load: Arc<Load>,
    pub(super) http: Client,
    pub(super) grpc: Links,
    pub(super) random: Rng,
}

impl Caller {
    /// Returns one of the servers.
    pub(super) fn server(&mut self) -> Option<SocketAddr> {
        let server = self.random.choice(&self.load.servers)?;
        Some(SocketAddr::new(server.ip(), ETCD_PORT))
    }

    /// Makes a call, for example `kv/txn`.
    ///
    /// # Errors
    /// Returns an answer that isn't one of the protocol.
    pub(super) async fn call<A: Message + Default>(
        &mut self,
        name: &str,
        request: &impl Message,
    ) -> Result<Answer<A>, String> {
        let Some(server) = self.server() else { return Ok(Answer::Unknown) };
        self.call_at(server, name, request).await
    }

    /// Makes a call on this server.
    ///
    /// # Errors
    /// Returns an answer that isn't one of the protocol.
    pub(super) async fn call_at<A: Message + Default>(
        &mut self,
        server: SocketAddr,
        name: &str,
        request: &impl Message,
    ) -> Result<Answer<A>, String> {
        let is_full = self.load.expects_full_disk();
        if self.random.bool() {
            return Ok(match self.call_by_grpc(server, name, wire::reply(request)).await.and_then(parse) {
                Ok(response) => Answer::Done(response),
                Err(Failure::Unavailable(_)) => Answer::Unknown,
                Err(Failure::Refused(error)) => Answer::Refused(error).excuse_full_disk(is_full),
                Err(Failure::TooLarge) => return Err(format!("the response to {name} is too large")),
            });
        }
        let ask = ask(name, [request])?;
        let Ok(answer) = self.http.send(server, &ask).await else {
            // The server is probably down, so the next call waits.
            sleep(Duration::from_millis(10)).await;
            return Ok(Answer::Unknown);
        };
        let read = read_first(name, answer.status, &answer.json()).map(|it| it.excuse_full_disk(is_full));
        read.map_err(|why| format!("{} -> {}: {why}", ask.describe(), answer.describe()))
    }

    async fn call_by_grpc(
        &mut self,
        server: SocketAddr,
        name: &str,
        request: Bytes,
    ) -> Result<Bytes, Failure> {
        let method = json::call(&format!("/v3/{name}")).map_or(name, |call| call.method);
        let method = method.trim_start_matches("/etcdserverpb.");
        let response = self.grpc.exchange(server, method, request, GRPC_TIMEOUT).await;
        match response {
            Ok(_) => drop(self.load.grpc_calls.fetch_add(1, Ordering::Relaxed)),
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
        response
    }

    /// Makes a call until there is an answer.
    ///
    /// # Errors
    /// Returns an answer that no server should give.
    pub(super) async fn insist<A: Message + Default>(
        &mut self,
        name: &str,
        request: &impl Message,
    ) -> Result<A, String> {
        loop {
            match self.call(name, request).await? {
                Answer::Done(answer) => return Ok(answer),
                Answer::Refused(error) => {
                    return Err(format!("{} -> {error}", ask(name, [request])?.describe()));
                }
                Answer::Unknown => {}
            }
        }
    }

    /// Reads the keys that start with a prefix, at a revision or now.
    ///
    /// # Errors
    /// Returns an answer that no server should give.
    pub(super) async fn list(&mut self, prefix: &str, revision: i64) -> Result<RangeResponse, String> {
        let (key, range_end) = range(prefix);
        self.insist("kv/range", &RangeRequest { key, range_end, revision, ..RangeRequest::default() }).await
    }
}

/// Returns the revision in the header of a response.
pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Returns the range of the keys that start with a prefix, which must be ASCII.
pub(super) fn range(prefix: &str) -> (Bytes, Bytes) {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    (Bytes::copy_from_slice(prefix.as_bytes()), end.into())
}

/// Returns the two keys of a pair.
pub(super) fn keys(pair: &str) -> [Bytes; 2] {
    ["/1", "/2"].map(|end| Bytes::from(format!("{pair}{end}")))
}

/// Returns the pairs that these keys and values are.
///
/// # Errors
/// Returns an error if a pair is incomplete, or its keys differ in their value or revision.
pub(super) fn pairs(kvs: &[KeyValue]) -> Result<BTreeMap<String, Version>, String> {
    let pair = |kvs: &[KeyValue]| {
        let [one, two] = kvs else { return None };
        let pair = std::str::from_utf8(&one.key).ok()?.strip_suffix("/1")?;
        let same = (&one.value, one.mod_revision) == (&two.value, two.mod_revision);
        let value = std::str::from_utf8(&one.value).ok()?;
        // The event of a deleted key has no value.
        let value = if value.is_empty() { 0 } else { value.parse().ok()? };
        let version = Version { value, revision: one.mod_revision };
        (same && keys(pair)[1] == two.key).then(|| (pair.to_owned(), version))
    };
    kvs.chunks(2).map(|kvs| pair(kvs).ok_or_else(|| format!("these keys aren't a pair: {kvs:?}"))).collect()
}

/// Returns the HTTP request for a call with these messages.
pub(super) fn ask<'a, Q: Message + 'a>(
    name: &str,
    requests: impl IntoIterator<Item = &'a Q>,
) -> Result<Ask, String> {
    let target = format!("/v3/{name}");
    let call = json::call(&target).ok_or("the call has no JSON form")?;
    let mut body = String::new();
    for request in requests {
        body += &to_json(call.request, &request.encode_to_vec())?.to_string();
    }
    Ok(Ask { method: Method::POST, body: body.into(), ..Ask::get(target) }.within(TIMEOUT))
}

/// Reads the only or first answer to a call, which came with this HTTP status.
///
/// # Errors
/// Returns the reason if it isn't an answer of the protocol, or contradicts the status.
pub(super) fn read_first<A: Message + Default>(
    name: &str,
    status: u16,
    json: &Value,
) -> Result<Answer<A>, String> {
    match (read(name, json)?, status) {
        (answer @ Answer::Done(_), 200)
        | (answer @ Answer::Unknown, 503)
        | (answer @ Answer::Refused(_), 400..) => Ok(answer),
        _ => Err(format!("the status {status} doesn't fit the body")),
    }
}

/// Reads the answer to a call, or one of several answers.
///
/// # Errors
/// Returns the reason if it isn't an answer of the protocol.
pub(super) fn read<A: Message + Default>(name: &str, json: &Value) -> Result<Answer<A>, String> {
    let call = json::call(&format!("/v3/{name}")).ok_or("the call has no JSON form")?;
    if let Some(error) = json.get("error") {
        // In a stream, the error has its own fields.
        let (code, text) = match error {
            Value::Object(error) => (error.get("grpc_code"), error.get("message")),
            text => (json.get("code"), Some(text)),
        };
        let code = code.and_then(Value::as_i64).ok_or("the error has no code")?;
        let text = text.and_then(Value::as_str).unwrap_or_default();
        return Ok(if code == UNAVAILABLE { Answer::Unknown } else { Answer::Refused(text.to_owned()) });
    }
    let result = json.get("result").unwrap_or(json);
    // Every field is optional, so even an empty body would be a valid message.
    result.get("header").ok_or("the response has no header")?;
    let bytes = from_json(call.response, result)?;
    A::decode(bytes.as_slice()).map(Answer::Done).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use raft_etcd::messages::LeaseKeepAliveResponse;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_expected_lack_of_space_is_excused() {
        let is_excused = |error: Error, is_expected| {
            matches!(Answer::<()>::Refused(error.text.into()).excuse_full_disk(is_expected), Answer::Unknown)
        };
        assert!(is_excused(Error::NO_SPACE, true));
        assert!(!is_excused(Error::NO_SPACE, false) && !is_excused(Error::LEASE_NOT_FOUND, true));
    }

    #[test]
    fn the_status_must_fit_the_body() {
        let done = json!({ "result": { "header": {}, "TTL": "2" } });
        let unavailable = json!({ "error": { "grpc_code": 14, "message": "no leader" } });
        let refused = json!({ "error": "permission denied", "code": 7 });
        for (body, right, wrong) in [(done, 200, 503), (unavailable, 503, 200), (refused, 403, 200)] {
            let read = |status| read_first::<LeaseKeepAliveResponse>("lease/keepalive", status, &body);
            assert!(read(right).is_ok() && read(wrong).is_err(), "{body}");
        }
        assert!(read_first::<LeaseKeepAliveResponse>("lease/keepalive", 200, &Value::Null).is_err());
    }
}
