//! The cluster on which all tests of nodes run.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use raft_host::slog::{Discard, Logger, o};
use raft_host::{Host, Member, NodeId, Settings, StartError};
use tempfile::TempDir;

use super::waits::{establish, soon};
use crate::LIMIT;
use crate::machines::{InMemory, Kind, Place};

pub(super) fn id(number: usize) -> NodeId {
    NodeId::new(number as u64).unwrap()
}

/// Sets an election timeout that outlasts every test, so that a busy machine can't cause an election.
pub(super) fn steady(settings: &mut Settings) {
    settings.election_ticks = 6_000;
}

/// Lets a node campaign by itself, and gives up requests early enough for a test to repeat them.
pub(super) fn electing(settings: &mut Settings) {
    (settings.election_ticks, settings.timeout) = (25, Duration::from_secs(5));
}

/// Bootstraps a cluster, and [runs](Site::run) it.
pub(super) async fn cluster<M: Kind>(voters: usize) -> (Site, Vec<Host<M>>) {
    let site = Site::new(voters).await;
    let nodes = site.run().await;
    (site, nodes)
}

/// The addresses, directories and state machines of nodes 1 to 5. By default, only a test causes elections.
pub(super) struct Site {
    pub(super) dir: TempDir,
    pub(super) addrs: Vec<(u64, String)>,
    pub(super) places: [Place; 5],
    /// The initial voters.
    voters: RangeInclusive<usize>,
    adjust: Box<dyn Fn(&mut Settings)>,
}

impl Site {
    /// Bootstraps a cluster of the first nodes.
    pub(super) async fn new(voters: usize) -> Site {
        Site::empty(1..=voters).bootstrap().await
    }

    /// Returns a site without data directories.
    pub(super) fn empty(voters: RangeInclusive<usize>) -> Site {
        cases::raise_file_limit();
        let (dir, addrs) = (tempfile::tempdir().unwrap(), cases::addresses::free(5));
        Site { dir, addrs, places: Default::default(), voters, adjust: Box::new(|_| ()) }
    }

    pub(super) async fn bootstrap(self) -> Site {
        for number in self.voters.clone() {
            self.settings(number).bootstrap().await.unwrap();
        }
        self
    }

    /// Changes the settings of all later starts, in place of an earlier change.
    pub(super) fn with(self, adjust: impl Fn(&mut Settings) + 'static) -> Site {
        Site { adjust: Box::new(adjust), ..self }
    }

    pub(super) fn data_dir(&self, number: usize) -> PathBuf {
        self.dir.path().join(number.to_string())
    }

    /// Returns the files of a node whose names have this prefix.
    pub(super) fn files(&self, number: usize, prefix: &str) -> Vec<PathBuf> {
        let files = self.data_dir(number).read_dir().unwrap().flatten();
        files.filter(|it| it.file_name().to_string_lossy().starts_with(prefix)).map(|it| it.path()).collect()
    }

    pub(super) fn addr(&self, number: usize) -> &str {
        &self.addrs[number - 1].1
    }

    pub(super) fn member(&self, number: usize, votes: bool) -> Member {
        let mut member = Member::new(id(number), votes);
        member.addr = Some(self.addr(number).to_owned());
        member
    }

    pub(super) fn settings(&self, number: usize) -> Settings {
        let members = self.voters.clone().map(|voter| (voter as u64, self.addr(voter)));
        let mut settings = Settings::new(number as u64, self.data_dir(number), members);
        settings.listen = self.addr(number).to_owned();
        settings.service_addr = format!("service:{number}");
        (settings.tick, settings.snapshot_every, settings.timeout) = (Duration::from_millis(20), 20, LIMIT);
        (settings.log, settings.stop_on_drop) = (Logger::root(Discard, o!()), true);
        // A node that starts again waits for an election timeout, and a single voter can't be deposed.
        if settings.members.len() > 1 {
            steady(&mut settings);
        }
        (self.adjust)(&mut settings);
        settings
    }

    pub(super) async fn try_start<M: Kind>(&self, number: usize) -> Result<Host<M>, StartError> {
        soon(self.settings(number).start(M::source(&self.places[number - 1]))).await
    }

    pub(super) async fn start<M: Kind>(&self, number: usize) -> Host<M> {
        self.try_start(number).await.unwrap()
    }

    pub(super) async fn start_with<M: Kind>(
        &self,
        number: usize,
        adjust: impl FnOnce(&mut Settings),
    ) -> Host<M> {
        let mut settings = self.settings(number);
        adjust(&mut settings);
        soon(settings.start(M::source(&self.places[number - 1]))).await.unwrap()
    }

    /// Starts a process with the id of a member, but with the directory and the address of node 4.
    pub(super) async fn start_twin(&self, number: usize) -> Host<InMemory> {
        self.start_with(4, |it| (it.id, it.advertise) = (number as u64, Some(self.addr(4).to_owned()))).await
    }

    pub(super) async fn start_voters<M: Kind>(&self) -> Vec<Host<M>> {
        let mut nodes = Vec::new();
        for number in self.voters.clone() {
            nodes.push(self.start(number).await);
        }
        nodes
    }

    /// Starts the initial voters, and returns once the first of them leads and has recorded their identities.
    pub(super) async fn run<M: Kind>(&self) -> Vec<Host<M>> {
        let nodes = self.start_voters().await;
        establish(&nodes).await;
        nodes
    }
}
