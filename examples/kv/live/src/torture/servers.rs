//! The servers, and everything that can happen to them.

use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use hyper::Method;
use raft_kv_client::client::{Ask, Client, bearer};
use raft_kv_client::{Exit, this_program};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Fault, PATIENCE, etcd};
use crate::launcher::run;
use crate::machines::{Condition, Damage, Machines, files};

const FLAGS: &[&str] = &[
    "--https",
    "--cluster-id",
    "torture",
    "--tick-ms",
    "50",
    "--snapshot-every",
    "300",
    "--log-to",
    "stderr",
];
/// The length of a cut after which TCP itself would be silent for another half minute.
const LONG_CUT: Duration = Duration::from_secs(30);

/// The number of bytes at the end of a log that can be damaged. Some are before the snapshot, some after it.
const RECENT: usize = 64 << 10;
/// The time that a removed node gets to learn of its removal. It never does if the leader changes just then.
const NOTICE: Duration = Duration::from_secs(2);
/// How much longer than a server's timeout a client waits.
const GRACE: Duration = Duration::from_millis(300);
/// The name of the file with the clients' token.
const TOKENS: &str = "tokens";
/// The name of the file with the authority's certificate.
const CA: &str = "ca.pem";

/// The servers 1 to n.
pub(super) struct Servers {
    machines: Machines,
    http: Client,
    starts: Arc<AtomicU64>,
}

impl Servers {
    /// Creates the network and the certificates.
    ///
    /// # Errors
    /// Returns an error if the system doesn't allow it.
    pub(super) fn new(count: u64, commit_on_followers: bool, dir: &Path) -> Result<Servers, Exit> {
        let credentials = dir.join("credentials");
        let mut program = Command::new(this_program().map_err(Exit::failed)?);
        run(program.arg("certificates").arg(&credentials).args((1..=count).map(|id| id.to_string())))?;
        let token: String = std::iter::repeat_with(fastrand::alphanumeric).take(32).collect();
        // Servers warn of a token that other users can read.
        let mut tokens = File::options();
        let tokens = tokens.write(true).create_new(true).mode(0o600).open(credentials.join(TOKENS));
        tokens.and_then(|mut file| writeln!(file, "admin {token}")).map_err(Exit::failed)?;
        let http = Client::for_restarts(Some(&credentials.join(CA)), bearer(&token));
        let http = http.map_err(Exit::Failed)?.with_grace(GRACE);

        let mut machines = Machines::new(count, dir)?;
        machines.cluster.use_raft_kv(None, FLAGS);
        for node in &mut machines.cluster.nodes {
            node.use_certificates(&credentials);
            node.set_argument("--tokens", credentials.join(TOKENS));
            node.serve_etcd();
            if commit_on_followers {
                node.add_flag("--commit-on-followers");
            }
        }
        Ok(Servers { machines, http, starts: Arc::default() })
    }

    /// Starts a new cluster and waits until it works.
    ///
    /// # Errors
    /// Returns an error if a server can't be started.
    pub(super) async fn start(&mut self) -> Result<(), Exit> {
        self.machines.cluster.bootstrap()?;
        (1..=self.count()).try_for_each(|id| self.launch(id))?;
        self.recovered().await.map(drop)
    }

    pub(super) fn count(&self) -> u64 {
        self.machines.count()
    }

    pub(super) fn addr(&self, id: u64) -> SocketAddr {
        self.machines.cluster[id].http
    }

    /// Returns a client that the servers accept.
    pub(super) fn client(&self) -> Client {
        self.http.clone()
    }

