//! Adds groups to the event loop, and carries out the first group's decisions about them.

use raft_driver::driver::GroupChanges;
use raft_driver::{GroupId, Machine};
use slog::info;

use super::{EventLoop, mark};
use crate::host::disk_thread::Job;
use crate::host::error::StartError;
use crate::host::group::Group;

impl<M: Machine> EventLoop<M> {
    /// Adds a group, unless it runs already or was deleted.
    pub(in crate::host) fn add(&mut self, group: impl Into<Box<Group<M>>>) -> Result<(), StartError> {
        let mut group: Box<Group<M>> = group.into();
        let (id, request) = (group.id, group.bootstrap.take());
        if self.groups.contains_key(&id) {
            return Err(StartError::Options(format!("group {id} runs already")));
        }
        if self.groups.get(&GroupId::FIRST).is_some_and(|first| first.driver.groups().is_deleted(id)) {
            return Err(StartError::Deleted(id));
        }
        for (peer, directory, versions) in self.neighbours.present() {
            group.connect(peer, directory, versions);
        }
        group.driver.disk_full(self.disk_full);
        if let Some(first) = self.formats() {
            group.driver.limit_formats(first);
        }
        mark(&mut group, &mut self.due);
        self.groups.insert(id, group);
        if let Some((voters, consent)) = request {
            self.with(GroupId::FIRST, |first| first.driver.request_bootstrap(id, voters, consent));
        }
        self.follow_list()
    }

    /// Bootstraps and deletes groups as the first one has decided.
    pub(super) fn follow_list(&mut self) -> Result<(), StartError> {
        let Some(first) = self.groups.get_mut(&GroupId::FIRST).map(|it| &mut it.driver) else {
            return Ok(());
        };
        let Some(GroupChanges { bootstraps, has_deletions, .. }) = first.group_changes() else {
            return Ok(());
        };
        if has_deletions {
            let mut deleted = self.reader.open_groups();
            deleted.retain(|id| first.groups().is_deleted(*id));
            self.delete(deleted);
        }
        for (id, voters) in bootstraps {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            if group.driver.bootstrap(voters).map_err(StartError::Core)? && group.vouches {
                group.driver.vouch_for_storage();
            }
            mark(group, &mut self.due);
        }
        Ok(())
    }

    fn delete(&mut self, groups: Vec<GroupId>) {
        for id in &groups {
            info!(self.log, "deleting a group"; "group" => id.0);
            self.groups.remove(id);
            self.awake.remove(id);
            self.transport.restored(*id);
        }
        if !groups.is_empty() {
            self.writes.push(Job::Delete(groups));
            self.is_write_urgent = true;
        }
    }
}
