//! The requests in progress: looks at each when its attempt has ended, and ends it at its deadline.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use super::groups::Groups;
use super::request::{Attempt, Next, Refusal, Request};
use super::settings::NodeSettings;
use crate::machine::Machine;

/// The maximum number of requests in progress.
const MAX_REQUESTS: usize = 1 << 16;

/// The numbers of the requests to look at. A job on another thread may add to them.
#[derive(Clone, Default)]
struct News(Arc<Mutex<Vec<u64>>>);

impl News {
    fn lock(&self) -> MutexGuard<'_, Vec<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Bell(u64, News);

impl Wake for Bell {
    fn wake(self: Arc<Bell>) {
        self.1.lock().push(self.0);
    }
}

pub(super) struct Calls<M: Machine> {
    last: u64,
    /// Each request with its deadline. Dropping one reports its last error.
    open: BTreeMap<u64, (Request<M>, Duration, Waker)>,
    news: News,
    /// The requests that have found their state machine busy.
    blocked: Vec<u64>,
}

impl<M: Machine> Calls<M> {
    pub(super) fn new() -> Calls<M> {
        Calls { last: 0, open: BTreeMap::new(), news: News::default(), blocked: Vec::new() }
    }

    pub(super) fn add(&mut self, mut request: Request<M>, deadline: Duration) {
        if self.open.len() == MAX_REQUESTS {
            return request.call.refuse(Refusal::Overloaded);
        }
        self.last += 1;
        self.open.insert(self.last, (request, deadline, Arc::new(Bell(self.last, self.news.clone())).into()));
        self.news.lock().push(self.last);
    }

    pub(super) fn has_news(&self) -> bool {
        !self.news.lock().is_empty()
    }

    pub(super) fn on_machine_free(&mut self) {
        self.news.lock().append(&mut self.blocked);
    }

    /// Ends the requests whose time is up, and lets the others try again.
    pub(super) fn tick(&mut self, now: Duration) {
        self.open.retain(|_, (_, deadline, _)| now < *deadline);
        self.blocked.clear();
        *self.news.lock() = self.open.keys().copied().collect();
    }

    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    pub(super) fn serve(&mut self, groups: &mut Groups<M>, settings: &NodeSettings, now: Duration) {
        let mut news = std::mem::take(&mut *self.news.lock());
        // A node that waits for its repair has no group.
        if groups.all.is_empty() {
            return;
        }
        news.sort_unstable();
        for number in news {
            let Some((request, deadline, waker)) = self.open.get_mut(&number) else { continue };
            let attempt = Attempt { number, now, deadline: *deadline, settings, waker };
            let next = match groups.touch(request.group) {
                Some(group) => request.call.advance(group, &attempt),
                None => {
                    request.call.refuse(Refusal::NoGroup(request.group));
                    Next::End
                }
            };
            match next {
                Next::End => drop(self.open.remove(&number)),
                Next::AwaitMachine => self.blocked.push(number),
                Next::Wait => {}
            }
        }
    }
}
