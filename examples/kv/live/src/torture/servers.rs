//! The servers, and everything that can happen to them.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use hyper::Method;
use raft_kv_client::client::{Ask, Client, bearer};
use raft_kv_client::{Exit, this_program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::network::{Network, ip};
use super::{Fault, PATIENCE, etcd};

const HTTP: u16 = 8000;
const RAFT: u16 = 7000;
const TICK_MS: u64 = 50;
/// The length of a cut after which TCP itself would be silent for another half minute.
const LONG_CUT: Duration = Duration::from_secs(30);

/// The time that a removed node gets to learn of its removal. It never does if the leader changes just then.
const NOTICE: Duration = Duration::from_secs(2);
/// How much longer than a server's timeout a client waits.
const GRACE: Duration = Duration::from_millis(300);
/// The name of the file with the clients' token.
const TOKENS: &str = "tokens";
/// The name of the file with the authority's certificate.
const CA: &str = "ca.pem";

struct Server {
    dir: PathBuf,
    child: Option<Child>,
}

/// The servers 1 to n.
pub(super) struct Servers {
    servers: Vec<Server>,
    /// The directory with certificates and tokens.
    credentials: PathBuf,
    http: Client,
    starts: Arc<AtomicU64>,
    // Dropped last, because the servers run in its namespaces.
    network: Network,
}

impl Drop for Servers {
    fn drop(&mut self) {
        (1..=self.count()).for_each(|id| self.kill(id));
    }
}

impl Servers {
    /// Creates the network and the certificates.
    ///
    /// # Errors
    /// Returns an error if the system doesn't allow it.
    pub(super) fn new(count: u64, dir: &Path) -> Result<Servers, Exit> {
        let credentials = dir.join("credentials");
        create_certificates(&credentials, count)?;
        let token: String = std::iter::repeat_with(fastrand::alphanumeric).take(32).collect();
        // Servers warn of a token that other users can read.
        let mut tokens = File::options();
        let tokens = tokens.write(true).create_new(true).mode(0o600).open(credentials.join(TOKENS));
        tokens.and_then(|mut file| writeln!(file, "admin {token}")).map_err(Exit::failed)?;
        let http = Client::for_restarts(Some(&credentials.join(CA)), bearer(&token));
        let http = http.map_err(Exit::Failed)?.with_grace(GRACE);

        let server = |id| Server { dir: dir.join(format!("node-{id}")), child: None };
        let servers = (1..=count).map(server).collect();
        Ok(Servers { servers, credentials, http, starts: Arc::default(), network: Network::new(count)? })
    }

    /// Starts a new cluster and waits until it works.
    ///
    /// # Errors
    /// Returns an error if a server can't be started.
    pub(super) async fn start(&mut self) -> Result<(), Exit> {
        (1..=self.count()).try_for_each(|id| self.launch(id, false))?;
        self.recovered().await.map(drop)
    }

    pub(super) fn count(&self) -> u64 {
        self.servers.len() as u64
    }

    pub(super) fn addr(id: u64) -> Result<SocketAddr, Exit> {
        format!("{}:{HTTP}", ip(id)).parse().map_err(Exit::failed)
    }

    /// Returns a client that the servers accept.
    pub(super) fn client(&self) -> Client {
        self.http.clone()
    }

    /// Returns the counter that grows before each start of a server.
    pub(super) fn starts(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.starts)
    }

    pub(super) fn addrs(&self) -> Result<Vec<SocketAddr>, Exit> {
        (1..=self.count()).map(Servers::addr).collect()
    }

    fn server(&mut self, id: u64) -> Result<&mut Server, Exit> {
        let at = usize::try_from(id - 1).unwrap_or(usize::MAX);
        self.servers.get_mut(at).ok_or_else(|| Exit::failed(format!("node {id} doesn't exist")))
    }

    /// Returns the file with everything that a server has logged. It outlives the server's data.
    pub(super) fn log(&self, id: u64) -> PathBuf {
        self.credentials.with_file_name(format!("node-{id}.log"))
    }

    fn launch(&mut self, id: u64, join: bool) -> Result<(), Exit> {
        self.starts.fetch_add(1, Ordering::SeqCst);
        let program = this_program().map_err(Exit::failed)?;
        let members: Vec<String> = (1..=self.count()).map(|id| format!("{id}/{}:{RAFT}", ip(id))).collect();
        let credential = |name: &str| self.credentials.join(name);
        let log = File::options().create(true).append(true).open(self.log(id)).map_err(Exit::failed)?;
        let mut command = self.network.command(id);
        command
            .arg(program)
            .args(["serve", "--stop-on-stdin-eof", "--https", "--cluster-id", "torture"])
            .args([OsStr::new("--raft-ca"), credential(CA).as_os_str()])
            .args([OsStr::new("--raft-cert"), credential(&format!("node-{id}.pem")).as_os_str()])
            .args([OsStr::new("--raft-key"), credential(&format!("node-{id}-key.pem")).as_os_str()])
            .args([OsStr::new("--tokens"), credential(TOKENS).as_os_str()])
            .args(["--id", &id.to_string(), "--cluster", &members.join(",")])
            .args(["--http-addr", &format!("{}:{HTTP}", ip(id))])
            .args(["--etcd-addr", &format!("{}:{}", ip(id), etcd::PORT)])
            .args(["--raft-addr", &format!("{}:{RAFT}", ip(id))])
            .args(["--tick-ms", &TICK_MS.to_string(), "--snapshot-every", "300", "--log-to", "stderr"])
            .args(join.then_some("--join"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log);
        let server = self.server(id)?;
        command.arg("--data-dir").arg(&server.dir);
        let child = command.spawn();
        server.child = Some(child.map_err(|error| Exit::failed(format!("can't start node {id}: {error}")))?);
        Ok(())
    }

    /// Kills a server, like `kill -9`.
    fn kill(&mut self, id: u64) {
        if let Ok(Server { child, .. }) = self.server(id)
            && let Some(mut child) = child.take()
        {
            // Fails only if the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn signal(&mut self, id: u64, signal: Signal) -> Result<(), Exit> {
        let child = self.server(id)?.child.as_ref();
        let pid = child.and_then(|child| Pid::from_raw(i32::try_from(child.id()).ok()?));
        let pid = pid.ok_or_else(|| Exit::failed(format!("node {id} doesn't run")))?;
        kill_process(pid, signal).map_err(|error| Exit::failed(format!("can't signal node {id}: {error}")))
    }

    /// Kills a server and deletes its data.
    fn destroy(&mut self, id: u64) -> Result<(), Exit> {
        self.kill(id);
        let dir = &self.server(id)?.dir;
        std::fs::remove_dir_all(dir)
            .map_err(|error| Exit::failed(format!("can't delete {}: {error}", dir.display())))
    }

    /// Cuts or mends all ways between the servers for which `chosen` holds.
    fn cut(&self, cut: bool, chosen: impl Fn(u64, u64) -> bool) -> Result<(), Exit> {
        for from in 1..=self.count() {
            for to in (1..=self.count()).filter(|to| *to != from && chosen(from, *to)) {
                self.network.set_cut(from, to, cut)?;
            }
        }
        Ok(())
    }

    /// Injects a fault and ends it. Returns a description.
    ///
    /// # Errors
    /// Returns an error if the cluster refuses something that it must accept.
    pub(super) async fn inject(&mut self, fault: Fault, random: &mut Rng) -> Result<String, Exit> {
        let id = random.u64(1..=self.count());
        let hold = Duration::from_millis(random.u64(200..2_000));
        let time = format!("{:.1} s", hold.as_secs_f64());
        Ok(match fault {
            Fault::Kill => {
                self.kill(id);
                sleep(hold).await;
                self.launch(id, false)?;
                format!("node {id} was killed and down for {time}")
            }
            Fault::KillAll => {
                (1..=self.count()).for_each(|id| self.kill(id));
                (1..=self.count()).try_for_each(|id| self.launch(id, false))?;
                "all nodes were killed".to_owned()
            }
            Fault::Pause => {
                self.signal(id, Signal::STOP)?;
                sleep(hold).await;
                self.signal(id, Signal::CONT)?;
                format!("node {id} was suspended for {time}")
            }
            Fault::CutOff => {
                self.cut(true, |from, to| from == id || to == id)?;
                sleep(hold).await;
                self.cut(false, |_, _| true)?;
                format!("node {id} was cut off for {time}")
            }
            Fault::OneWay => {
                let next = id % self.count() + 1;
                self.cut(true, |from, to| (from, to) == (id, next))?;
                sleep(hold).await;
                self.cut(false, |_, _| true)?;
                format!("node {id} couldn't reach node {next} for {time}")
            }
            Fault::Apart => {
                self.cut(true, |_, _| true)?;
                sleep(LONG_CUT).await;
                self.cut(false, |_, _| true)?;
                format!("no node could reach another for {} s", LONG_CUT.as_secs())
            }
            Fault::Transfer => {
                let body = json!({ "to": id });
                self.administer(id, Method::POST, "/transfer", &body).await?;
                format!("leadership was transferred to node {id}")
            }
            Fault::LoseDisk => {
                self.destroy(id)?;
                self.launch(id, true)?;
                format!("node {id} lost its disk")
            }
            Fault::Replace => {
                let other = id % self.count() + 1;
                self.remove(id, other).await?;
                self.destroy(id)?;
                self.launch(id, true)?;
                let body = json!({ "id": id, "role": "voter", "raft_addr": format!("{}:{RAFT}", ip(id)) });
                self.administer(other, Method::POST, "/members", &body).await?;
                format!("node {id} was removed, and added again without data")
            }
        })
    }

    /// Removes a member through another one, and checks that it then serves no watches.
    async fn remove(&self, id: u64, through: u64) -> Result<(), Exit> {
        let server = SocketAddr::new(Servers::addr(id)?.ip(), etcd::PORT);
        let watch = etcd::removal::watch(&self.http, server).await.map_err(Exit::Failed)?;
        self.administer(through, Method::DELETE, &format!("/members/{id}"), &Value::Null).await?;
        let start = Instant::now();
        while start.elapsed() < NOTICE {
            if self.status(id).await?.is_some_and(|status| is_voter(&status, id) == Some(false)) {
                return etcd::removal::check(&self.http, server, watch).await.map_err(Exit::Failed);
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Sends a request of an operator until it is carried out. It may have to wait for an election or for
    /// another change.
    async fn administer(&self, id: u64, method: Method, target: &str, body: &Value) -> Result<(), Exit> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let addr = Servers::addr(id)?;
        let answer = self.http.insist(|| vec![addr], method, target, &body, PATIENCE).await;
        answer.map(drop).map_err(Exit::Failed)
    }

    /// Waits until the cluster accepts writes again, and then until every server has all data. Returns how
    /// long the first took.
    ///
    /// # Errors
    /// Returns an error if either takes too long.
    pub(super) async fn recovered(&mut self) -> Result<Duration, Exit> {
        let start = Instant::now();
        let write = Ask::put("recovered", "1").within(500);
        let mut servers = self.addrs()?.into_iter().cycle();
        while let Some(server) = servers.next()
            && !self.http.send(server, &write).await.is_ok_and(|answer| answer.status == 204)
        {
            self.check_running()?;
            if start.elapsed() > PATIENCE {
                return Err(Exit::failed(format!("no write succeeded within {} s", PATIENCE.as_secs())));
            }
            sleep(Duration::from_millis(10)).await;
        }
        let took = start.elapsed();
        for id in 1..=self.count() {
            while !self.is_whole(id).await? {
                if start.elapsed() > PATIENCE {
                    return Err(Exit::failed(format!(
                        "node {id} isn't a voter that has caught up after {} s",
                        PATIENCE.as_secs()
                    )));
                }
                sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(took)
    }

    /// Checks that no server has ended by itself.
    fn check_running(&mut self) -> Result<(), Exit> {
        for (id, server) in (1..).zip(&mut self.servers) {
            if let Some(status) = server.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) {
                return Err(Exit::failed(format!("node {id} ended unexpectedly: {status}")));
            }
        }
        Ok(())
    }

    /// Returns whether a server is a voter that helps to commit entries.
    async fn is_whole(&mut self, id: u64) -> Result<bool, Exit> {
        self.check_running()?;
        let Some(status) = self.status(id).await? else { return Ok(false) };
        let has_leader = status.get("leader").is_some_and(Value::is_u64);
        Ok(is_voter(&status, id) == Some(true)
            && has_leader
            && status.get("standing") == Some(&json!("full")))
    }

    /// Returns a server's status, or `None` if it doesn't respond.
    async fn status(&self, id: u64) -> Result<Option<Value>, Exit> {
        let answer = self.http.send(Servers::addr(id)?, &Ask::get("/status").within(1_000)).await;
        Ok(answer.ok().map(|answer| answer.json()))
    }
}

/// Returns whether a status names this node as a voter, or `None` if it has no configuration.
fn is_voter(status: &Value, id: u64) -> Option<bool> {
    Some(status.pointer("/conf_state/voters")?.as_array()?.contains(&json!(id)))
}

/// Creates the certificates of the servers 1 to n.
fn create_certificates(dir: &Path, count: u64) -> Result<(), Exit> {
    let mut command = Command::new(this_program().map_err(Exit::failed)?);
    command.arg("certificates").arg(dir).args((1..=count).map(|id| id.to_string())).stdout(Stdio::null());
    let status = command.status().map_err(Exit::failed)?;
    if status.success() { Ok(()) } else { Err(Exit::failed(format!("can't create certificates: {status}"))) }
}
