//! Reads of keys at any revision.
//!
//! The keys at a revision are the current ones that weren't modified since, and the earlier states in the
//! history that were set up to that revision and replaced after it.

use raft_etcd::messages::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};
use raft_etcd::{Error, Keys};

use super::history::Change;
use super::order::{Found, order, sort};
use super::store::{Record, Revised};
use super::view::View;
use super::work::Work;

/// The number of changes for each key from which seeking is faster than a scan. Tests use a low number, so
/// that short histories take both ways.
const CHANGES_PER_SEEK: u64 = if cfg!(test) { 2 } else { 64 };
/// The work of seeking a key's first and last change, and the next key.
const VISITS_PER_SEEK: u64 = 3;

impl<'a> View<'a> {
    /// Reads keys. The caller has [checked](raft_etcd::check::range) the request.
    ///
    /// With a limit, and sorted by key or not at all, the time depends on the limit and not on the size of
    /// the range. A read of an earlier revision also visits the changes since then, or the history of the
    /// range if that is shorter, or only a few changes of each key if the keys change often.
    /// [`range_cost`](View::range_cost) tells the work in advance.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted, or doesn't exist yet.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        self.check(request.revision)?;
        let wanted = wanted(request);
        let order = |a: &Found<'_>, b: &Found<'_>| {
            if cuts_before_sorting(request) { a.0.cmp(b.0) } else { order(request, a, b) }
        };
        let mut found = Vec::new();
        let keep_first = |found: &mut Vec<_>| {
            if found.len() > wanted {
                found.select_nth_unstable_by(wanted, order);
                found.truncate(wanted);
            }
        };
        let count = self.scan(request, &mut Work::unlimited(), |key, _| {
            found.push(key);
            if found.len() / 2 >= wanted {
                keep_first(&mut found);
            }
            Some(())
        });
        keep_first(&mut found);
        Ok(RangeResponse { header: Some(self.header()), ..respond(request, found, count.unwrap_or(0)) })
    }

    /// Passes all keys that can be in the response to `found`, in any order. Returns the number of keys in
    /// the range, or `None` once `work` is exceeded or `found` returns `None`. The revision must be readable.
    pub(super) fn scan(
        &self,
        request: &RangeRequest,
        work: &mut Work,
        mut found: impl FnMut(Found<'a>, &mut Work) -> Option<()>,
    ) -> Option<usize> {
        let keys = Keys::new(&request.key, &request.range_end);
        let revision = if request.revision > 0 { request.revision } else { self.revision() };
        let is_listed = |record: &Record| {
            let revised = record.revised();
            !request.count_only && revised.modified <= revision && fits(request, &revised)
        };
        if let Some(key) = keys.single() {
            work.add(1)?;
            let state = self.state_at(key, revision);
            state.filter(|(_, record)| is_listed(record)).map_or(Some(()), |state| found(state, work))?;
            return Some(usize::from(state.is_some()));
        }
        let mut current = self.store().select(keys);
        let (mut count, mut created) = (current.len(), 0);
        if revision < self.revision() {
            self.changes_since(request, revision, current.len(), work, |change, exists, work| {
                count += usize::from(change.before.is_some());
                created += usize::from(exists);
                let before = change.before.as_deref().filter(|before| is_listed(before));
                before.map_or(Some(()), |before| found((&change.key, before), work))
            })?;
        }
        let mut missing = if stops_early(request) { wanted(request) } else { usize::MAX };
        // Each key is counted before it is visited, so that a large range is refused at once.
        let mut paid = missing.min(current.len());
        work.add(paid as u64)?;
        let descends = request.sort_order() == SortOrder::Descend && stops_early(request);
        while missing > 0
            && let Some((key, record)) = if descends { current.next_back() } else { current.next() }
        {
            work.add(u64::from(paid == 0))?;
            paid = paid.saturating_sub(1);
            if is_listed(record) {
                found((key, record), work)?;
                missing -= 1;
            }
        }
        Some(count.saturating_sub(created))
    }

    /// Passes the changes of a range after a revision to `visit`, each with whether its key exists
    /// afterwards. All changes of a key may be passed as one, which is the first. `current` is the number of
    /// keys that the range has now.
    fn changes_since(
        &self,
        request: &RangeRequest,
        revision: i64,
        current: usize,
        work: &mut Work,
        mut visit: impl FnMut(&'a Change, bool, &mut Work) -> Option<()>,
    ) -> Option<()> {
        let (history, keys) = (self.history(), Keys::new(&request.key, &request.range_end));
        let numbers = history.since(revision);
        let mut changes = history.select(keys, numbers.clone());
        let (most, current) = (changes.visits() / CHANGES_PER_SEEK, current as u64);
        if most > current {
            let mut chains = history.chains(keys);
            // The number of deleted keys is unknown. If they take more than an eighth of a scan's time, the
            // rest of the range is scanned.
            let mut seeks = most.min(current + most / 8);
            let rest = loop {
                let Some(chain) = chains.next() else { return Some(()) };
                if seeks == 0 {
                    break chain.key;
                }
                seeks -= 1;
                work.add(VISITS_PER_SEEK)?;
                if let Some((first, last)) = chain.ends_from(numbers.start) {
                    visit(first, last.exists, work)?;
                }
            };
            changes.narrow(Keys::new(rest, &request.range_end));
        }
        work.add(changes.visits())?;
        changes.unordered().try_for_each(|found| visit(found.change, found.change.exists, work))
    }

    /// Returns a key in its state at a revision that can be read.
    fn state_at(&self, key: &[u8], revision: i64) -> Option<Found<'a>> {
        let current = self.store().get(key).map(|(key, record)| (key, record));
        if revision >= self.revision() || current.is_some_and(|(_, now)| now.revised().modified <= revision) {
            return current;
        }
        let change = self.history().next_of(key, self.history().after(revision))?;
        Some((&change.key, change.before.as_deref()?))
    }
}

