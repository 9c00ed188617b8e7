//! Three server processes, their logs and a client.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use raft_kv_client::ports::Reserved;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::checks;
use super::logs::{Event, LogFile, Logs, Mark};
use super::report::{Failure, Report, phrase};
use crate::launcher::{Process, bootstrap, start};
use raft_kv_client::client::{Answer, Ask, Client};
use raft_kv_client::this_program;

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

struct Server {
    id: u64,
    child: Option<Process>,
    http: Reserved,
    raft: Reserved,
    dir: PathBuf,
    log: LogFile,
}

/// The servers, logs and client of a scenario.
pub(super) struct Stage {
    pub(super) report: Report,
    pub(super) setup: Setup,
    pub(super) logs: Logs,
    servers: Vec<Server>,
    client: Client,
}

impl Stage {
    /// Chooses addresses for three servers. None is started yet.
    ///
    /// # Errors
    /// Returns an error if no ports are free.
    pub(super) fn new(dir: &Path, setup: Setup, report: Report) -> Result<Stage, Failure> {
        let place = || Reserved::any().map_err(|error| Failure::trouble(format!("no free port: {error}")));
        let mut servers = Vec::new();
        for id in NODES {
            let dir = dir.join(format!("node-{id}"));
            let log = LogFile::new(dir.join("log.jsonl"));
            servers.push(Server { id, http: place()?, raft: place()?, dir, log, child: None });
        }
        let client = Client::for_restarts(None, None).map_err(Failure::trouble)?.with_grace(GRACE);
        Ok(Stage { report, setup, logs: Logs::default(), servers, client })
    }

    fn server(&self, id: u64) -> Result<&Server, Failure> {
        let found = self.servers.iter().find(|server| server.id == id);
        found.ok_or_else(|| Failure::trouble(format!("node {id} doesn't exist")))
    }

    /// Starts servers and waits until their logs confirm it.
    ///
    /// # Errors
    /// Returns an error if they don't start in time.
    pub(super) async fn start(&mut self, ids: &[u64]) -> Result<(), Failure> {
        let program = this_program().map_err(Failure::trouble)?;
        let members: Vec<String> =
            self.servers.iter().map(|server| format!("{}/{}", server.id, server.raft.addr)).collect();
        // The first call bootstraps all of them.
        for Server { id, dir, .. } in self.servers.iter().filter(|server| !server.dir.exists()) {
            let done = bootstrap(Command::new(&program), *id, &members, "scenario", dir);
            done.map_err(|exit| Failure::trouble(exit.message()))?;
        }
        let setup = self.setup;
        let mark = self.logs.mark();
        for server in self.servers.iter_mut().filter(|server| ids.contains(&server.id)) {
            let mut command = Command::new(&program);
            command
                .args(start(server.id, server.http.addr, server.raft.addr, &members))
                .args(["--cluster-id", "scenario", "--log-level", "trace"])
                .args(["--tick-ms", &setup.tick_ms.to_string()])
                .args(["--election-ticks", &setup.election_ticks.to_string()])
                .args(["--pre-vote", &setup.pre_vote.to_string()])
                // The cluster is new, and some scenarios start with only a part of its nodes.
                .arg("--vouch")
                .arg("--data-dir")
                .arg(&server.dir);
            server.child =
                Some(Process::spawn(&mut command).map_err(|exit| Failure::trouble(exit.message()))?);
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
        for server in self.servers.iter_mut().filter(|server| ids.contains(&server.id)) {
            let pid = server.child.take().map_or(0, |child| child.id());
            self.report.note("scenario", format!("kill -9 of node {} (process {pid})", server.id));
        }
    }

    /// Reads new lines of the logs.
    ///
    /// # Errors
    /// Returns an error if a server has ended unexpectedly or a log can't be read.
    pub(super) fn refresh(&mut self) -> Result<(), Failure> {
        for server in &mut self.servers {
            let ended = server.child.as_mut().and_then(Process::exit_status);
            let lines = server.log.read();
            let lines = lines.map_err(|error| {
                Failure::trouble(format!("can't read the log of node {}: {error}", server.id))
            })?;
            for line in lines {
                self.logs.add(server.id, &line).map_err(Failure::trouble)?;
            }
            if let Some(status) = ended {
                server.child = None;
                return Err(Failure::trouble(format!("node {} ended unexpectedly: {status}", server.id)));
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
        let answer = self.client.send(self.server(id)?.http.addr, &ask).await;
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
        let answer = self.client.send(self.server(id)?.http.addr, &Ask::get("/status")).await;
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
