//! Status, alarms and backups.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::messages::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, SnapshotResponse, StatusResponse,
};
use raft_etcd::{Code, Error};
use raft_kv::backup;
use raft_kv::command::settings::Setting;
use raft_kv::machine::MAX_ALARMS;
use slog::warn;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::api::{Api, Caller, VERSION};
use super::outlet::Outlet;
use crate::access::Right;

/// The time after which a backup ends if the client doesn't read.
const PATIENCE: Duration = Duration::from_secs(30);
/// The size of the parts of a backup.
const BLOB: usize = 64 << 10;

pub(super) async fn status(api: &Api) -> Result<StatusResponse, Error> {
    let service = &api.service;
    let status = service.node.inspect().await.ok_or(Error::TIMEOUT)?.status;
    let space = service.space();
    let leader = status.leader.filter(|_| !service.node.is_removed());
    let alarms = alarms(api).await.into_iter().map(|member| format!("memberID:{member} alarm:NOSPACE "));
    let leaderless = leader.is_none().then(|| Error::NO_LEADER.to_string());
    let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    Ok(StatusResponse {
        header: api.header(),
        version: VERSION.to_owned(),
        db_size: size(space.data.saturating_add(space.history)),
        db_size_in_use: size(space.data),
        db_size_quota: size(space.limit),
        leader: leader.unwrap_or(0),
        raft_index: status.commit,
        raft_term: status.term,
        raft_applied_index: status.applied,
        errors: alarms.chain(leaderless).collect(),
        is_learner: status.conf_state.learners.contains(&status.id),
        storage_version: "3.5.0".to_owned(),
    })
}

/// Returns the members in whose name the alarm `NOSPACE` holds: those for which a client has raised it, and
/// this one while the store is at its limit or its capacity.
async fn alarms(api: &Api) -> BTreeSet<u64> {
    let is_full = api.service.sizes().await.usage.is_full();
    api.service.store(|machine| {
        let (space, mut members) = (machine.space(), machine.settings().alarms.clone());
        members.extend((is_full || space.data >= space.limit).then_some(api.service.settings.id.get()));
        members
    })
}

/// Lists, raises or disarms the alarm `NOSPACE`. The alarm of a store at its limit ends only with free space.
pub(super) async fn alarm(
    api: &Api,
    caller: &Caller,
    request: &AlarmRequest,
) -> Result<AlarmResponse, Error> {
    let (service, member, deadline) = (&api.service, request.member_id, api.service.deadline());
    if request.action() != AlarmAction::Get {
        caller.needs(Right::Admin)?;
    }
    service.confirm(deadline).await?;
    let is_raised = || service.store(|machine| machine.settings().alarms.contains(&member));
    let members = match (request.action(), request.alarm()) {
        (AlarmAction::Get, AlarmType::None | AlarmType::Nospace) => alarms(api).await,
        (AlarmAction::Activate, AlarmType::Nospace) => {
            service.set(&Setting::Raise(member), deadline).await?;
            if !is_raised() && alarms(api).await.len() >= MAX_ALARMS {
                let text = format!("the alarm was raised for too many members (limit {MAX_ALARMS})");
                return Err(Error::new(Code::ResourceExhausted, text));
            }
            BTreeSet::from([member])
        }
        (AlarmAction::Activate, AlarmType::Corrupt) => {
            let text =
                "raft-kv has no alarm CORRUPT: stop the node, or remove it with `raft-kv member remove`";
            return Err(Error::new(Code::Unimplemented, text));
        }
        (AlarmAction::Deactivate, AlarmType::Nospace) if is_raised() => {
            service.set(&Setting::Disarm(member), deadline).await?;
            BTreeSet::from([member])
        }
        _ => BTreeSet::new(),
    };
    let alarm = |member_id| AlarmMember { member_id, alarm: AlarmType::Nospace as i32 };
    Ok(AlarmResponse { header: api.header(), alarms: members.into_iter().map(alarm).collect() })
}

/// Sends a backup, which `raft-kv restore` reads.
pub(super) async fn snapshot(api: &Api, outlet: &Outlet) -> Result<(), Error> {
    let deadline = api.service.deadline();
    api.service.confirm(deadline).await?;
    let (snapshot, (sender, mut blobs)) = (api.service.backup(deadline).await?, mpsc::channel(1));
    let write = move || backup::write_for_etcd(snapshot, io::BufWriter::with_capacity(BLOB, Blobs(sender)));
    let (written, header) = (crate::task::spawn_blocking(write), api.header());
    let incomplete = |reason: String| {
        warn!(api.service.settings.log, "the backup is incomplete"; "reason" => &reason,
            "remedy" => "repeat the backup");
        Error::new(Code::Internal, reason)
    };
    while let Some(blob) = blobs.recv().await {
        let sent = outlet.send([SnapshotResponse { header, blob, ..SnapshotResponse::default() }]);
        timeout(PATIENCE, sent).await.map_err(|_| incomplete("the client stopped reading".to_owned()))??;
    }
    written.await.flatten().map_err(|error| incomplete(error.to_string()))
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