/// Sorts the keys and cuts them to the limit. Returns them as a response without a header.
pub(super) fn respond(request: &RangeRequest, mut found: Vec<Found<'_>>, count: usize) -> RangeResponse {
    sort(request, &mut found);
    let limit = limit(request).unwrap_or(usize::MAX);
    let message = |(key, record): &Found<'_>| {
        if request.keys_only { record.message_without_value(key) } else { record.message(key) }
    };
    let kvs: Vec<KeyValue> = found.iter().take(limit).map(message).collect();
    RangeResponse {
        header: None,
        kvs,
        more: found.len() > limit,
        count: i64::try_from(count).unwrap_or(i64::MAX),
    }
}

/// Returns the most keys in the response.
pub(super) fn limit(request: &RangeRequest) -> Option<usize> {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0)
}

/// Returns the number of keys that decide the response: one beyond the limit tells that there are more.
pub(super) fn wanted(request: &RangeRequest) -> usize {
    if request.count_only { 0 } else { limit(request).map_or(usize::MAX, |limit| limit.saturating_add(1)) }
}

/// Returns whether the request leaves out keys because of their revisions.
pub(super) fn filters(request: &RangeRequest) -> bool {
    let modified = [request.min_mod_revision, request.max_mod_revision];
    modified != [0; 2] || [request.min_create_revision, request.max_create_revision] != [0; 2]
}

/// Returns whether the first keys are taken before they are sorted, as etcd does if a request has no order.
pub(super) fn cuts_before_sorting(request: &RangeRequest) -> bool {
    request.sort_order() == SortOrder::None && !filters(request)
}

/// Returns whether the [`wanted`] keys are found at one end of the range.
pub(super) fn stops_early(request: &RangeRequest) -> bool {
    request.count_only || request.sort_target() == SortTarget::Key || cuts_before_sorting(request)
}

/// Returns whether a key has the revisions that a request wants.
pub(super) fn fits(request: &RangeRequest, &Revised { modified, created, .. }: &Revised) -> bool {
    modified >= request.min_mod_revision
        && (request.max_mod_revision == 0 || modified <= request.max_mod_revision)
        && created >= request.min_create_revision
        && (request.max_create_revision == 0 || created <= request.max_create_revision)
}
