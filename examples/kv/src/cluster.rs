//! Runs a whole cluster on this machine, one process per server.
//!
//! The data directory holds `cluster.json`, with the cluster's random name and the nodes' addresses, and a
//! subdirectory for each node. Each node's standard input is a pipe from this process. When this process
//! ends, even if it was killed, the pipes close and the nodes stop.
//!
//! * [`layout`]: the contents of `cluster.json`
//! * [`outlook`]: whether a majority is left
//! * [`process`]: the process of a node
//! * [`running`]: how commands find the cluster
//! * [`supervisor`]: starts, stops and breaks the nodes
//! * [`web`]: the page of the whole cluster

mod layout;
mod outlook;
mod process;
mod running;
mod supervisor;
mod web;

use std::net::TcpListener;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use raft_kv_client::client::{Ask, Client, Trouble};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::options::ClusterOptions;
use crate::{Exit, Signals, say};
use layout::{Layout, NodeLayout};
use process::Ended;
pub(crate) use running::running;
use supervisor::Supervisor;

/// The pause between two requests for the status of each node.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the cluster and runs it until it is asked to stop.
///
/// # Errors
/// Returns an error if the cluster can't be started, if all nodes ended, or if some had to be killed.
pub(crate) fn run(options: &ClusterOptions) -> Result<(), Exit> {
    raft_kv_client::run(supervise(options))
}

/// The running servers of a cluster. They stop when this is dropped or when this process ends.
pub(crate) struct Servers {
    supervisor: Arc<Supervisor>,
    endings: mpsc::UnboundedReceiver<Ended>,
}

impl Servers {
    /// Starts all servers and waits until one is ready as the leader. Also returns the leader's id, and the
    /// listener for the page.
    ///
    /// # Errors
    /// Returns an error if a server can't be started or ends, if no leader is ready in time, or if a signal
    /// arrives first.
    pub(crate) async fn start(
        options: &ClusterOptions,
        signals: &mut Signals,
    ) -> Result<(Servers, u64, TcpListener), Exit> {
        let (mut layout, page) = Layout::open(options)?;
        layout.bootstrap().await?;
        let client = Client::for_restarts(None, None).map_err(Exit::Failed)?;
        let (ended, endings) = mpsc::unbounded_channel();
        let supervisor = Arc::new(Supervisor::new(options, layout, client.clone(), ended));
        let mut servers = Servers { supervisor, endings };
        match servers.elect(options, &client, signals).await {
            Ok(leader) => Ok((servers, leader, page)),
            Err(exit) => {
                servers.stop().await;
                Err(exit)
            }
        }
    }

    async fn elect(
        &mut self,
        options: &ClusterOptions,
        client: &Client,
        signals: &mut Signals,
    ) -> Result<u64, Exit> {
        let nodes: Vec<NodeLayout> = self.supervisor.nodes().into_iter().map(|(node, _)| node).collect();
        nodes.iter().try_for_each(|node| self.supervisor.launch(node.id))?;
        tokio::select! {
            leader = timeout(options.start_timeout, wait_for_leader(client, &nodes)) => {
                let (seconds, outlook) = (options.start_timeout.as_secs_f64(), self.supervisor.outlook());
                let text = format!("no leader was ready after {seconds} s; see the nodes' log.jsonl");
                leader.map_err(|_| Exit::failed(format!("{text}; {outlook}")))
            }
            () = wait_for_loss(&self.supervisor) => Err(Exit::failed(self.supervisor.loss())),
            Some(end) = self.endings.recv() => {
                self.supervisor.ended(&end);
                Err(Exit::failed(format!("node {} {} while the cluster started", end.id, describe(end.status))))
            }
            signal = signals.next() => Err(Exit::failed(format!("{signal} before a leader was ready"))),
        }
    }

    /// Returns the HTTP address of each server: `IP:PORT`.
    pub(crate) fn hosts(&self) -> Vec<String> {
        self.supervisor.nodes().iter().map(|(node, _)| node.http.to_string()).collect()
    }

    /// Stops the running servers. Returns whether all of them exited cleanly.
    pub(crate) async fn stop(self) -> bool {
        self.supervisor.stop().await
    }
}

async fn supervise(options: &ClusterOptions) -> Result<(), Exit> {
    let mut signals = Signals::listen()?;
    let (mut servers, leader, page) = Servers::start(options, &mut signals).await?;
    let supervisor = servers.supervisor.clone();
    let (stop, stopping) = watch::channel(false);
    if let Err(exit) = web::start(supervisor.clone(), page, stopping) {
        servers.stop().await;
        return Err(exit);
    }
    let is_found = running::announce(&options.data_dir).unwrap_or(false);
    supervisor.refresh().await;
    let refreshed = supervisor.clone();
    crate::task::spawn(async move {
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            refreshed.refresh().await;
        }
    });
    print_usage(options, &supervisor, leader, is_found);
    loop {
        tokio::select! {
            _ = signals.next() => break,
            Some(end) = servers.endings.recv() => {
                if supervisor.ended(&end) {
                    report_end(&supervisor, &end);
                }
            }
        }
    }
    stop.send_replace(true);
    say!("raft-kv: stopping {} nodes", supervisor.running().0);
    if servers.stop().await {
        say!("raft-kv: all stopped; the data is kept in {}", options.data_dir.display());
        Ok(())
    } else {
        Err(Exit::failed("some nodes had to be killed"))
    }
}

