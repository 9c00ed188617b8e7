//! The problems of a whole node.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::health::{Problem, ProblemKind};

/// At most one problem of each kind, with the time at which it ends by itself.
#[derive(Default)]
pub(crate) struct Problems(BTreeMap<ProblemKind, (String, Duration)>);

impl Problems {
    pub(crate) fn raise(&mut self, kind: ProblemKind, detail: String) {
        self.raise_until(kind, detail, Duration::MAX);
    }

    pub(crate) fn raise_until(&mut self, kind: ProblemKind, detail: String, end: Duration) {
        self.0.insert(kind, (detail, end));
    }

    pub(crate) fn resolve(&mut self, kind: ProblemKind) {
        self.0.remove(&kind);
    }

    /// Returns whether a problem was raised and not resolved.
    pub(crate) fn has(&self, kind: ProblemKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub(crate) fn at(&self, now: Duration) -> impl Iterator<Item = Problem> {
        let current = self.0.iter().filter(move |(_, (_, end))| now < *end);
        current.map(|(kind, (detail, _))| Problem::new(*kind, detail))
    }
}
