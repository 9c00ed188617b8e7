//! Starts and stops the servers, and breaks them on request.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::Method;
use futures_util::future::join_all;
use raft_kv_client::client::{self, Answer, Client};
use raft_page::collector::Watched;
use raft_page::view::{Event, EventKind, NodeState, Status};
use rustix::process::Signal;
use serde_json::json;
use tokio::sync::{broadcast, mpsc};
use tokio::time::timeout_at;

use super::layout::{Layout, NodeLayout};
use super::outlook;
use super::process::{Ask, Ended, Process, STOP};
use crate::faults::{Action, Fault, Line, Links, Order};
use crate::options::ClusterOptions;
use crate::{Exit, say};

/// Timeout for a membership change. A new node must first catch up.
const CHANGE: Duration = Duration::from_secs(30);

/// A server.
struct Server {
    layout: NodeLayout,
    /// The last process. It may have ended.
    process: Option<Process>,
    state: NodeState,
    /// The last known status, which remains while the process is down.
    status: Option<Status>,
}

struct State {
    layout: Layout,
    servers: BTreeMap<u64, Server>,
    links: Links,
}

/// The servers of a cluster.
pub(super) struct Supervisor {
    options: ClusterOptions,
    state: Mutex<State>,
    endings: mpsc::UnboundedSender<Ended>,
    news: broadcast::Sender<Event>,
    client: Client,
    pub(super) start: Instant,
}

/// A request that can't be carried out.
pub(super) enum Refused {
    /// The request is invalid.
    Invalid(String),
    /// The cluster or the system doesn't allow it now.
    Failed(String),
}

impl From<Exit> for Refused {
    fn from(exit: Exit) -> Refused {
        Refused::Failed(exit.message().to_owned())
    }
}

impl From<std::io::Error> for Refused {
    fn from(error: std::io::Error) -> Refused {
        Refused::Failed(error.to_string())
    }
}

