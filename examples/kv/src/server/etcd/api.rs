//! The parts that all calls share: the caller's rights, the headers of responses, and etcd's errors.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use prost::Message;
use raft_core::ReadError;
use raft_etcd::messages::ResponseHeader;
use raft_etcd::{Code, Error};
use raft_host::WriteError;

use super::timeout::{self, ClientDeadline};
use crate::access::{Certificate, Denied, Identity, Right};
use crate::server::error::Error as Unserved;
use crate::server::service::Service;

/// The version of etcd whose protocol this is. Clients test it for features, and kubeadm for its age.
pub(super) const VERSION: &str = "3.5.30";
/// The version of a cluster of such members.
pub(super) const CLUSTER_VERSION: &str = "3.5.0";
/// The error for a request that needs more than [`Caller::only_reads`] allows.
pub(super) const NOT_POST: Error =
    Error { code: Code::Unimplemented, text: Cow::Borrowed("the method isn't allowed; use POST") };

/// Answers calls.
pub(in crate::server) struct Api {
    pub(super) service: Arc<Service>,
    /// The hash of the cluster's name.
    named_id: u64,
    cluster_id: OnceLock<u64>,
    /// The interval of reports to watches that have no events.
    pub(super) progress_interval: Duration,
}

impl Api {
    /// Creates the API. `cluster` is the name of the cluster.
    pub(in crate::server) fn new(
        service: Arc<Service>,
        cluster: &str,
        progress_interval: Duration,
    ) -> Arc<Api> {
        let named_id = xxhash_rust::xxh3::xxh3_64(cluster.as_bytes());
        Arc::new(Api { service, named_id, cluster_id: OnceLock::new(), progress_interval })
    }

    /// Returns the id of the cluster, which is fixed once the store counts revisions.
    fn cluster_id(&self) -> Option<u64> {
        if let Some(known) = self.cluster_id.get() {
            return Some(*known);
        }
        let node = &self.service.node;
        let shows_identity =
            self.service.store(|machine| machine.view().map(|_| machine.shows_identity()))?;
        let id = if shows_identity { node.cluster_uid()?.0 } else { self.named_id };
        Some(*self.cluster_id.get_or_init(|| id))
    }

    /// Adds the node and its term to the header of a response. Without a header, the revision is 0.
    pub(super) fn complete(&self, header: &mut Option<ResponseHeader>) {
        let header = header.get_or_insert_default();
        header.cluster_id = self.cluster_id().unwrap_or(0);
        header.member_id = self.service.settings.id.get();
        header.raft_term = self.service.node.view().term.get();
    }

    /// Returns the header of a response about this revision.
    pub(super) fn header_at(&self, revision: i64) -> Option<ResponseHeader> {
        let mut header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        self.complete(&mut header);
        header
    }

    /// Returns the header of a response about the present state of this node.
    pub(super) fn header(&self) -> Option<ResponseHeader> {
        self.header_at(self.service.view(|view| view.revision()).unwrap_or_default())
    }
}

/// The client that makes a call.
pub(super) struct Caller {
    token: Option<Bytes>,
    certified: Option<Arc<Certificate>>,
    /// Its right when the call arrived.
    right: Result<Right, Denied>,
    /// Whether it wants an error instead of waiting for a leader.
    pub(super) needs_leader: bool,
    /// Whether its request must change nothing, whatever its right.
    pub(super) only_reads: bool,
    /// The time for which it waits.
    pub(super) timeout: Option<Duration>,
    /// The time at which it gives up, if that is before the server's own timeout.
    pub(super) deadline: Option<ClientDeadline>,
}

impl Caller {
    /// Identifies a client by its headers, and its certificate.
    pub(super) fn new(service: &Service, certified: Option<Arc<Certificate>>, headers: &HeaderMap) -> Caller {
        // etcd's clients send the token alone, as they got it.
        let sent = headers.get("token").or_else(|| headers.get(header::AUTHORIZATION));
        let token = sent.map(|sent| sent.as_bytes().strip_prefix(b"Bearer ").unwrap_or(sent.as_bytes()));
        let has = |name| headers.get(name).is_some_and(|value| value == "true");
        let waits = headers.get("grpc-timeout").and_then(|value| timeout::parse(value.as_bytes()));
        Caller {
            right: service.right_of(Identity { token, certified: certified.as_deref() }),
            token: token.map(Bytes::copy_from_slice),
            certified,
            needs_leader: has("hasleader") || has("grpc-metadata-hasleader"),
            only_reads: false,
            timeout: waits,
            deadline: waits.filter(|it| *it < service.settings.request_timeout).map(ClientDeadline::after),
        }
    }

    pub(super) fn identity(&self) -> Identity<'_> {
        Identity { token: self.token.as_deref(), certified: self.certified.as_deref() }
    }

    /// Checks that the client has a right.
    pub(super) fn needs(&self, needed: Right) -> Result<(), Error> {
        if self.only_reads && needed > Right::Read {
            return Err(NOT_POST);
        }
        Ok(self.right?.allows(needed)?)
    }
}

pub(super) fn decode<M: Message + Default>(request: Bytes) -> Result<M, Error> {
    M::decode(request).map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Error {
        match denied {
            Denied::NoToken => Error::USER_EMPTY,
            Denied::UnknownToken => Error::INVALID_AUTH_TOKEN,
            Denied::Insufficient => Error::PERMISSION_DENIED,
        }
    }
}

impl From<Unserved> for Error {
    fn from(error: Unserved) -> Error {
        match error {
            Unserved::Refused(error) => error,
            Unserved::NoData => Error::new(Code::Unavailable, error.to_string()),
            Unserved::Removed => Error::MEMBER_REMOVED,
            Unserved::Busy | Unserved::Write(WriteError::Overloaded) => Error::TOO_MANY_REQUESTS,
            Unserved::Full | Unserved::NoRoom(_) | Unserved::Write(WriteError::DiskFull) => Error::NO_SPACE,
            Unserved::Write(WriteError::TooLarge { .. }) => Error::REQUEST_TOO_LARGE,
            Unserved::Read(ReadError::TimedOut) => Error::TIMEOUT,
            Unserved::NoLeader(_)
            | Unserved::Read(_)
            | Unserved::Write(WriteError::NotProposed(_) | WriteError::Superseded { .. }) => Error::NO_LEADER,
            Unserved::Write(_) => Error::TIMEOUT_LEADER_FAILED,
        }
    }
}
