//! The log files that a running node relies on, and the damage that it has found in any of its files.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::fs::names::number_of;

/// The number of findings to keep until they are reported.
const MAX_UNREPORTED: usize = 100;

/// A file that is damaged, truncated or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// The name of the file in its data directory.
    pub file: String,
    /// The first defect that was found in it.
    pub reason: String,
}

impl Damage {
    pub(crate) fn new(file: &str, reason: impl fmt::Display) -> Damage {
        Damage { file: file.to_owned(), reason: reason.to_string() }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.file, self.reason)
    }
}

/// The part of a log file that must be intact.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    pub(crate) name: String,
    pub(crate) salt: u64,
    /// The end of the last durable record, which the writer advances without a lock.
    pub(crate) end: Arc<AtomicU64>,
}

/// The lists that the readers, the writer and the verifier of a directory share.
#[derive(Debug, Default)]
pub(crate) struct Inventory(Mutex<Lists>);

#[derive(Debug, Default)]
struct Lists {
    logs: BTreeMap<String, Extent>,
    damage: BTreeMap<String, Damage>,
    unreported: Vec<Damage>,
}

impl Inventory {
    fn lock(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_log(&self, extent: Extent) {
        self.lock().logs.insert(extent.name.clone(), extent);
    }

    /// Notes that a log file is about to be removed, so that its absence is no damage.
    pub(crate) fn retire_log(&self, name: &str) {
        self.lock().logs.remove(name);
    }

    pub(crate) fn logs(&self) -> Vec<Extent> {
        self.lock().logs.values().cloned().collect()
    }

    /// Notes damage, unless the file is retired or known to be damaged.
    pub(crate) fn note(&self, damage: Damage) {
        let mut lists = self.lock();
        let is_retired = number_of(&damage.file).is_some() && !lists.logs.contains_key(&damage.file);
        if is_retired || lists.damage.contains_key(&damage.file) {
            return;
        }
        if lists.unreported.len() < MAX_UNREPORTED {
            lists.unreported.push(damage.clone());
        }
        lists.damage.insert(damage.file.clone(), damage);
    }

    /// Notes that a file was replaced or removed.
    pub(crate) fn clear(&self, name: &str) {
        self.lock().damage.remove(name);
    }

    pub(crate) fn is_damaged(&self, name: &str) -> bool {
        self.lock().damage.contains_key(name)
    }

    pub(crate) fn damage(&self) -> Vec<Damage> {
        self.lock().damage.values().cloned().collect()
    }

    pub(crate) fn take_unreported(&self) -> Vec<Damage> {
        std::mem::take(&mut self.lock().unreported)
    }
}
