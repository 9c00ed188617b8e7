//! Three server processes, their logs and a client.

use std::path::Path;
use std::time::Duration;

use raft_kv_client::client::{Answer, Ask, Client};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::checks;
use super::logs::{Event, LogFile, Logs, Mark};
use super::report::{Failure, Report, phrase};
use crate::cluster::Cluster;

/// Timeout for any expected event. Generous, because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(45);
/// How much longer than the server's timeout the client waits.
const GRACE: Duration = Duration::from_secs(20);
/// The interval for checking the logs.
const POLL: Duration = Duration::from_millis(10);

/// The nodes of every scenario.
pub(super) const NODES: [u64; 3] = [1, 2, 3];

/// The servers' settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) tick_ms: u64,
    pub(super) election_ticks: u64,
    pub(super) pre_vote: bool,
}

/// The servers, logs and client of a scenario.
pub(super) struct Stage {
    pub(super) report: Report,
    pub(super) setup: Setup,
    pub(super) logs: Logs,
    cluster: Cluster,
    files: [LogFile; 3],
    client: Client,
}

impl Stage {
    /// Bootstraps three servers. None is started yet.
    ///
    /// # Errors
    /// Returns an error if no ports are free, or if the data directories can't be created.
    pub(super) fn new(dir: &Path, setup: Setup, report: Report) -> Result<Stage, Failure> {
        let mut cluster = Cluster::local(NODES.len() as u64, dir)?;
        // The nodes vouch because the cluster is new, and some scenarios start with only a part of it.
        cluster.use_raft_kv(None, &["--cluster-id", "scenario", "--log-level", "trace", "--vouch"]);
        cluster.bootstrap()?;
        let files = NODES.map(|id| LogFile::new(cluster[id].dir.join("log.jsonl")));
        let client = Client::for_restarts(None, None).map_err(Failure::trouble)?.with_grace(GRACE);
        Ok(Stage { report, setup, logs: Logs::default(), cluster, files, client })
    }

    /// Starts servers and waits until their logs confirm it.
    ///
    /// # Errors
    /// Returns an error if they don't start in time.
    pub(super) async fn start(&mut self, ids: &[u64]) -> Result<(), Failure> {
        let mark = self.logs.mark();
        for id in ids {
            let node = &mut self.cluster[*id];
            node.set_argument("--tick-ms", self.setup.tick_ms.to_string());
            node.set_argument("--election-ticks", self.setup.election_ticks.to_string());
            node.set_argument("--pre-vote", self.setup.pre_vote.to_string());
            node.start()?;
        }
        let started = self
            .until("the servers to start", |logs| {
                let start =
                    |id: &u64| logs.of(*id, &mark).iter().find(|event| event.msg == "server starting");
                ids.iter().map(|id| start(id).cloned()).collect::<Option<Vec<Event>>>()
            })
            .await?;
        started.iter().for_each(|event| self.report.event(event));
        Ok(())
    }

    /// Kills servers, like `kill -9`.
    pub(super) fn kill(&mut self, ids: &[u64]) {
        for server in self.cluster.nodes.iter_mut().filter(|server| ids.contains(&server.id)) {
            let pid = server.pid().unwrap_or(0);
            server.kill();
            self.report.note("scenario", format!("kill -9 of node {} (process {pid})", server.id));
        }
    }

    /// Reads new lines of the logs.
    ///
    /// # Errors
    /// Returns an error if a server has ended unexpectedly or a log can't be read.
    pub(super) fn refresh(&mut self) -> Result<(), Failure> {
        self.cluster.check_running()?;
        for (id, file) in NODES.into_iter().zip(&mut self.files) {
            let unreadable = |error| Failure::trouble(format!("can't read the log of node {id}: {error}"));
            for line in file.read().map_err(unreadable)? {
                self.logs.add(id, &line).map_err(Failure::trouble)?;
            }
        }
        Ok(())
    }

