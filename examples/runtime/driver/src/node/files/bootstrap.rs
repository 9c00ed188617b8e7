//! Decides whether a node may begin a cluster: at its bootstrap, and again at its first start.

use std::collections::BTreeSet;

use raft_disk::{Disk, LogReader};
use raft_proto::{ConfState, NodeId};

use crate::handshake::{Finding, FirstStart, Identity};
use crate::node::error::StartError;
use crate::node::settings::NodeSettings;

impl NodeSettings {
    /// Prepares the data directory for a new cluster whose voters are the `members`. Call this **once on each
    /// of them**, with the same members, while its node isn't running. They elect their first leader once all
    /// have [started](crate::node::Node::start). A node that you add later, or that has lost its disk, only starts.
    ///
    /// A single voter takes no write in the first two seconds of its first start, so that the members of a
    /// cluster that it has lost can stop it.
    ///
    /// Make this a command that an operator runs. **Never call it because the directory is empty**, or from a
    /// boot script: after lost disks, that could create a second cluster.
    ///
    /// # Errors
    /// Returns [`StartError::HasCluster`] if the directory belongs to a cluster, and another [`StartError`]
    /// if it is in use, or if the members lack this node.
    pub fn bootstrap(&self) -> Result<(), StartError> {
        Bootstrap::begin(self, || self.open_disk())?.finish()
    }

    /// Returns the voters of a new cluster: the members, or this node if none is listed.
    #[doc(hidden)]
    pub fn initial_voters(&self) -> Result<ConfState, StartError> {
        let node = self.node()?;
        if !self.members.is_empty() && !self.members.contains_key(&self.id) {
            return Err(StartError::Options(format!(
                "a new cluster needs the same list of members on each of them, and node {node} is missing in its own: \
                 add it, or let the node join the others' cluster"
            )));
        }
        Ok(ConfState::of_voters(self.peers().into_keys().chain([node]).collect::<BTreeSet<NodeId>>()))
    }
}

/// An unused data directory that is about to get its voters. A runtime may ask the members meanwhile.
#[doc(hidden)]
pub struct Bootstrap {
    /// The identity with which to ask them.
    pub own: Identity,
    disk: Disk,
    voters: ConfState,
}

/// The beginning of each refusal.
const REFUSED: &str = "can't bootstrap a cluster";

#[doc(hidden)]
impl Bootstrap {
    pub fn begin(
        settings: &NodeSettings,
        open: impl FnOnce() -> Result<Disk, StartError>,
    ) -> Result<Bootstrap, StartError> {
        let (voters, own) = (settings.initial_voters()?, settings.identity(settings.new_uid(), 0)?);
        if settings.restored_copy.is_some() || settings.is_unlabelled_copy {
            let why = "a new directory is no restored copy: remove that setting";
            return Err(StartError::Options(format!("{REFUSED}: {why}")));
        }
        let disk = open()?;
        disk.writer
            .check_bootstrap(&voters)
            .map_err(|refusal| StartError::HasCluster(refusal.to_string()))?;
        Ok(Bootstrap { own, disk, voters })
    }

    /// Checks the identity of a running member, or its refusal.
    pub fn check_member(
        id: NodeId,
        addr: &str,
        response: Result<Identity, String>,
    ) -> Result<(), StartError> {
        match response {
            Ok(peer) if Finding::of_accepting(&peer) != Finding::HasCluster => Ok(()),
            Ok(_) => Err(StartError::HasCluster(format!(
                "{REFUSED}: node {id} at {addr} has one already. Just start this node"
            ))),
            Err(why) => Err(StartError::Options(format!(
                "{REFUSED}: node {id} at {addr} may have one already, and responds: {why}"
            ))),
        }
    }

    pub fn finish(mut self) -> Result<(), StartError> {
        self.disk.writer.bootstrap(self.voters).map_err(StartError::Disk)
    }
}

/// Returns the voters of a directory that is bootstrapped, but has no entry yet.
fn unstarted_voters(log: &LogReader) -> Option<Vec<NodeId>> {
    let voters = log.initial_state().1.voters;
    (log.last_index().is_zero() && !voters.is_empty()).then_some(voters)
}

/// Returns the greeting that a node needs if it could begin a cluster without the listed members.
pub(crate) fn greeting(settings: &NodeSettings, disk: &Disk) -> FirstStart {
    let members = settings.peers().into_keys().collect();
    if disk.snapshots.marks().is_unstarted() {
        // It waits for no former peers, because in a drill they still serve.
        return FirstStart::new(NodeId::new(settings.id), members, settings.tick);
    }
    let lone_voter = match unstarted_voters(&disk.reader).as_deref() {
        Some([only]) if only.get() == settings.id => Some(*only),
        Some(_) if settings.vouch => None,
        _ => return FirstStart::default(),
    };
    let greeting = FirstStart::new(lone_voter, members, settings.tick);
    let has_address = settings.advertise.is_some() || settings.members.contains_key(&settings.id);
    if settings.await_former_peers.unwrap_or(has_address) {
        greeting.await_claims(settings.tick)
    } else {
        greeting
    }
}

/// Lets only one of the listed members begin a cluster from existing data. Unlike the greeting, this also
/// holds for members that can't reach each other.
pub(crate) fn check_restored_start(settings: &NodeSettings, disk: &Disk) -> Result<(), StartError> {
    let (marks, dir) = (disk.snapshots.marks(), settings.data_dir.display());
    match settings.members.range(..settings.id).next().filter(|_| marks.needs_lowest_id()) {
        Some((lowest, _)) => Err(StartError::Options(format!(
            "{dir} begins a cluster of its own, so only one node may restore, recover or import. If node {lowest} or \
             another has done that, move this directory aside and join. Otherwise list only this node at its \
             first start"
        ))),
        None => Ok(()),
    }
}
