//! The ways to start a node up to 0.1.1, built on [`Settings`], which documents each field.
//!
//! They bootstrap a cluster in an empty directory unless `join` is set, and leave off the [`Protections`]
//! that change what a call returns.

use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::disk::Disk;
use raft_driver::driver::LeaderPolicy;
use raft_driver::internal::{AnySource, Engine, NewMachine, Protections, Start};
use raft_driver::node::{StartError, on_disk, uptime};
use raft_driver::{DurableMachine, Machine, OnDisk};
use slog::{Discard, Drain, Level, Logger, o};
use tokio::net::TcpListener;

use crate::files::TlsFiles;
use crate::host::handle::Host;
use crate::host::lifecycle::start::with_machine;
use crate::host::settings::Settings;
use crate::logging;

#[deprecated(note = "use `Settings`, whose start has all protections and never bootstraps a cluster")]
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Options {
    pub id: u64,
    pub data_dir: PathBuf,
    pub cluster: String,
    pub listen: String,
    pub tls: Option<TlsFiles>,
    pub plain_text: bool,
    pub advertise: Option<String>,
    pub service_addr: String,
    pub members: BTreeMap<u64, String>,
    pub join: bool,
    pub tick: Duration,
    pub election_ticks: u32,
    pub heartbeat_ticks: u32,
    pub pre_vote: bool,
    pub snapshot_every: u64,
    pub timeout: Duration,
    pub vouch: bool,
    pub log: Logger,
}

impl Options {
    pub fn new(id: u64, data_dir: impl Into<PathBuf>) -> Options {
        Options {
            id,
            data_dir: data_dir.into(),
            cluster: "raft".to_owned(),
            listen: "127.0.0.1:0".to_owned(),
            tls: None,
            plain_text: false,
            advertise: None,
            service_addr: String::new(),
            members: BTreeMap::new(),
            join: false,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 1,
            pre_vote: true,
            snapshot_every: 10_000,
            timeout: Duration::from_secs(10),
            vouch: false,
            log: Logger::root(Discard, o!()),
        }
    }

    pub fn listen(self, addr: impl Into<String>) -> Options {
        Options { listen: addr.into(), ..self }
    }

    pub fn new_cluster<A: Into<String>>(self, members: impl IntoIterator<Item = (u64, A)>) -> Options {
        let members = members.into_iter().map(|(id, addr)| (id, addr.into())).collect();
        Options { members, join: false, ..self }
    }

    pub fn join<A: Into<String>>(self, members: impl IntoIterator<Item = (u64, A)>) -> Options {
        Options { join: true, ..self.new_cluster(members) }
    }

    pub fn open_disk(&self) -> Result<Disk, StartError> {
        open_or_bootstrap(&self.clone().into_settings())
    }

    fn into_settings(self) -> Settings {
        Settings {
            cluster: self.cluster,
            listen: self.listen,
            tls: self.tls,
            plain_text: self.plain_text,
            advertise: self.advertise,
            service_addr: self.service_addr,
            tick: self.tick,
            election_ticks: self.election_ticks,
            heartbeat_ticks: self.heartbeat_ticks,
            pre_vote: self.pre_vote,
            snapshot_every: self.snapshot_every,
            timeout: self.timeout,
            vouch: self.vouch,
            log: self.log,
            protections: Protections { joins: self.join, ..Protections::all(false) },
            ..Settings::new(self.id, self.data_dir, self.members)
        }
    }
}

impl Settings {
    /// Opens the directory like `open_directory`, and bootstraps it if it is empty.
    #[deprecated(note = "only for a service's released command lines: use `bootstrap`")]
    #[doc(hidden)]
    pub fn bootstrap_if_empty(&mut self) -> Result<(), StartError> {
        self.protections.joins = false;
        match open_or_bootstrap(self) {
            Err(error) if error.is_damage() => Ok(()),
            opened => opened.map(|disk| self.disk = Mutex::new(Some(disk))),
        }
    }
}

fn open_or_bootstrap(settings: &Settings) -> Result<Disk, StartError> {
    if settings.protections.joins {
        return settings.open_disk();
    }
    let voters = match settings.for_node().initial_voters() {
        Ok(voters) => voters,
        Err(_) if Disk::exists(&settings.data_dir) => return settings.open_disk(),
        Err(error) => return Err(error),
    };
    let mut disk = settings.open_disk()?;
    if disk.reader.is_blank() {
        disk.writer.bootstrap(voters).map_err(StartError::Disk)?;
    }
    Ok(disk)
}

#[deprecated(note = "use `Settings`")]
#[doc(hidden)]
#[derive(Debug)]
#[must_use = "the node runs only after `start`"]
pub struct HostBuilder<M> {
    settings: Settings,
    disk: Option<Disk>,
    listener: Option<TcpListener>,
    machine: PhantomData<fn(M)>,
}

