//! Prepares the data directory of a new cluster's initial voter.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use raft_driver::internal::new_uid;
use raft_proto::{ConfState, NodeId};

use super::assemble::{identity, unstarted_voters};
use super::error::StartError;
use super::settings::Settings;
use crate::transport::identify;

impl Settings {
    /// Prepares the data directory for a new cluster whose voters are the `members`. Call this **once on each
    /// of them**, with the same members, while its node isn't running. They elect their first leader once all
    /// have [started](Settings::start). A node that you add later, or that has lost its disk, only starts.
    ///
    /// Make this a command that an operator runs. **Never call it because the directory is empty**, or from a
    /// boot script: after lost disks, that could create a second cluster.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the directory is in use or belongs to a cluster, or if a member that is
    /// running has a cluster already.
    pub async fn bootstrap(&self) -> Result<(), StartError> {
        let (voters, tls) = (self.initial_voters()?, self.load_tls()?);
        let refused = |why: String| Err(StartError::Options(format!("can't bootstrap a cluster: {why}")));
        if self.is_restored_copy {
            return refused("a new directory is no restored copy: remove that setting".to_owned());
        }
        let mut disk = self.open_disk()?;
        if let Some(stored) = unstarted_voters(&disk.reader).filter(|stored| *stored != voters.voters) {
            let stored: Vec<u64> = stored.iter().map(|id| id.get()).collect();
            return refused(format!(
                "{} belongs to one already, with the voters {stored:?}. If that list is wrong and no node has \
                 served a write, delete the directory on each node and bootstrap again",
                self.data_dir.display()
            ));
        }
        if !disk.writer.is_unused() {
            return refused(format!(
                "{} belongs to one already. Just start this node",
                self.data_dir.display()
            ));
        }
        let addr = self.advertise.as_ref().or(self.members.get(&self.id)).unwrap_or(&self.listen);
        let own = identity(self, addr.clone(), new_uid(), 0)?;
        for (id, addr) in self.peers() {
            match identify(&own, tls.as_ref(), id, &addr).await {
                Ok(peer) if peer.cluster_uid.is_some() => {
                    return refused(format!("node {id} at {addr} has one already. Just start this node"));
                }
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    return refused(format!(
                        "node {id} at {addr} may have one already, and responds: {error}"
                    ));
                }
                Ok(_) | Err(_) => {}
            }
        }
        disk.writer.bootstrap(voters).map_err(StartError::Disk)
    }

    /// Returns the voters of a new cluster: the members, or this node if none is listed.
    pub(super) fn initial_voters(&self) -> Result<ConfState, StartError> {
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