impl Supervisor {
    /// Prepares the servers, without starting them. The end of each process is reported to `endings`.
    pub(super) fn new(
        options: &ClusterOptions,
        layout: Layout,
        client: Client,
        endings: mpsc::UnboundedSender<Ended>,
    ) -> Supervisor {
        let servers = layout.nodes.iter().map(|node| (node.id, Server::new(node.clone()))).collect();
        Supervisor {
            options: options.clone(),
            state: Mutex::new(State { layout, servers, links: Links::default() }),
            endings,
            news: broadcast::Sender::new(64),
            client,
            start: Instant::now(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the nodes in the order of their ids, each with the id of its process.
    pub(super) fn nodes(&self) -> Vec<(NodeLayout, u32)> {
        let pid = |server: &Server| server.process.as_ref().map_or(0, |process| process.pid);
        self.state().servers.values().map(|server| (server.layout.clone(), pid(server))).collect()
    }

    /// Returns the address at which this process serves the page.
    pub(super) fn page(&self) -> SocketAddr {
        self.state().layout.page
    }

    /// Returns the nodes to show, and their states.
    pub(super) fn watched(&self) -> Vec<Watched> {
        let watched = |server: &Server| Watched {
            id: server.layout.id,
            addr: Some(server.layout.http.to_string()),
            state: Some(server.state),
            status: server.status.clone(),
        };
        self.state().servers.values().map(watched).collect()
    }

    /// Asks the running servers for their status.
    pub(super) async fn refresh(&self) {
        let refresh = async |(node, pid): (NodeLayout, u32)| {
            // The data may be erased while the response is in flight.
            let runs = |server: &Server| {
                server.state == NodeState::Running && server.process.as_ref().is_some_and(|it| it.pid == pid)
            };
            self.state().servers.get(&node.id).is_some_and(runs).then_some(())?;
            let response = self.client.send(node.http, &client::Ask::get("/status").within(1_000)).await;
            let status = serde_json::from_slice(&response.ok().filter(|it| it.status == 200)?.body).ok()?;
            self.state().servers.get_mut(&node.id).filter(|server| runs(server))?.status = Some(status);
            Some(())
        };
        join_all(self.nodes().into_iter().map(refresh)).await;
    }

    /// Says how many nodes are left, or that the cluster has stopped for good.
    pub(super) fn outlook(&self) -> String {
        let nodes = self.watched();
        if outlook::is_lost(&nodes, outlook::lacks_data) { self.loss() } else { outlook::describe(&nodes) }
    }

    /// Says that the cluster has stopped for good, and what to do.
    pub(super) fn loss(&self) -> String {
        format!(
            "the cluster has stopped for good, because too many disks are erased. To start afresh, run it \
             with another --data-dir, or delete {} once it has ended. `raft-kv recover` keeps the data that \
             is left",
            self.options.data_dir.display()
        )
    }

    /// Returns the events of which the nodes know nothing.
    pub(super) fn news(&self) -> broadcast::Receiver<Event> {
        self.news.subscribe()
    }

    /// Returns the running servers, those with the fewest cuts first.
    pub(super) fn reachable(&self) -> Vec<SocketAddr> {
        let state = self.state();
        let running = state.servers.values().filter(|server| server.state == NodeState::Running);
        let mut running: Vec<_> =
            running.map(|server| (state.links.cuts(server.layout.id), server.layout.http)).collect();
        running.sort_by_key(|(cuts, _)| *cuts);
        running.into_iter().map(|(_, addr)| addr).collect()
    }

    /// Returns the HTTP address of a node.
    pub(super) fn addr(&self, id: u64) -> Option<SocketAddr> {
        self.state().servers.get(&id).map(|server| server.layout.http)
    }

    /// Returns the command-line arguments to start a node with.
    pub(super) fn arguments(&self, id: u64) -> Vec<String> {
        let state = self.state();
        state.layout.node(id).map(|node| self.arguments_of(&state.layout, node)).unwrap_or_default()
    }

    fn arguments_of(&self, layout: &Layout, node: &NodeLayout) -> Vec<String> {
        let cluster: Vec<String> =
            layout.nodes.iter().map(|node| format!("{}/{}", node.id, node.raft)).collect();
        let mut arguments = ["start", "--id", &node.id.to_string(), "--http-addr", &node.http.to_string()]
            .map(str::to_owned)
            .to_vec();
        for (option, value) in [
            ("--raft-addr", node.raft.to_string()),
            ("--cluster", cluster.join(",")),
            ("--cluster-id", layout.cluster_id.clone()),
            ("--data-dir", self.data_dir(node.id).display().to_string()),
        ] {
            arguments.extend([option.to_owned(), value]);
        }
        arguments.extend(node.etcd.iter().flat_map(|addr| ["--etcd-addr".to_owned(), addr.to_string()]));
        arguments.push("--browser-writes".to_owned());
        arguments.extend(self.options.tuning.to_args());
        arguments
    }

    fn data_dir(&self, id: u64) -> PathBuf {
        self.options.data_dir.join(format!("node-{id}"))
    }

    /// Starts a node that doesn't run.
    ///
    /// # Errors
    /// Returns an error if the process can't be started.
    pub(super) fn launch(&self, id: u64) -> Result<(), Exit> {
        let state = &mut *self.state();
        let Some(server) = state.servers.get_mut(&id) else {
            return Err(Exit::failed(format!("there is no node {id}")));
        };
        let mut arguments = self.arguments_of(&state.layout, &server.layout);
        arguments.extend(["--stop-on-stdin-eof", "--supervisor"].map(str::to_owned));
        arguments.push(state.layout.page.to_string());
        let process = Process::start(id, &arguments, self.endings.clone())?;
        process.ask(Ask::Line(links_line(&state.links)));
        (server.process, server.state) = (Some(process), NodeState::Running);
        Ok(())
    }

    /// Notes that a process has ended. Returns whether it was the current one of its node.
    pub(super) fn ended(&self, end: &Ended) -> bool {
        let mut state = self.state();
        let Some(server) = state.servers.get_mut(&end.id) else { return false };
        let current = server.process.as_ref().is_some_and(|process| process.pid == end.pid);
        if current && server.state != NodeState::Wiped {
            server.state = NodeState::Stopped;
        }
        current
    }

    /// Returns the number of running nodes, paused ones included, and of all nodes.
    pub(super) fn running(&self) -> (usize, usize) {
        let state = self.state();
        let runs = |server: &&Server| matches!(server.state, NodeState::Running | NodeState::Paused);
        (state.servers.values().filter(runs).count(), state.servers.len())
    }

    /// Stops all processes. Returns whether all of them exited cleanly. A process that had ended before
    /// doesn't count.
    pub(super) async fn stop(&self) -> bool {
        let mut endings = Vec::new();
        for server in self.state().servers.values_mut() {
            if matches!(server.state, NodeState::Running | NodeState::Paused)
                && let Some(process) = &server.process
            {
                process.ask(Ask::Stop);
                endings.push(process.ended());
            }
        }
        let deadline = tokio::time::Instant::now() + STOP + Duration::from_secs(5);
        let mut clean = true;
        for ended in endings {
            let ended = timeout_at(deadline, ended).await.ok().flatten();
            clean &= ended.and_then(|end| end.status).is_some_and(|status| status.success());
        }
        clean
    }

    /// Returns all faults in force.
    pub(super) fn faults(&self) -> Vec<Fault> {
        let state = self.state();
        let of_node = |server: &Server| {
            let node = server.layout.id;
            match server.state {
                NodeState::Paused => Some(Fault::Paused { node }),
                NodeState::Stopped => Some(Fault::Stopped { node }),
                NodeState::Wiped => Some(Fault::Wiped { node }),
                NodeState::Running | NodeState::Unreachable => None,
            }
        };
        state.servers.values().filter_map(of_node).chain(state.links.list()).collect()
    }

    /// Injects or ends a fault. Returns a description.
    ///
    /// # Errors
    /// Returns an error if the order is invalid or can't be carried out.
    pub(super) async fn obey(&self, order: &Order) -> Result<String, Refused> {
        let Order { action, node, .. } = *order;
        if matches!(action, Action::Cut | Action::Heal | Action::Delay) {
            return self.change_links(order);
        }
        if order.from.or(order.to).or(order.ms).is_some() {
            return Err(Refused::Invalid("only faults of links need `from`, `to` or `ms`".to_owned()));
        }
        let id = match node {
            Some(id) if action != Action::Add => id,
            None if action == Action::Add => return self.add(None).await,
            Some(_) => return Err(Refused::Invalid("a new node gets its id from the server".to_owned())),
            None => return Err(Refused::Invalid("`node` is missing".to_owned())),
        };
        let state = self.state().servers.get(&id).map(|server| server.state);
        let state = state.ok_or_else(|| Refused::Invalid(format!("there is no node {id}")))?;
        self.refresh().await;
        match (action, state) {
            (Action::Kill, NodeState::Running | NodeState::Paused) => {
                self.kill(id).await;
                Ok(format!("killed node {id}"))
            }
            (Action::Pause, NodeState::Running) => {
                self.signal(id, Signal::STOP, NodeState::Paused);
                Ok(format!("paused node {id}"))
            }
            (Action::Resume, NodeState::Paused) => {
                self.signal(id, Signal::CONT, NodeState::Running);
                Ok(format!("resumed node {id}"))
            }
            (Action::Timeout, NodeState::Running) => {
                self.tell(id, &Line::Timeout);
                Ok(format!("let the election timeout of node {id} pass"))
            }
            (Action::Restart, _) => self.restart(id).await,
            (Action::Wipe, _) => self.wipe(id).await,
            (Action::Remove, _) => self.remove(id).await,
            (Action::Replace, _) => self.add(Some(id)).await,
            (_, state) => Err(Refused::Failed(format!("node {id} is {}", name(state)))),
        }
    }

    fn change_links(&self, order: &Order) -> Result<String, Refused> {
        let state = &mut *self.state();
        let nodes: Vec<u64> = state.servers.keys().copied().collect();
        let happened = state.links.apply(order, &nodes).map_err(Refused::Invalid)?;
        let line = links_line(&state.links);
        for process in state.servers.values().filter_map(|server| server.process.as_ref()) {
            process.ask(Ask::Line(line.clone()));
        }
        // Fails if there are no watchers.
        let event = Event { at: 0.0, node: None, kind: EventKind::Fault, text: happened.clone() };
        let _ = self.news.send(event);
        Ok(happened)
    }

    fn ask(&self, id: u64, ask: Ask) {
        if let Some(process) = self.state().servers.get(&id).and_then(|server| server.process.as_ref()) {
            process.ask(ask);
        }
    }

    fn tell(&self, id: u64, line: &Line) {
        self.ask(id, Ask::Line(encode(line)));
    }

    fn signal(&self, id: u64, signal: Signal, state: NodeState) {
        self.ask(id, Ask::Signal(signal));
        self.set_state(id, state);
    }

    fn set_state(&self, id: u64, state: NodeState) {
        self.state().servers.entry(id).and_modify(|server| server.state = state);
    }

    /// Kills the process, if it runs, and waits for its end.
    async fn kill(&self, id: u64) {
        let ended = {
            let state = self.state();
            let process = state.servers.get(&id).and_then(|server| server.process.as_ref());
            process.map(|process| {
                process.ask(Ask::Kill);
                process.ended()
            })
        };
        if let Some(ended) = ended {
            ended.await;
        }
        self.set_state(id, NodeState::Stopped);
    }

    async fn restart(&self, id: u64) -> Result<String, Refused> {
        self.kill(id).await;
        self.launch(id)?;
        Ok(format!("started node {id}"))
    }

    async fn wipe(&self, id: u64) -> Result<String, Refused> {
        if self.running().1 == 1 {
            return Err(Refused::Failed("the only node can't lose its data and come back".to_owned()));
        }
        let mut was_down = false;
        // The report of the process's end must already take the loss into account.
        self.state().servers.entry(id).and_modify(|server| {
            was_down = matches!(server.state, NodeState::Stopped | NodeState::Wiped);
            let (role, standing) = ("follower".to_owned(), "blank".to_owned());
            server.status = Some(Status { id, role, standing, ..Status::default() });
            server.state = NodeState::Stopped;
        });
        self.kill(id).await;
        self.delete_data(id)?;
        self.set_state(id, NodeState::Wiped);
        if was_down {
            say!("\nraft-kv: node {id} has lost its data; {}", self.outlook());
        }
        Ok(format!("killed node {id} and deleted its data"))
    }

    fn delete_data(&self, id: u64) -> Result<(), Refused> {
        match fs::remove_dir_all(self.data_dir(id)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Adds a new node, in place of another one if `replaces` is set.
    async fn add(&self, replaces: Option<u64>) -> Result<String, Refused> {
        let node = {
            let state = &mut *self.state();
            let node = state.layout.add()?;
            state.servers.insert(node.id, Server::new(node.clone()));
            node
        };
        let id = node.id;
        let body = json!({ "id": id, "raft_addr": node.raft, "role": "voter", "replaces": replaces });
        let added = match self.launch(id) {
            Ok(()) => self.administer(Method::POST, "/members", &body.to_string()).await,
            Err(exit) => Err(exit.into()),
        };
        if let Err(why) = added {
            self.discard(id).await?;
            return Err(why);
        }
        match replaces {
            None => Ok(format!("added node {id}")),
            Some(old) => {
                self.discard(old).await?;
                Ok(format!("replaced node {old} by node {id}"))
            }
        }
    }

    async fn remove(&self, id: u64) -> Result<String, Refused> {
        self.administer(Method::DELETE, &format!("/members/{id}"), "").await?;
        self.discard(id).await?;
        Ok(format!("removed node {id}"))
    }

    /// Stops a node that isn't a member, and deletes its data.
    async fn discard(&self, id: u64) -> Result<(), Refused> {
        self.kill(id).await;
        {
            let state = &mut *self.state();
            state.servers.remove(&id);
            state.links.remove(id);
            state.layout.remove(id)?;
        }
        self.delete_data(id)
    }

    /// Sends a request of an operator to the cluster.
    async fn administer(&self, method: Method, target: &str, body: &str) -> Result<Answer, Refused> {
        let answer = self.client.insist(|| self.reachable(), method, target, body, CHANGE).await;
        answer.map_err(Refused::Failed)
    }
}

impl Server {
    fn new(layout: NodeLayout) -> Server {
        Server { layout, process: None, state: NodeState::Stopped, status: None }
    }
}

fn links_line(links: &Links) -> String {
    encode(&Line::Links(links.list()))
}

fn encode(line: &Line) -> String {
    // Serializing our own enums can't fail.
    serde_json::to_string(line).unwrap_or_default()
}

fn name(state: NodeState) -> &'static str {
    match state {
        NodeState::Running => "running",
        NodeState::Paused => "paused",
        NodeState::Stopped => "stopped",
        NodeState::Wiped => "stopped, without data",
        NodeState::Unreachable => "unreachable",
    }
}