    /// Waits until `look` finds something in the logs, and returns it.
    ///
    /// # Errors
    /// Returns an error if that takes too long.
    pub(super) async fn until<T>(
        &mut self,
        expected: &str,
        mut look: impl FnMut(&Logs) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.refresh()?;
            if let Some(found) = look(&self.logs) {
                return Ok(found);
            }
            if Instant::now() >= deadline {
                return Err(Failure::new(
                    format!("{expected} within {} s", PATIENCE.as_secs()),
                    self.recent(),
                ));
            }
            sleep(POLL).await;
        }
    }

    /// Waits for an event of a node after a position in the logs.
    ///
    /// # Errors
    /// Returns an error if that takes too long.
    pub(super) async fn until_event(
        &mut self,
        expected: &str,
        node: u64,
        since: &Mark,
        is_it: impl Fn(&Event) -> bool,
    ) -> Result<(), Failure> {
        self.until(expected, |logs| logs.of(node, since).iter().any(&is_it).then_some(())).await
    }

    /// Describes the last events, except for messages.
    fn recent(&self) -> String {
        let all = self.logs.all(&Mark::default());
        let shown = all.iter().rev().filter(|event| event.msg != "send" && event.msg != "receive");
        let lines: Vec<String> =
            shown.take(5).map(|event| format!("node {}: {}", event.node, phrase(event))).collect();
        if lines.is_empty() { "nothing".to_string() } else { format!("recent events [{}]", lines.join("; ")) }
    }

    /// Waits until one of these nodes leads and the others follow it and have its whole log. Returns the
    /// leader and its term.
    ///
    /// # Errors
    /// Returns an error if that takes too long.
    pub(super) async fn leader(&mut self, among: &[u64], since: &Mark) -> Result<(u64, u64), Failure> {
        self.until("a leader with all others following", |logs| checks::settled(logs, since, among)).await
    }

    /// Prints the events of these kinds since a position in the logs.
    pub(super) fn show_events(&self, since: &Mark, kinds: &[&str]) {
        self.show_events_of(&NODES, since, kinds);
    }

    /// Prints the events of these kinds and nodes since a position in the logs.
    pub(super) fn show_events_of(&self, nodes: &[u64], since: &Mark, kinds: &[&str]) {
        for event in self.logs.all(since) {
            if nodes.contains(&event.node) && kinds.contains(&event.msg.as_str()) {
                self.report.event(event);
            }
        }
    }

    /// Sends a request to a server and prints the response.
    ///
    /// # Errors
    /// Returns an error if there is no response.
    pub(super) async fn ask(&self, id: u64, ask: Ask) -> Result<Answer, Failure> {
        let answer = self.client.send(self.cluster[id].http, &ask).await;
        let answer = answer.map_err(|error| {
            Failure::trouble(format!("no response from node {id} to {}: {error}", ask.describe()))
        })?;
        self.report.note("client", format!("{} to node {id} -> {}", ask.describe(), answer.describe()));
        Ok(answer)
    }

    /// Gets a server's status and prints a summary.
    ///
    /// # Errors
    /// Returns an error if there is no valid response.
    pub(super) async fn status(&self, id: u64) -> Result<NodeStatus, Failure> {
        let answer = self.client.send(self.cluster[id].http, &Ask::get("/status")).await;
        let answer = answer.map_err(|error| {
            Failure::trouble(format!("no response from node {id} to GET /status: {error}"))
        })?;
        let json = answer.json();
        let number = |key: &str| json.get(key).and_then(Value::as_u64);
        let status = (|| {
            Some(NodeStatus {
                role: json.get("role")?.as_str()?.to_string(),
                term: number("term")?,
                last: number("last")?,
                commit: number("commit")?,
                applied: number("applied")?,
            })
        })();
        let status = status.ok_or_else(|| {
            Failure::trouble(format!("invalid status from node {id}: {}", answer.describe()))
        })?;
        let NodeStatus { role, term, last, commit, applied } = &status;
        self.report.note(
            "client",
            format!("GET /status to node {id} -> {role}, term {term}, last {last}, commit {commit}, applied {applied}"),
        );
        Ok(status)
    }
}

/// A part of `GET /status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeStatus {
    pub(super) role: String,
    pub(super) term: u64,
    pub(super) last: u64,
    pub(super) commit: u64,
    pub(super) applied: u64,
}
