//! Members, status and backups.

use std::future::pending;
use std::io::{self, Write};
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use raft_core::ReadMode;
use raft_etcd::messages::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Member, MemberListRequest,
    MemberListResponse, SnapshotResponse, StatusResponse,
};
use raft_etcd::{Code, Error};
use raft_kv::backup;
use raft_kv::machine::MAX_DATA;
use raft_proto::NodeId;
use slog::warn;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::api::{Api, Caller, VERSION};
use super::outlet::Outlet;
use crate::access::Right;
use crate::server::peers::Outgoing;

/// The time after which a backup ends if the client doesn't read.
const PATIENCE: Duration = Duration::from_secs(30);
/// The size of the parts of a backup.
const BLOB: usize = 64 << 10;
/// The time limit for asking a node for its URL.
const URL: Duration = Duration::from_millis(500);

pub(super) async fn members(
    api: &Api,
    caller: &Caller,
    request: &MemberListRequest,
) -> Result<MemberListResponse, Error> {
    let service = &api.service;
    if request.linearizable {
        service.confirm(ReadMode::Quorum, service.deadline()).await?;
    }
    let status = service.node.status().await.ok_or(Error::TIMEOUT)?;
    let links = service.node.links();
    let mut ids: Vec<(u64, bool)> = [(&status.conf_state.voters, false), (&status.conf_state.learners, true)]
        .into_iter()
        .flat_map(|(ids, is_learner)| ids.iter().map(move |id| (*id, is_learner)))
        .collect();
    ids.sort_unstable();
    let mut members = Vec::new();
    for (id, is_learner) in ids {
        let link = links.iter().find(|link| link.id == id);
        let peer = link.map_or_else(|| Some(service.settings.raft_addr.clone()), |it| it.raft_addr.clone());
        members.push(Member {
            id,
            name: format!("node-{id}"),
            peer_urls: peer.map(|addr| format!("http://{addr}")).into_iter().collect(),
            client_urls: client_url(api, caller, id).await.into_iter().collect(),
            is_learner,
        });
    }
    Ok(MemberListResponse { header: api.header(), members })
}

/// Returns the URL at which clients reach a node, if it has one and responds.
async fn client_url(api: &Api, caller: &Caller, id: u64) -> Option<String> {
    let (service, id) = (&api.service, NodeId::new(id)?);
    if id == service.settings.id {
        return service.settings.etcd_url.clone();
    }
    let credentials = service.settings.credentials.borrow().clone();
    let token = credentials.tokens.as_ref().and_then(|tokens| {
        let sent = caller.identity().token.filter(|sent| tokens.right_of(sent).is_some());
        sent.or(tokens.with_right(Right::Read))
    });
    let request = Outgoing::new(Method::GET, "/etcd/url".to_owned(), token, Instant::now() + URL);
    let response = service.peers.send(&service.node.service_addr(id)?, &request, pending()).await.ok()?;
    let url = String::from_utf8(response.body().to_vec()).ok()?;
    Some(url).filter(|url| response.status().is_success() && !url.is_empty())
}

pub(super) async fn status(api: &Api) -> Result<StatusResponse, Error> {
    let service = &api.service;
    let status = service.node.status().await.ok_or(Error::TIMEOUT)?;
    let ((keys, history), is_full) = service.view(|view| (view.sizes(), view.is_full()))?;
    let leader = status.leader.filter(|_| !service.is_removed());
    let alarm = is_full.then(|| "alarm:NOSPACE ".to_owned());
    let leaderless = leader.is_none().then(|| Error::NO_LEADER.to_string());
    let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    Ok(StatusResponse {
        header: api.header(),
        version: VERSION.to_owned(),
        db_size: size(keys.saturating_add(history)),
        db_size_in_use: size(keys),
        db_size_quota: size(MAX_DATA),
        leader: leader.unwrap_or(0),
        raft_index: status.commit,
        raft_term: status.term,
        raft_applied_index: status.applied,
        errors: alarm.into_iter().chain(leaderless).collect(),
        is_learner: status.conf_state.learners.contains(&status.id),
        storage_version: "3.5.0".to_owned(),
    })
}

/// Answers a request about alarms. The only one is that the store has reached its limit, which ends by itself
/// once there is space.
pub(super) async fn alarm(api: &Api, request: &AlarmRequest) -> Result<AlarmResponse, Error> {
    let service = &api.service;
    service.confirm(ReadMode::Quorum, service.deadline()).await?;
    let is_full = service.view(|view| view.is_full())?;
    let is_wanted = request.alarm() != AlarmType::Corrupt && request.action() == AlarmAction::Get;
    let alarm = AlarmMember { member_id: service.settings.id.get(), alarm: AlarmType::Nospace as i32 };
    Ok(AlarmResponse {
        header: api.header(),
        alarms: (is_full && is_wanted).then_some(alarm).into_iter().collect(),
    })
}

/// Sends a backup, which `raft-kv restore` reads.
pub(super) async fn snapshot(api: &Api, outlet: &Outlet) -> Result<(), Error> {
    let deadline = api.service.deadline();
    api.service.confirm(ReadMode::Quorum, deadline).await?;
    let (snapshot, (sender, mut blobs)) = (api.service.backup(deadline).await?, mpsc::channel(1));
    let write = move || backup::write_for_etcd(snapshot, io::BufWriter::with_capacity(BLOB, Blobs(sender)));
    let (written, header) = (tokio::task::spawn_blocking(write), api.header());
    let incomplete = |reason: String| {
        warn!(api.service.settings.log, "the backup is incomplete"; "reason" => &reason);
        Error::new(Code::Internal, reason)
    };
    while let Some(blob) = blobs.recv().await {
        let sent = outlet.send([SnapshotResponse { header, blob, ..SnapshotResponse::default() }]);
        timeout(PATIENCE, sent).await.map_err(|_| incomplete("the client stopped reading".to_owned()))??;
    }
    let written = written.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    written.map_err(|error| incomplete(error.to_string()))
}

/// Sends everything that is written to it in parts.
struct Blobs(mpsc::Sender<Bytes>);

impl Write for Blobs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map(|()| bytes.len()).map_err(|_| io::Error::other("the stream has ended"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
