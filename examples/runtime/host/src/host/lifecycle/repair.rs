//! Connects a node that waits for its [repair](raft_driver::repair) with its peers and the clock.

use std::pin::pin;
use std::sync::Arc;

use raft_driver::internal::{Effect, Engine};
use raft_driver::node::{StartError, uptime};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::host::settings::Settings;
use crate::transport::Observer;

/// Runs the node until its round is over, and it must start again.
pub(crate) async fn run_round(
    node: &mut Engine,
    settings: &Settings,
    listener: &TcpListener,
) -> Result<(), StartError> {
    let Some(id) = node.waiting_mut().map(|waiting| waiting.id()) else { return Ok(()) };
    let (questions, mut asked) = mpsc::channel(1);
    let (tls, peers, log) = (settings.load_tls()?, settings.peers(), settings.log.clone());
    let observer = Arc::new(Observer { id, tls, peers, questions, log });
    let mut connections = pin!(observer.run(listener));
    loop {
        node.turn(uptime(), None).map_err(|failure| StartError::Options(failure.to_string()))?;
        while let Some(effect) = node.next_effect() {
            if let (Effect::RepairWaits(reason), Some(report)) = (effect, &settings.on_repair_wait) {
                report.0(&reason);
            }
        }
        let pause = node.next_turn().saturating_sub(uptime());
        let Some(waiting) = node.waiting_mut().filter(|waiting| !waiting.is_over()) else { return Ok(()) };
        tokio::select! {
            () = &mut connections => {}
            Some(question) = asked.recv() => question(waiting),
            () = sleep(pause) => {}
        }
    }
}
