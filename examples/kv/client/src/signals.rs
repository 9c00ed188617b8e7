use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Exit;

/// Handlers for Ctrl-C (SIGINT) and SIGTERM.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the handlers. From now on these signals don't end the process.
    ///
    /// # Errors
    /// Returns an error if a handler can't be installed.
    pub fn listen() -> Result<Signals, Exit> {
        let listen =
            |kind| signal(kind).map_err(|error| Exit::failed(format!("can't listen for signals: {error}")));
        Ok(Signals {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal and returns its description.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "interrupted",
            _ = self.terminate.recv() => "terminated",
        }
    }
}