impl<M> HostBuilder<M> {
    fn new(options: Options) -> HostBuilder<M> {
        HostBuilder { settings: options.into_settings(), disk: None, listener: None, machine: PhantomData }
    }

    /// Does nothing, because every node replaces lost leaders.
    pub fn replace_lost_leaders(self, _enabled: bool) -> HostBuilder<M> {
        self
    }

    pub fn forwarding(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.protections.forwarding = enabled;
        self
    }

    pub fn detect_divergence(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.protections.detect_divergence = enabled;
        self
    }

    pub fn self_repair(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.protections.self_repair = enabled;
        self
    }

    pub fn manage_groups(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.protections.manage_groups = enabled;
        self
    }

    pub fn stop_on_drop(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.stop_on_drop = enabled;
        self
    }

    pub fn upgrade_without_absent_members(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.upgrade_without_absent_members = enabled;
        self
    }

    pub fn trust_command_versions(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.trust_command_versions = enabled;
        self
    }

    pub fn manual_upgrades(mut self, enabled: bool) -> HostBuilder<M> {
        self.settings.manual_upgrades = enabled;
        self
    }

    pub fn leader_policy(mut self, policy: LeaderPolicy) -> HostBuilder<M> {
        self.settings.leader_policy = policy;
        self
    }

    pub fn verify_rate(mut self, bytes_per_second: u64) -> HostBuilder<M> {
        self.settings.verify_rate = bytes_per_second;
        self
    }

    pub fn restored_copy(mut self, label: Option<&str>) -> HostBuilder<M> {
        self.settings.restored_copy(label);
        self
    }

    pub fn on_repair_wait(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> HostBuilder<M> {
        self.settings.on_repair_wait(report);
        self
    }

    pub fn assume_command_version(mut self, version: u32) -> HostBuilder<M> {
        self.settings.assumed_command_version = version;
        self
    }

    pub fn log(mut self, log: Logger) -> HostBuilder<M> {
        self.settings.log = log;
        self
    }

    pub fn remembered_clients(mut self, clients: u32) -> HostBuilder<M> {
        self.settings.remembered_clients = Some(clients);
        self
    }

    pub fn disk(mut self, disk: Disk) -> HostBuilder<M> {
        self.disk = Some(disk);
        self
    }

    pub fn listener(mut self, listener: TcpListener) -> HostBuilder<M> {
        self.listener = Some(listener);
        self
    }

    fn prepare(self) -> Result<Settings, StartError> {
        let HostBuilder { settings, disk, listener, .. } = self;
        let disk = match disk.map_or_else(|| open_or_bootstrap(&settings), Ok) {
            Err(error) if error.is_damage() => None,
            opened => Some(opened?),
        };
        let listener = listener.map(TcpListener::into_std).transpose();
        let listener = listener.map_err(|error| settings.not_listening(error))?;
        Ok(Settings { disk: Mutex::new(disk), listener, ..settings })
    }
}

impl<M: Machine> HostBuilder<M> {
    pub async fn start(self, machine: M) -> Result<Host<M>, StartError> {
        self.prepare()?.start_from(AnySource::of(NewMachine::new(machine))).await.map(Host::cast)
    }
}

impl<D: DurableMachine> HostBuilder<OnDisk<D>> {
    pub async fn start_on_disk(
        self,
        files: impl IntoIterator<Item = PathBuf>,
        open: impl FnMut() -> io::Result<D> + Send,
    ) -> Result<Host<OnDisk<D>>, StartError> {
        self.prepare()?.start_from(on_disk(files, open).into()).await.map(Host::cast)
    }
}

#[doc(hidden)]
impl<M: Machine> Host<M> {
    #[deprecated(note = "use `Settings::start`")]
    pub fn builder(mut options: Options) -> HostBuilder<M> {
        if !options.log.is_enabled(Level::Critical) {
            options.log = logging::stderr(Level::Warning).new(o!("node" => options.id));
        }
        HostBuilder::new(options)
    }

    #[deprecated(note = "use `Settings::start`")]
    pub async fn start(options: Options, machine: M) -> Result<Host<M>, StartError> {
        HostBuilder::new(options).start(machine).await
    }

    #[deprecated(note = "use `Settings::start`, with `Settings::listener`")]
    pub fn start_with(
        options: Options,
        disk: Disk,
        listener: TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let settings = options.into_settings();
        let mut node = settings.for_node();
        node.hosted.advertise = Some(settings.advertised(&listener)?);
        let machine = NewMachine::new(machine);
        let node = with_machine(M::IS_ON_DISK, || {
            Engine::run(&Start::new(Arc::new(node)), disk, machine, uptime())
        })?;
        Host::launch(settings, node, listener).map(Host::cast)
    }
}
