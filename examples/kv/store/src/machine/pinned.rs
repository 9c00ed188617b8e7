//! A state of the keys that later commands don't change.

use std::sync::Arc;

use super::revisions::Revisions;
use super::store::Store;
use super::view::View;

/// The keys and their history at the time of [`Machine::pin`](super::Machine::pin).
///
/// Use it for long reads, which then need no lock on the machine. It shares its memory with the machine, and
/// keeps whatever the machine replaces or compacts in the meantime. Dropping the last clone frees that
/// memory, so do that outside of locks, and soon.
#[derive(Clone, Debug)]
pub struct Pinned(Arc<(Store, Revisions)>);

impl Pinned {
    pub(super) fn new(store: &Store, revisions: &Revisions) -> Pinned {
        Pinned(Arc::new((store.clone(), revisions.without_leases())))
    }

    /// Returns the pinned state. Its [`leases`](View::leases) are empty, but keys show the ids of theirs.
    pub fn view(&self) -> View<'_> {
        let (store, revisions) = &*self.0;
        View::new(store, revisions)
    }
}
