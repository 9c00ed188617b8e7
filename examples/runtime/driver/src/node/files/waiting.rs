//! A node that can't use its files, during one round of its [repair](crate::repair).

use std::sync::Arc;
use std::time::Duration;

use raft_disk::internal::{Manifest, Marks, Unusable};
use raft_disk::{Disk, GroupId};
use raft_proto::{Message, NodeId};
use slog::{error, warn};

use crate::handshake::hello::{Hello, Purpose};
use crate::handshake::{Identity, Refusal};
use crate::node::error::StartError;
use crate::node::settings::NodeSettings;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;
use crate::repair::{Repair, Wait};

/// The time after which a node reports again why it waits.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

const RESTORED: &str = "the data directory is declared a restored copy (if it is the node's current one, stop \
    the node, remove the setting, and withdraw the declaration by deleting the file RESTORED)";

/// The state of a start, which may take several rounds of a repair.
pub struct Start {
    pub settings: Arc<NodeSettings>,
    /// Whether this start has set the files aside, which it does at most once.
    pub(crate) is_repaired: bool,
    /// Whether a failure was logged, so that the log must also say when the node is well again.
    pub(crate) has_failed: bool,
    reported: Option<(Wait, Duration)>,
}

impl Start {
    pub fn new(settings: Arc<NodeSettings>) -> Start {
        Start { settings, is_repaired: false, has_failed: false, reported: None }
    }

    /// Returns the data directory if the node can use it, or else the cause for a repair.
    ///
    /// # Errors
    /// Returns an error if a repair doesn't help.
    pub(crate) fn examine(
        &self,
        opened: Result<Disk, StartError>,
    ) -> Result<Result<Disk, StartError>, StartError> {
        if opened.as_ref().is_err_and(|error| !error.is_damage()) {
            return opened.map(Ok);
        }
        let marks = self.settings.marks();
        if self.declares_copy(&marks) || marks.is_restored() {
            return Ok(Err(StartError::Options(RESTORED.to_owned())));
        }
        if !self.settings.repairs() {
            return opened.map(Ok);
        }
        if let Some(reason) = marks.damage() {
            return Ok(Err(StartError::NeedsRepair(reason)));
        }
        match opened.and_then(|disk| disk.verify_snapshots().map(|()| disk).map_err(StartError::Disk)) {
            Err(error) if !error.is_damage() => Err(error),
            verified => Ok(verified),
        }
    }

    fn declares_copy(&self, marks: &Marks) -> bool {
        let is_new = |label: &str| marks.manifest().restored() != Some(label);
        let NodeSettings { restored_copy, is_unlabelled_copy, .. } = &*self.settings;
        !self.is_repaired && (*is_unlabelled_copy || restored_copy.as_deref().is_some_and(is_new))
    }
}

/// The end of a round.
enum Verdict {
    SetAside(Manifest),
    /// The fault may have passed.
    TryAgain,
    /// There is no other node to wait for.
    GiveUp,
}

/// A node that runs no group, and only asks its peers whether they work without it.
pub struct Waiting {
    pub(crate) own: Identity,
    pub(crate) cause: StartError,
    start: Start,
    unusable: Unusable,
    repair: Repair,
    verdict: Option<Verdict>,
}

impl Waiting {
    #[cfg(feature = "simulation")]
    pub(crate) fn sets_files_aside(&self) -> bool {
        matches!(self.verdict, Some(Verdict::SetAside(_)))
    }

    /// Locks the directory. The cluster doesn't know one that `is_empty`.
    pub(crate) fn begin(
        start: Start,
        cause: StartError,
        is_empty: bool,
        commands: u32,
    ) -> Result<Waiting, StartError> {
        let (settings, marks) = (&start.settings, start.settings.marks());
        if start.is_repaired {
            return Err(cause);
        }
        if settings.machine_files.is_none() {
            let advice =
                "start the node with `Settings::start`, so that it can set the state machine's files aside";
            return Err(StartError::Options(format!("{cause}: {advice}")));
        }
        let (unusable, manifest) = (marks.lock().map_err(StartError::Disk)?, marks.manifest());
        if start.reported.is_none() {
            error!(settings.log, "this node can't use its files"; "reason" => %cause);
        }
        let verdict = unusable.is_interrupted().then(|| Verdict::SetAside(manifest.clone()));
        if verdict.is_none() && start.declares_copy(&marks) {
            marks.declare_restored().map_err(StartError::Disk)?;
        }
        let directory = unusable.uid().filter(|_| !is_empty);
        let own = settings.identity(directory.unwrap_or_else(|| settings.new_uid()), commands)?;
        let own = Identity { cluster_uid: manifest.cluster(), ..own };
        let repair = Repair::new(own.id, directory, manifest, marks.set_aside().count, settings.new_uid().0);
        Ok(Waiting { own, cause, start, unusable, repair, verdict })
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.own.id
    }