    /// Returns the counter that grows before each start of a server.
    pub(super) fn starts(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.starts)
    }

    pub(super) fn addrs(&self) -> Vec<SocketAddr> {
        (1..=self.count()).map(|id| self.addr(id)).collect()
    }

    /// Returns everything that a server has logged.
    pub(super) fn log(&self, id: u64) -> String {
        self.machines.log(id)
    }

    fn launch(&mut self, id: u64) -> Result<(), Exit> {
        self.starts.fetch_add(1, Ordering::SeqCst);
        self.machines.cluster[id].start()
    }

    /// Injects a fault and ends it. Returns a description.
    ///
    /// # Errors
    /// Returns an error if the cluster refuses something that it must accept.
    pub(super) async fn inject(&mut self, fault: Fault, random: &mut Rng) -> Result<String, Exit> {
        let id = random.u64(1..=self.count());
        let hold = Duration::from_millis(random.u64(200..2_000));
        // Often long enough for the leader to be replaced.
        let is_gradual = matches!(fault, Fault::SlowDisk | Fault::Hang | Fault::LargePackets);
        let hold = if is_gradual { hold * 5 } else { hold };
        let time = format!("{:.1} s", hold.as_secs_f64());
        Ok(match fault {
            Fault::Kill => {
                self.machines.kill(id);
                sleep(hold).await;
                self.launch(id)?;
                format!("node {id} was killed and down for {time}")
            }
            Fault::KillAll => {
                (1..=self.count()).for_each(|id| self.machines.kill(id));
                (1..=self.count()).try_for_each(|id| self.launch(id))?;
                "all nodes were killed".to_owned()
            }
            Fault::Pause => {
                self.endure(id, Condition::Paused, hold).await?;
                format!("node {id} was suspended for {time}")
            }
            Fault::CutOff => {
                self.machines.cut(true, &|from, to| from == id || to == id)?;
                sleep(hold).await;
                self.machines.cut(false, &|_, _| true)?;
                format!("node {id} was cut off for {time}")
            }
            Fault::OneWay => {
                let next = id % self.count() + 1;
                self.machines.cut(true, &|from, to| (from, to) == (id, next))?;
                sleep(hold).await;
                self.machines.cut(false, &|_, _| true)?;
                format!("node {id} couldn't reach node {next} for {time}")
            }
            Fault::Apart => {
                self.machines.cut(true, &|_, _| true)?;
                sleep(LONG_CUT).await;
                self.machines.cut(false, &|_, _| true)?;
                format!("no node could reach another for {} s", LONG_CUT.as_secs())
            }
            Fault::Transfer => {
                self.transfer(id).await?;
                format!("leadership was transferred to node {id}")
            }
            Fault::LoseDisk => {
                self.machines.wipe(id)?;
                self.launch(id)?;
                format!("node {id} lost its disk")
            }
            Fault::Replace => {
                let other = id % self.count() + 1;
                self.remove(id, other).await?;
                self.machines.wipe(id)?;
                self.launch(id)?;
                let body = json!({ "id": id, "role": "voter", "raft_addr": self.machines.cluster[id].raft });
                self.administer(other, Method::POST, "/members", &body).await?;
                format!("node {id} was removed, and added again without data")
            }
            Fault::FlipBit => {
                self.damage(id, Damage::Flipped, random)?;
                sleep(hold).await;
                // Unnoticed damage would add to that of the next rounds.
                self.machines.cluster.check_running()?;
                self.machines.kill(id);
                self.launch(id)?;
                format!("node {id} ran with a flipped bit for {time}")
            }
            Fault::DamageFile => {
                let damage = [Damage::Flipped, Damage::Truncated, Damage::Missing][random.usize(..3)];
                self.machines.kill(id);
                self.damage(id, damage, random)?;
                self.launch(id)?;
                format!("node {id} started with a damaged log file ({damage:?})")
            }
            Fault::SlowDisk => {
                self.endure(id, Condition::SlowSyncs, hold).await?;
                format!("node {id} had a slow disk for {time}")
            }
            Fault::FullDisk => {
                self.machines.set_small_disk(id, true)?;
                self.launch(id)?;
                self.recovered().await?;
                // After its restart, the node would hardly ever lead.
                if random.bool() {
                    self.transfer(id).await?;
                }
                self.endure(id, Condition::FullDisk, hold).await?;
                self.recovered().await?;
                self.machines.set_small_disk(id, false)?;
                self.launch(id)?;
                format!("node {id} had a full disk for {time}")
            }
            Fault::Hang => {
                let end = Instant::now() + hold;
                self.machines.hang(id, hold)?;
                while self.write(id, "1").await? {
                    if Instant::now() > end + hold {
                        return Err(Exit::failed(format!("the state machine of node {id} doesn't hang")));
                    }
                }
                sleep_until(end).await;
                format!("the state machine of node {id} hung for {time}")
            }
            Fault::LargePackets => {
                self.endure(id, Condition::LargePacketsLost, hold).await?;
                format!("node {id} lost its large packets for {time}")
            }
            Fault::DeclaredCopy => {
                self.restore_copy(id, hold).await?;
                self.machines.cluster[id].add_flag("--restored-copy");
                self.launch(id)?;
                self.machines.cluster[id].arguments.pop();
                format!("node {id} started with a declared copy that was {time} old")
            }
            Fault::UndeclaredCopy => {
                self.restore_copy(id, hold).await?;
                // Otherwise acknowledged writes could be lost, which no server can prevent.
                self.wait_for_write().await?;
                self.launch(id)?;
                format!("node {id} started with an undeclared copy that was {time} old")
            }
        })
    }

    /// Begins a condition, waits until it has an effect, and ends it after `hold`.
    async fn endure(&mut self, id: u64, condition: Condition, hold: Duration) -> Result<(), Exit> {
        let start = Instant::now();
        self.machines.begin(id, condition)?;
        while !self.machines.has_effect(id, condition)? {
            if start.elapsed() > PATIENCE {
                return Err(Exit::failed(format!("{condition:?} has no effect on node {id}")));
            }
            if matches!(condition, Condition::FullDisk | Condition::LargePacketsLost) {
                // The clients' values are tiny.
                self.write(id, &"1".repeat(2_000)).await?;
            }
            sleep(Duration::from_millis(50)).await;
        }
        sleep(hold).await;
        self.machines.end(id, condition)
    }

    /// Damages a recent record of a server's log.
    fn damage(&self, id: u64, damage: Damage, random: &mut Rng) -> Result<(), Exit> {
        let file = files(&self.machines.data(id), "log-").into_iter().rfind(|it| it.extension().is_none());
        let file = file.ok_or_else(|| Exit::failed(format!("node {id} has no log file")))?;
        // The file is extended with zeros in advance.
        let end = std::fs::read(&file).map_err(Exit::failed)?.iter().rposition(|byte| *byte != 0);
        let end = end.unwrap_or_default();
        damage.apply(&file, end - random.usize(..RECENT) % (end + 1))
    }

    /// Kills a server, and replaces its data with a copy of this age.
    async fn restore_copy(&mut self, id: u64, age: Duration) -> Result<(), Exit> {
        self.machines.copy(id)?;
        sleep(age).await;
        self.machines.restore(id)
    }

    async fn transfer(&self, id: u64) -> Result<(), Exit> {
        self.administer(id, Method::POST, "/transfer", &json!({ "to": id })).await
    }

    /// Returns whether a server acknowledges a write.
    async fn write(&self, id: u64, value: &str) -> Result<bool, Exit> {
        let answer = self.http.send(self.addr(id), &Ask::put("probe", value).within(500)).await;
        Ok(answer.is_ok_and(|answer| answer.status == 204))
    }

    /// Waits until any server acknowledges a write.
    async fn wait_for_write(&mut self) -> Result<(), Exit> {
        let (start, mut id) = (Instant::now(), 1);
        while !self.write(id, "1").await? {
            self.machines.cluster.check_running()?;
            if start.elapsed() > PATIENCE {
                return Err(Exit::failed(format!("no write succeeded within {} s", PATIENCE.as_secs())));
            }
            sleep(Duration::from_millis(10)).await;
            id = id % self.count() + 1;
        }
        Ok(())
    }

    /// Removes a member through another one, and checks that it then serves no watches.
    async fn remove(&self, id: u64, through: u64) -> Result<(), Exit> {
        let server = self.machines.cluster[id].etcd;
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
        let addr = self.addr(id);
        let answer = self.http.insist(|| vec![addr], method, target, &body, PATIENCE).await;
        answer.map(drop).map_err(|why| Exit::failed(format!("{target} {body} isn't carried out: {why}")))
    }

    /// Waits until the cluster accepts writes again, and then until every server has all data. Returns how
    /// long the first took.
    ///
    /// # Errors
    /// Returns an error if either takes too long.
    pub(super) async fn recovered(&mut self) -> Result<Duration, Exit> {
        let start = Instant::now();
        self.wait_for_write().await?;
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
            // A node stops repairing itself if too many of these are left.
            for dir in files(&self.machines.data(id), "set-aside-") {
                std::fs::remove_dir_all(dir).map_err(Exit::failed)?;
            }
        }
        Ok(took)
    }

    /// Returns whether a server is a voter that helps to commit entries.
    async fn is_whole(&mut self, id: u64) -> Result<bool, Exit> {
        self.machines.cluster.check_running()?;
        let Some(status) = self.status(id).await? else { return Ok(false) };
        let has_leader = status.get("leader").is_some_and(Value::is_u64);
        Ok(is_voter(&status, id) == Some(true)
            && has_leader
            && status.get("standing") == Some(&json!("full")))
    }

    /// Returns a server's status, or `None` if it doesn't respond.
    async fn status(&self, id: u64) -> Result<Option<Value>, Exit> {
        let answer = self.http.send(self.addr(id), &Ask::get("/status").within(1_000)).await;
        Ok(answer.ok().map(|answer| answer.json()))
    }
}

/// Returns whether a status names this node as a voter, or `None` if it has no configuration.
fn is_voter(status: &Value, id: u64) -> Option<bool> {
    Some(status.pointer("/conf_state/voters")?.as_array()?.contains(&json!(id)))
}
