//! Collects the log lines of a node.

use std::sync::{Arc, Mutex};

use raft_host::Settings;
use raft_host::logging::{self, Level};

use super::waits::until;

#[derive(Default)]
pub(super) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(super) fn attach(&self, settings: &mut Settings) {
        let lines = self.0.clone();
        settings.log = logging::with(Level::Info, move |_, line| lines.lock().unwrap().push(line.to_owned()));
    }

    /// Returns the number of lines that contain all of these texts.
    pub(super) fn count(&self, texts: &[&str]) -> usize {
        self.0.lock().unwrap().iter().filter(|line| texts.iter().all(|text| line.contains(text))).count()
    }

    pub(super) async fn shows(&self, texts: &[&str]) {
        until(&texts.join(" "), async || self.count(texts) > 0).await;
    }
}