/// Polls the nodes until one leads and serves a linearizable read. Returns its id.
async fn wait_for_leader(client: &Client, nodes: &[NodeLayout]) -> u64 {
    loop {
        for node in nodes {
            if leads(client, node).await.unwrap_or(false) {
                return node.id;
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns once too many nodes turn out to have an empty data directory. Unlike a node of a new cluster, such
/// a node knows no members.
async fn wait_for_loss(supervisor: &Supervisor) {
    while !outlook::is_lost(&supervisor.watched(), |status| status.conf_state.voters.is_empty()) {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        supervisor.refresh().await;
    }
}

async fn leads(client: &Client, node: &NodeLayout) -> Result<bool, Trouble> {
    let status = client.send(node.http, &Ask::get("/status").within(1_000)).await?.json();
    if status.get("role").is_none_or(|role| role != "leader") {
        return Ok(false);
    }
    let read = client.send(node.http, &Ask::get("/kv/readiness-probe").within(1_000)).await?;
    Ok(matches!(read.status, 200 | 404))
}

fn print_usage(options: &ClusterOptions, supervisor: &Supervisor, leader: u64, is_found: bool) {
    let nodes = supervisor.nodes();
    say!(
        "raft-kv: {} nodes are running, node {leader} leads; the data is in {}",
        nodes.len(),
        options.data_dir.display()
    );
    say!("");
    for (NodeLayout { id, http, raft, .. }, pid) in &nodes {
        say!("  node {id}   http://{http}   raft {raft}   pid {pid}");
    }
    say!("\nWatch the cluster, and break it:\n\n  http://{}/", supervisor.page());
    let urls: Vec<String> = nodes.iter().map(|(node, _)| format!("http://{}", node.http)).collect();
    // Show a different node in each example, because any node accepts any request.
    let mut urls = urls.iter().cycle();
    let mut url = || urls.next().map_or("", String::as_str);
    say!("\nTry, in another terminal:\n");
    if !is_found {
        // Another cluster has started before, or the home directory can't be written.
        say!("  export RAFT_KV_URL=http://{}", supervisor.page());
    }
    let program = program();
    say!("  {program} put greeting hello");
    say!("  {program} fault kill {leader}");
    say!("  {program} get greeting");
    say!("  {program} fault restart {leader}");
    say!("  curl -X PUT {}/kv/greeting -d hello", url());
    say!("  curl {}/kv/greeting", url());
    say!("  curl -X PUT '{}/kv/greeting?expect=hello' -d 'good morning'", url());
    say!("  curl '{}/kv/greeting?consistency=stale'", url());
    say!("  curl '{}/set?key=x&value=1'", url());
    say!("  curl '{}/get?key=x'", url());
    say!("  curl {}/status", url());
    let endpoints: Vec<String> = nodes.iter().filter_map(|(node, _)| Some(node.etcd?.to_string())).collect();
    say!("  etcdctl --endpoints={} get greeting", endpoints.join(","));
    if let Some((_, pid)) = nodes.iter().find(|(node, _)| node.id == leader)
        && nodes.len() > 2
    {
        say!(
            "  kill -9 {pid}   # kills the leader: another node takes over, and no acknowledged write is lost"
        );
    }
    say!("\nCtrl-C stops them all. The data is kept for the next start.");
}

/// Reports a node that ended, and how to restart it.
fn report_end(supervisor: &Supervisor, end: &Ended) {
    say!("\nraft-kv: node {} {}; {}", end.id, describe(end.status), supervisor.outlook());
    let arguments: Vec<String> =
        supervisor.arguments(end.id).iter().map(|argument| quoted(argument)).collect();
    if !arguments.is_empty() {
        say!("restart it on the page, or with:\n  {} {}", program(), arguments.join(" "));
    }
}

/// Returns the name by which this program was started. It may not be installed, for example after `cargo
/// run`.
fn program() -> String {
    std::env::args().next().map_or_else(|| "raft-kv".to_owned(), |name| quoted(&name))
}

/// Quotes an argument for a shell.
fn quoted(argument: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:,=".contains(&byte);
    if !argument.is_empty() && argument.bytes().all(plain) {
        argument.to_string()
    } else {
        format!("'{}'", argument.replace('\'', "'\\''"))
    }
}

fn describe(status: Option<ExitStatus>) -> String {
    use std::os::unix::process::ExitStatusExt;
    match status {
        None => "had to be killed".to_string(),
        Some(status) => match (status.code(), status.signal()) {
            (Some(0), _) => "stopped".to_string(),
            (Some(code), _) => format!("ended with code {code}"),
            (None, Some(signal)) => format!("was killed by signal {signal}"),
            (None, None) => "ended".to_string(),
        },
    }
}
