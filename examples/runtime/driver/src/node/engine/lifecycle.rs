//! Starts and stops a node and its groups.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_disk::internal::Stamp;
use raft_disk::{Disk, GroupId};
use raft_proto::NodeId;
use slog::info;

use super::polling::network::Network;
use super::{Engine, State};
use crate::applier::NewMachine;
use crate::fatal::Fatal;
use crate::handshake::{Claims, Identity};
use crate::machine::Profile;
use crate::neighbours::Change;
use crate::node::calls::Calls;
use crate::node::error::StartError;
use crate::node::files::bootstrap::{check_restored_start, greeting};
use crate::node::files::budget::Budget;
use crate::node::files::directory::Directory;
use crate::node::files::log_queue::LogTask;
use crate::node::files::storage::Storage;
use crate::node::files::waiting::{Start, Waiting};
use crate::node::settings::NodeSettings;
use crate::node::source::AnySource;
use crate::node::state::effect::Effect;
use crate::node::state::group::Group;
use crate::node::state::groups::Groups;
use crate::node::state::ticks::Ticks;
use crate::parts::listing::GroupChanges;
use crate::repair::Wait;

/// The shortest tick of a repair, because its rounds must leave time for the peers to connect.
const MIN_REPAIR_TICK: Duration = Duration::from_millis(50);

impl Engine {
    pub(crate) fn start(
        mut settings: NodeSettings,
        mut source: AnySource<'_>,
        now: Duration,
    ) -> Result<Engine, StartError> {
        settings.check()?;
        settings.machine_files = source.files_beside(&settings.data_dir)?;
        let opened = settings.open_disk();
        Engine::open(Start::new(Arc::new(settings)), opened, &mut source, now)
    }

    pub(crate) fn restart(self, mut source: AnySource<'_>, now: Duration) -> Result<Engine, StartError> {
        let start = self.close()?;
        let opened = start.settings.open_disk();
        Engine::open(start, opened, &mut source, now)
    }

