//! The calls that have one response.

use bytes::Bytes;
use prost::Message;
use raft_core::ReadMode;
use raft_etcd::messages::{
    AuthenticateRequest, AuthenticateResponse, CompactionRequest, DefragmentResponse, DeleteRangeRequest,
    EnableRequest, LeaseGrantRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, RangeRequest, Request, ResponseHeader,
    TxnRequest, Write, Written,
};
use raft_etcd::wire::{Reply, reply};
use raft_etcd::{Code, Error, check};
use raft_host::ReadError;
use raft_kv::command::etcd;
use raft_kv::machine::{Reading, View};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::leases::seconds;
use super::{AGAIN, Api, Caller};

/// The number of keys that a read visits before writes can go on.
const AT_ONCE: usize = 4_096;

pub(super) fn decode<M: Message + Default>(request: Bytes) -> Result<M, Error> {
    M::decode(request).map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))
}

impl Api {
    /// Starts to count revisions, unless this was done before. Then [`view`](Api::view) works.
    pub(super) async fn enable(&self) -> Result<(), Error> {
        let deadline = Instant::now() + self.server.app.request_timeout;
        while self.server.app.node.read_stale(|machine| machine.view().is_none()) {
            // The nodes of a new cluster learn each other's version within moments.
            if self.server.app.node.command_version() < etcd::SINCE {
                if Instant::now() >= deadline {
                    let text = "not all nodes know etcd's protocol yet: update all of them";
                    return Err(Error::new(Code::Unavailable, text));
                }
                sleep(AGAIN).await;
                continue;
            }
            self.write(&self.own(), Write::Enable(EnableRequest {})).await?;
            self.confirm().await?;
        }
        Ok(())
    }