    /// Returns whether the round is over, so that the node must start again.
    pub fn is_over(&self) -> bool {
        self.verdict.is_some()
    }

    /// Returns the identity with which to tell a peer this node's address. It opens no connection for
    /// messages. The real directory may be retired, and the peer would then never learn the address.
    pub fn announcement(&self) -> Identity {
        Identity { directory: self.start.settings.new_uid(), ..self.own.clone() }
    }

    /// Returns the identity to tell a node that connects, or the reason for refusing it.
    pub fn accept(&self, Hello { purpose, from, to, .. }: &Hello) -> Result<Identity, Refusal> {
        if (*purpose, *to, &from.cluster) != (Purpose::Control, self.own.id, &self.own.cluster)
            || !self.repair.admits(from.cluster_uid, from.your_directory)
        {
            return Err(Refusal::InRepair(self.own.id));
        }
        // With another directory, the leader would retire the one that is still in place.
        let directory = from.your_directory.unwrap_or(self.own.directory);
        // Without its manifest, the node would otherwise look empty to a stranger.
        let founding =
            self.own.cluster_uid.is_none() && from.your_directory.is_none() && self.repair.has_had_data();
        Ok(Identity { directory, founding, ..self.own.clone() })
    }

    /// Returns the requests for a peer that has connected.
    pub fn on_connected(&mut self, peer: &Identity) -> Vec<Packet> {
        let list = Packet::Relay(GroupId::FIRST, Relay::ListGroups);
        [list].into_iter().chain(packets(self.repair.requests(peer.id))).collect()
    }

    /// Returns the requests with which to respond to a packet.
    pub fn on_packet(&mut self, from: NodeId, packet: Packet) -> Vec<Packet> {
        match packet {
            Packet::Message(group, message) if message.from == from => {
                packets(self.repair.step(group, &message).map(|request| (group, request)))
            }
            Packet::Relay(_, Relay::Groups(list)) => packets(self.repair.on_groups(from, *list)),
            _ => Vec::new(),
        }
    }

    /// Counts a tick. Returns a report for the operator, if one is due.
    pub(crate) fn tick(&mut self, now: Duration) -> Option<String> {
        if self.is_over() {
            return None;
        }
        self.verdict = Some(match (self.repair.tick(), self.repair.verdict()) {
            (true, _) => Verdict::TryAgain,
            (_, Ok(manifest)) => Verdict::SetAside(manifest),
            (_, Err(Wait::Alone)) if self.start.settings.peers().is_empty() => Verdict::GiveUp,
            (_, Err(why)) => return self.report(why, now),
        });
        None
    }

    pub(crate) fn report(&mut self, why: Wait, now: Duration) -> Option<String> {
        match self.start.reported {
            Some(_) if why == Wait::Listening => return None,
            Some((last, _)) if last != why => {
                error!(self.start.settings.log, "the repair waits"; "reason" => %why)
            }
            Some((_, at)) if now.saturating_sub(at) < REMINDER_INTERVAL => return None,
            Some(_) | None => {}
        }
        self.start.reported = Some((why, now));
        Some(self.describe())
    }

    pub(crate) fn describe(&self) -> String {
        let why = self.start.reported.map_or(Wait::Listening, |(why, _)| why);
        format!("the repair waits: {why}. Its cause: {}", self.cause)
    }

    /// Carries out the verdict, and frees the directory for the next attempt.
    pub(crate) fn finish(self) -> Result<Start, StartError> {
        let Waiting { mut start, cause, unusable, verdict, .. } = self;
        start.has_failed = true;
        let mut manifest = match verdict {
            Some(Verdict::SetAside(manifest)) => manifest,
            Some(Verdict::GiveUp) => return Err(cause),
            Some(Verdict::TryAgain) | None => return Ok(start),
        };
        let NodeSettings { restored_copy, machine_files, log, .. } = &*start.settings;
        if let Some(label) = restored_copy {
            manifest.set_restored(label);
        }
        let machine_files = machine_files.as_deref().unwrap_or_default();
        let path = unusable.set_aside(&manifest, machine_files).map_err(StartError::Disk)?;
        warn!(log, "set the files aside"; "to" => %path.display());
        Ok(Start { is_repaired: true, ..start })
    }
}

fn packets(messages: impl IntoIterator<Item = (GroupId, Message)>) -> Vec<Packet> {
    messages.into_iter().map(|(group, message)| Packet::Message(group, message)).collect()
}