    pub(crate) fn add_group(
        &mut self,
        id: GroupId,
        voters: Vec<NodeId>,
        mut source: AnySource<'_>,
    ) -> Result<(), StartError> {
        let Some(directory) = self.directory().filter(|_| self.failure.is_none()) else { return Ok(()) };
        self.check_new(id)?;
        let machine = source.open()?;
        match machine.and_then(|machine| directory.open_group(id, voters, machine)) {
            Ok(group) => return self.insert(group),
            Err(error) if directory.repair_helps(&error) => {
                self.groups.unusable.push((id, error.to_string()));
                self.groups.touch(GroupId::FIRST);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(crate) fn stop(mut self) -> Result<(), Fatal> {
        self.release_writes();
        self.log_queue().map_or(Ok(()), |queue| queue.close())
    }

    /// Makes one attempt to start. The node runs afterwards, or waits for its repair.
    pub fn open(
        start: Start,
        opened: Result<Disk, StartError>,
        source: &mut AnySource<'_>,
        now: Duration,
    ) -> Result<Engine, StartError> {
        let settings = start.settings.clone();
        let profile = source.profile;
        let (cause, is_empty) = match start.examine(opened)? {
            Err(cause) => (cause, false),
            Ok(disk) => {
                let is_empty = disk.reader.last_index().is_zero();
                match source.open()?.and_then(|machine| Engine::run(&start, disk, machine, now)) {
                    Err(cause @ StartError::Machine(_)) if profile.is_on_disk && settings.repairs() => {
                        (cause, is_empty)
                    }
                    started => return started,
                }
            }
        };
        let mut waiting = Box::new(Waiting::begin(start, cause, is_empty, profile.commands)?);
        let report = waiting.report(Wait::Listening, now);
        let mut node = Engine::new(settings, profile, waiting.own.clone(), State::Waiting(waiting), now);
        node.effects.extend(report.map(Effect::RepairWaits));
        Ok(node)
    }

    /// Starts the first group from files that are usable.
    pub fn run(start: &Start, disk: Disk, machine: NewMachine, now: Duration) -> Result<Engine, StartError> {
        let settings = start.settings.clone();
        let profile = machine.profile;
        let own = settings.identity(disk.uid(), profile.commands)?;
        check_restored_start(&settings, &disk)?;
        let first_start = greeting(&settings, &disk);
        let Disk { reader, writer, snapshots } = disk;
        if !first_start.is_greeting() {
            snapshots.marks().started().map_err(StartError::Disk)?;
        }
        let manifest = snapshots.marks().manifest();
        let mut witness = manifest.witness.clone();
        witness.on_start(Stamp {
            directory: own.directory,
            process: own.process,
            write: reader.last_write(),
        });
        let is_repaired = manifest.is_repaired();
        let directory = Directory {
            id: own.id,
            reader,
            snapshots,
            settings: settings.clone(),
            is_repaired,
            output_memory: Default::default(),
        };
        // Its configuration was set when the directory was bootstrapped.
        let mut first = directory.open_group(GroupId::FIRST, Vec::new(), machine)?;
        for group in directory.reader.groups() {
            first.driver.on_group_begun(group);
        }
        if start.has_failed {
            first.driver.on_data_lost();
        }
        let storage = Storage::new(directory, writer, manifest, &own, now);
        let mut node = Engine::new(settings, profile, own, State::Running(Box::new(storage)), now);
        node.known.is_undecided = first_start.is_undecided();
        node.known.witness = witness;
        node.first_start = first_start;
        node.update_handshake();
        node.insert(first)?;
        node.publish(GroupId::FIRST);
        node.groups.listen();
        Ok(node)
    }

    fn new(
        settings: Arc<NodeSettings>,
        profile: Profile,
        own: Identity,
        state: State,
        now: Duration,
    ) -> Engine {
        let (tick, is_first_start) = match &state {
            State::Running(storage) => (settings.tick, storage.directory.reader.last_index().is_zero()),
            State::Waiting(_) => (settings.tick.max(MIN_REPAIR_TICK), false),
        };
        Engine {
            profile,
            now,
            started: now,
            ticks: Ticks::new(tick, now),
            state,
            failure: None,
            problems: Default::default(),
            budget: Budget::new(settings.tuning.log_ceiling, settings.max_disk_bytes),
            groups: Groups::new(settings.election_timeout(), settings.max_writes_in_flight),
            notices: Default::default(),
            waiting: 0,
            is_checking: false,
            effects: VecDeque::new(),
            known: Default::default(),
            first_start: Default::default(),
            successor: Default::default(),
            claims: Claims::new(is_first_start),
            duplicates: Default::default(),
            neighbours: Default::default(),
            replies: Default::default(),
            too_large: None,
            network: Network::new(&settings, &own),
            calls: Calls::new(),
            jobs: Default::default(),
            own,
            settings,
        }
    }

    /// Frees the data directory for the next attempt to start, and sets its files aside if that was decided.
    pub fn close(self) -> Result<Start, StartError> {
        match self.state {
            State::Waiting(waiting) => waiting.finish(),
            State::Running(storage) => {
                // The next start finds out what is wrong with the files.
                let _ = storage.queue.close();
                if self.jobs.outstanding == 0 {
                    storage.directory.reader.unlock_directory();
                }
                let mut start = Start::new(self.settings);
                start.has_failed = self.failure.is_some();
                Ok(start)
            }
        }
    }

    /// Queues the writes that wait for a tick, because the node stops.
    pub(super) fn release_writes(&mut self) {
        if let Some(storage) = self.state.storage() {
            storage.release();
        }
    }

    /// Ends the node, and marks its directory accordingly.
    pub(super) fn fail(&mut self, failure: Fatal) {
        if self.failure.is_none() {
            self.failure = self.directory().map(|directory| directory.mark(failure));
        }
    }

    fn check_new(&self, id: GroupId) -> Result<(), StartError> {
        if self.groups.all.contains_key(&id) {
            return Err(StartError::Options(format!("group {id} runs already")));
        }
        if self.groups.first().is_some_and(|first| first.driver.groups().is_deleted(id)) {
            return Err(StartError::Deleted(id));
        }
        Ok(())
    }

    /// Adds a restored group, unless it runs already or was deleted.
    pub fn insert(&mut self, mut group: Box<Group>) -> Result<(), StartError> {
        let (id, request) = (group.id, group.bootstrap.take());
        self.check_new(id)?;
        if let Some(first) = self.groups.first().filter(|_| request.is_some()) {
            first.driver.check_room_for(id).map_err(StartError::Options)?;
        }
        for (peer, directory, versions) in self.neighbours.present() {
            group.on_neighbour(Change::Connected(peer, directory, versions));
        }
        group.driver.disk_full(self.state.storage().is_some_and(|storage| storage.is_full()));
        if let Some(first) = self.groups.first() {
            group.driver.limit_formats(first.driver.formats());
        }
        self.groups.all.insert(id, group);
        self.groups.touch(id);
        if let Some(voters) = request {
            self.groups.with(GroupId::FIRST, |first| first.driver.request_bootstrap(id, voters));
        }
        self.follow_list()
    }

    /// Bootstraps and deletes groups as the first one has decided.
    pub(super) fn follow_list(&mut self) -> Result<(), StartError> {
        let Some(first) = self.groups.all.get_mut(&GroupId::FIRST).map(|it| &mut it.driver) else {
            return Ok(());
        };
        let Some(GroupChanges { bootstraps, has_deletions, .. }) = first.group_changes() else {
            return Ok(());
        };
        if has_deletions && let Some(storage) = self.state.storage() {
            let mut deleted = storage.directory.reader.open_groups();
            deleted.retain(|id| first.groups().is_deleted(*id));
            for id in &deleted {
                info!(self.settings.log, "deleting a group"; "group" => id.0);
                self.groups.remove(*id);
                self.effects.push_back(Effect::Deleted(*id));
            }
            if !deleted.is_empty() {
                storage.push(LogTask::Delete(deleted));
            }
        }
        for (id, voters) in bootstraps {
            let Some(group) = self.groups.touch(id) else { continue };
            if group.driver.bootstrap(voters).map_err(StartError::Core)? && self.settings.vouch {
                group.driver.vouch_for_storage();
            }
        }
        Ok(())
    }
}
