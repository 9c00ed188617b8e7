//! Catches SIGHUP, which asks a server to reload its settings and must not end one that is starting.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Exit;

/// The handler of SIGHUP. It keeps a signal that arrives before the server can reload its settings.
pub(crate) struct Hangup(pub(super) Signal);

impl Hangup {
    /// Installs the handler for the rest of the process.
    ///
    /// # Errors
    /// Returns an error if the process lacks the resources for that.
    pub(crate) fn catch() -> Result<Hangup, Exit> {
        // Signals belong to the process, so the server's own runtime delivers this one later.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let caught = runtime.and_then(|runtime| runtime.block_on(async { signal(SignalKind::hangup()) }));
        caught.map(Hangup).map_err(|error| Exit::failed(format!("can't listen for signals: {error}")))
    }
}
