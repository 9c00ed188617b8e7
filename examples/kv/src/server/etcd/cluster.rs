//! Members, status and backups.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::messages::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Member, MemberListRequest,
    MemberListResponse, SnapshotResponse, StatusResponse,
};
use raft_etcd::wire::{Reply, reply};
use raft_etcd::{Code, Error};
use raft_kv::backup;
use raft_kv::machine::MAX_DATA;
use raft_proto::NodeId;
use slog::warn;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{Api, Caller, VERSION};

/// The time after which a backup ends if the client doesn't read.
const PATIENCE: Duration = Duration::from_secs(30);
/// The size of the parts of a backup.
const BLOB: usize = 64 << 10;

impl Api {
    pub(super) async fn members(&self, caller: &Caller, request: &MemberListRequest) -> Reply {
        if request.linearizable {
            self.confirm().await?;
        }
        let node = &self.server.app.node;
        let status = node.status().await.ok_or(Error::TIMEOUT)?;
        let links = node.links();
        let mut ids: Vec<(u64, bool)> =
            [(&status.conf_state.voters, false), (&status.conf_state.learners, true)]
                .into_iter()
                .flat_map(|(ids, is_learner)| ids.iter().map(move |id| (*id, is_learner)))
                .collect();
        ids.sort_unstable();
        let mut members = Vec::new();
        for (id, is_learner) in ids {
            let url = match NodeId::new(id) {
                Some(id) => self.server.etcd_url(id, caller.authorization.clone()).await,
                None => None,
            };
            let link = links.iter().find(|link| link.id == id);
            let peer =
                link.map_or_else(|| Some(self.server.app.raft_addr.clone()), |it| it.raft_addr.clone());
            members.push(Member {
                id,
                name: format!("node-{id}"),
                peer_urls: peer.map(|addr| format!("http://{addr}")).into_iter().collect(),
                client_urls: url.into_iter().collect(),
                is_learner,
            });
        }
        Ok(reply(&MemberListResponse { header: self.header(), members }))
    }

    pub(super) async fn status(&self) -> Reply {
        let status = self.server.app.node.status().await.ok_or(Error::TIMEOUT)?;
        let (keys, history) = self.view(|view| view.sizes())?;
        let is_full = self.view(|view| view.is_full())?;
        let alarm = is_full.then(|| "alarm:NOSPACE ".to_owned());
        let leaderless = status.leader.is_none().then(|| Error::NO_LEADER.to_string());
        let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        Ok(reply(&StatusResponse {
            header: self.header(),
            version: VERSION.to_owned(),
            db_size: size(keys.saturating_add(history)),
            db_size_in_use: size(keys),
            db_size_quota: size(MAX_DATA),
            leader: status.leader.unwrap_or(0),
            raft_index: status.commit,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors: alarm.into_iter().chain(leaderless).collect(),
            is_learner: status.conf_state.learners.contains(&status.id),
            storage_version: "3.5.0".to_owned(),
        }))
    }

    /// Answers a request about alarms. The only one is that the store has reached its limit, which ends by
    /// itself once there is space.
    pub(super) async fn alarm(&self, request: &AlarmRequest) -> Reply {
        self.confirm().await?;
        let is_full = self.view(|view| view.is_full())?;
        let is_wanted = request.alarm() != AlarmType::Corrupt && request.action() == AlarmAction::Get;
        let alarm = AlarmMember { member_id: self.server.app.id.get(), alarm: AlarmType::Nospace as i32 };
        let alarms = (is_full && is_wanted).then_some(alarm).into_iter().collect();
        Ok(reply(&AlarmResponse { header: self.header(), alarms }))
    }
}

/// Sends a backup, which `raft-kv restore` reads.
pub(super) fn snapshot(api: &Arc<Api>, replies: mpsc::Sender<Reply>) {
    let (api, runtime) = (api.clone(), Handle::current());
    tokio::task::spawn_blocking(move || {
        if let Err(error) = runtime.block_on(api.confirm()) {
            let _ = replies.try_send(Err(error));
            return;
        }
        let send = |blob: Bytes| {
            let response = SnapshotResponse { header: api.header(), blob, ..SnapshotResponse::default() };
            let sent = async { timeout(PATIENCE, replies.send(Ok(reply(&response)))).await };
            matches!(runtime.block_on(sent), Ok(Ok(())))
        };
        let to = io::BufWriter::with_capacity(BLOB, Blobs(send));
        if let Err(error) = backup::write_for_etcd(api.server.app.node.snapshot(), to) {
            warn!(api.server.app.log, "the backup is incomplete"; "reason" => %error);
            let _ = replies.try_send(Err(Error::new(Code::Internal, error.to_string())));
        }
    });
}

/// Sends everything that is written to it in parts.
struct Blobs<F>(F);

impl<F: Fn(Bytes) -> bool> Write for Blobs<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0(Bytes::copy_from_slice(bytes)) {
            Ok(bytes.len())
        } else {
            Err(io::Error::other("the client closed the connection or stopped reading"))
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
