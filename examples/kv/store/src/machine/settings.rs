//! The settings that all nodes share, and the space that they leave.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::settings::Setting;

/// The number of members in whose name the alarm can be raised. A further one isn't listed. All nodes must
/// agree on this number.
pub const MAX_ALARMS: usize = 256;

/// The settings of a cluster. A [`Setting`] changes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The limit on the keys and values in bytes, if one was set. Until then, [`MAX_DATA`](super::MAX_DATA)
    /// holds for etcd's protocol, and other commands have no limit.
    pub limit: Option<u64>,
    /// The members in whose name the alarm `NOSPACE` was raised. While there is one, all puts fail.
    pub alarms: BTreeSet<u64>,
    /// The URL at which each member serves etcd's clients.
    pub client_urls: BTreeMap<u64, String>,
}

impl Settings {
    pub(super) fn change(&mut self, setting: Setting) {
        match setting {
            Setting::Limit(bytes) => self.limit = Some(bytes),
            Setting::Raise(member) => self.alarms.extend((self.alarms.len() < MAX_ALARMS).then_some(member)),
            Setting::Disarm(member) => drop(self.alarms.remove(&member)),
            Setting::ClientUrl(member, url) if url.is_empty() => drop(self.client_urls.remove(&member)),
            Setting::ClientUrl(member, url) => drop(self.client_urls.insert(member, url)),
        }
    }

    /// Returns the changes that turn the default into these settings.
    pub(super) fn changes(&self) -> impl Iterator<Item = Setting> {
        let urls = self.client_urls.iter().map(|(member, url)| Setting::ClientUrl(*member, url.clone()));
        let alarms = self.alarms.iter().copied().map(Setting::Raise);
        self.limit.map(Setting::Limit).into_iter().chain(alarms).chain(urls)
    }
}

/// The use of the store's space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// The size of the keys and values in bytes, which counts towards the limit. Each key counts 200 bytes
    /// more than it has.
    pub data: u64,
    /// The size of the history in bytes.
    pub history: u64,
    /// The size of the keys and values of an unfinished import, in bytes.
    pub staged: u64,
    /// The limit in bytes.
    pub limit: u64,
    /// Whether the limit was set, so that it holds for both protocols.
    pub is_set: bool,
    /// Whether a client has raised the alarm `NOSPACE`.
    pub is_alarmed: bool,
}

impl Space {
    /// Returns whether puts of etcd's protocol fail.
    pub fn is_full(&self) -> bool {
        self.is_alarmed || self.data >= self.limit
    }

    /// Returns whether puts of both protocols fail.
    pub fn refuses_all_puts(&self) -> bool {
        self.is_alarmed || (self.is_set && self.data >= self.limit)
    }
}
