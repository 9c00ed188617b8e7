//! Remembers the copies that have passed their checks, so that none starts twice from the same files.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use crate::duty::Verdict;
use crate::view::View;

/// The number of copies at which all are forgotten. Each takes about 300 bytes.
const CAPACITY: usize = 200_000;

/// The copies of one type of loop, by a digest of everything that they can see. Runs may share it.
#[derive(Default)]
pub(crate) struct Checked {
    /// Each copy that has started, and the digest of the history that it agrees with.
    views: RefCell<HashMap<u64, (View, u64)>>,
    others: RefCell<HashSet<u64>>,
}

impl Checked {
    /// Returns the result of `restart`, without a call if it is known for the same history.
    pub(crate) fn view(
        &self,
        key: u64,
        history: impl Fn(&View) -> u64,
        restart: impl FnOnce() -> Verdict<View>,
    ) -> Verdict<View> {
        if let Some((view, _)) = self.views.borrow().get(&key).filter(|(view, it)| history(view) == *it) {
            return Ok(view.clone());
        }
        let view = restart()?;
        let mut views = self.views.borrow_mut();
        if views.len() + self.others.borrow().len() >= CAPACITY {
            views.clear();
            self.others.take();
        }
        views.insert(key, (view.clone(), history(&view)));
        Ok(view)
    }

    /// Runs a check, unless it has passed before.
    pub(crate) fn once(&self, key: u64, check: impl FnOnce() -> Verdict) -> Verdict {
        if !self.others.borrow().contains(&key) {
            check()?;
            self.others.borrow_mut().insert(key);
        }
        Ok(())
    }
}