    /// Reads this node's state.
    pub(super) fn view<T>(&self, read: impl FnOnce(View<'_>) -> T) -> Result<T, Error> {
        self.server.app.node.read_stale(|machine| machine.view().map(read)).ok_or(Error::NO_LEADER)
    }

    /// Applies a write wherever the leader is.
    pub(super) async fn write(&self, caller: &Caller, write: Write) -> Result<Written, Error> {
        let command = etcd::encode_for(write, self.server.app.node.command_version())?;
        if command.len() > self.limit() {
            return Err(Error::REQUEST_TOO_LARGE);
        }
        self.server.apply(command, caller.authorization.clone()).await
    }

    pub(super) async fn unary(&self, method: &str, caller: &Caller, request: Bytes) -> Reply {
        let write = match method {
            "KV/Range" => return self.range(&decode(request)?).await,
            "KV/Put" => Write::Put(decode::<PutRequest>(request)?),
            "KV/DeleteRange" => Write::DeleteRange(decode::<DeleteRangeRequest>(request)?),
            "KV/Txn" => match decode::<TxnRequest>(request)? {
                request if reads_only(&request) => return self.read_txn(&request).await,
                request => Write::Txn(request),
            },
            "KV/Compact" => Write::Compact(decode::<CompactionRequest>(request)?),
            "Lease/LeaseGrant" => Write::LeaseGrant(decode::<LeaseGrantRequest>(request)?),
            "Lease/LeaseRevoke" => Write::LeaseRevoke(decode::<LeaseRevokeRequest>(request)?),
            "Lease/LeaseTimeToLive" => return self.time_to_live(caller, &decode(request)?).await,
            "Lease/LeaseLeases" => return self.leases().await,
            "Cluster/MemberList" => return self.members(caller, &decode(request)?).await,
            "Maintenance/Status" => return self.status().await,
            "Maintenance/Alarm" => return self.alarm(&decode(request)?).await,
            "Maintenance/Defragment" => return Ok(reply(&DefragmentResponse { header: self.header() })),
            "Auth/Authenticate" => return self.authenticate(decode(request)?),
            _ => {
                let text = format!("raft-kv doesn't support {method}; its HTTP API may do what you need");
                return Err(Error::new(Code::Unimplemented, text));
            }
        };
        macro_rules! complete {
            ($written:expr, $($kind:ident)*) => {
                match $written {
                    Written::Enable(header) => reply(&header),
                    $(Written::$kind(mut response) => {
                        self.complete(&mut response.header);
                        reply(&response)
                    })*
                }
            };
        }
        let written = self.write(caller, write).await?;
        Ok(complete!(written, Put DeleteRange Txn LeaseGrant LeaseRevoke Compact))
    }

    /// Returns the header of a response about the present state of this node.
    pub(super) fn header(&self) -> Option<ResponseHeader> {
        let revision = self.view(|view| view.revision()).unwrap_or_default();
        let mut header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        self.complete(&mut header);
        header
    }

    /// Waits until this node's state includes every write that was acknowledged before.
    pub(super) async fn confirm(&self) -> Result<(), Error> {
        let node = &self.server.app.node;
        let deadline = Instant::now() + self.server.app.request_timeout;
        loop {
            let view = node.view();
            match node.confirm_read(ReadMode::Quorum, deadline).await {
                Ok(()) => return Ok(()),
                Err(ReadError::TimedOut) => return Err(Error::TIMEOUT),
                // There is an election. Its end changes the view.
                Err(_) if Instant::now() < deadline => node.changed_from(view, AGAIN).await,
                Err(_) => return Err(Error::NO_LEADER),
            }
        }
    }

    async fn range(&self, request: &RangeRequest) -> Reply {
        check::range(request)?;
        if !request.serializable {
            self.confirm().await?;
        }
        let mut reading = Reading::new(request);
        // Writes go on between the steps.
        while !self.view(|view| view.read(&mut reading, AT_ONCE))?? {
            yield_now().await;
        }
        let mut response = reading.finish();
        self.complete(&mut response.header);
        Ok(reply(&response))
    }

    async fn read_txn(&self, request: &TxnRequest) -> Reply {
        check::txn(request)?;
        self.confirm().await?;
        let mut response = self.view(|view| view.txn(request))??;
        self.complete(&mut response.header);
        Ok(reply(&response))
    }

    async fn time_to_live(&self, caller: &Caller, request: &LeaseTimeToLiveRequest) -> Reply {
        let id = request.id;
        let left = self.server.lease(id, false, caller.authorization.clone()).await?;
        self.confirm().await?;
        let found = self.view(|view| {
            let lease = view.leases().get(&id)?;
            Some((lease.ttl, if request.keys { lease.keys.iter().cloned().collect() } else { Vec::new() }))
        })?;
        let (ttl, (granted_ttl, keys)) = match (left, found) {
            (Some(left), Some(found)) => (seconds(Some(left)), found),
            _ => (-1, (0, Vec::new())),
        };
        Ok(reply(&LeaseTimeToLiveResponse { header: self.header(), id, ttl, granted_ttl, keys }))
    }

    async fn leases(&self) -> Reply {
        self.confirm().await?;
        let leases = self.view(|view| view.leases().keys().map(|id| LeaseStatus { id: *id }).collect())?;
        Ok(reply(&LeaseLeasesResponse { header: self.header(), leases }))
    }

    /// Accepts a token as the password of any user, because etcd's clients can't send one in another way.
    fn authenticate(&self, request: AuthenticateRequest) -> Reply {
        let credentials = self.server.app.credentials.borrow().clone();
        let tokens = credentials.tokens.as_ref().ok_or(Error::AUTH_NOT_ENABLED)?;
        if tokens.right_of(request.password.as_bytes()).is_none() {
            return Err(Error::AUTH_FAILED);
        }
        Ok(reply(&AuthenticateResponse { header: self.header(), token: request.password }))
    }
}

/// Returns whether the log needn't contain a transaction.
fn reads_only(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|operation| match &operation.request {
        Some(Request::RequestRange(_)) | None => true,
        Some(Request::RequestTxn(nested)) => reads_only(nested),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => false,
    })
}
