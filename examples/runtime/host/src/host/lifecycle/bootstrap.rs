//! Prepares the data directory of a new cluster's initial voter.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use raft_driver::internal::Bootstrap;
use raft_driver::node::StartError;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::host::handle::SyncBoxed;
use crate::host::settings::Settings;
use crate::transport::identify;

/// The time to wait for the other members if this node's socket is bound already, on the loopback interface.
/// Theirs probably are too, and accept a connection although no node serves it yet.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(300);

impl Settings {
    /// Prepares the data directory for a new cluster whose voters are the `members`. Call this **once on each
    /// of them**, with the same members, while its node isn't running. They elect their first leader once all
    /// have [started](Settings::start). A node that you add later, or that has lost its disk, only starts.
    ///
    /// Make this a command that an operator runs. **Never call it because the directory is empty**, or from a
    /// boot script: after lost disks, that could create a second cluster.
    ///
    /// # Errors
    /// Returns [`StartError::HasCluster`] if the directory or a running member has a cluster already. Returns
    /// another [`StartError`] if the directory is in use, or if a running member refuses this node.
    pub async fn bootstrap(&self) -> Result<(), StartError> {
        self.begin_bootstrap().await
    }

    fn begin_bootstrap(&self) -> SyncBoxed<'_, Result<(), StartError>> {
        Box::pin(self.ask_and_bootstrap())
    }

    async fn ask_and_bootstrap(&self) -> Result<(), StartError> {
        let (node, tls) = (self.for_node(), self.load_tls()?.map(Arc::new));
        let bootstrap = Bootstrap::begin(&node, || self.open_disk())?;
        let limit = if self.has_local_listener() { LOCAL_TIMEOUT } else { Duration::MAX };
        let mut inquiries = JoinSet::new();
        for (id, addr) in node.peers() {
            let (own, tls) = (bootstrap.own.clone(), tls.clone());
            inquiries.spawn(async move {
                let response = match timeout(limit, identify(&own, tls.as_deref(), id, &addr)).await.ok()? {
                    Err(error) if error.kind() != ErrorKind::InvalidData => return None,
                    response => response.map_err(|refusal| refusal.to_string()),
                };
                Some((id, Bootstrap::check_member(id, &addr, response).err()?))
            });
        }
        let objection = inquiries.join_all().await.into_iter().flatten().min_by_key(|(id, _)| *id);
        objection.map_or_else(|| bootstrap.finish(), |(_, error)| Err(error))
    }
}
