//! The requests in progress: looks at each when its attempt has ended, and ends it at its deadline.

pub(super) mod context;
pub(super) mod identifying;
pub(crate) mod memory;
pub(super) mod reading;
pub(super) mod snapshotting;
pub(super) mod writing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use raft_disk::GroupId;

use self::context::{Context, Current, Next, OpenRequest, Scope};
use self::memory::{RequestMemory, Reservation};
use crate::request::class::Class;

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

/// A request in progress. Dropping it reports its last error.
struct Open {
    call: Box<dyn OpenRequest>,
    scope: Scope,
    memory: Reservation,
    deadline: Duration,
    waker: Waker,
    alarm: Option<Duration>,
}

pub(super) struct Calls {
    last: u64,
    open: BTreeMap<u64, Open>,
    memory: RequestMemory,
    news: News,
    alarms: BTreeSet<(Duration, u64)>,
    /// The requests that have found their state machine busy.
    blocked: Vec<u64>,
    has_ticked: bool,
}

impl Calls {
    pub(super) fn new() -> Calls {
        Calls {
            last: 0,
            open: BTreeMap::new(),
            memory: RequestMemory::default(),
            news: News::default(),
            alarms: BTreeSet::new(),
            blocked: Vec::new(),
            has_ticked: false,
        }
    }

    /// Takes a request, which ends at `timeout` unless it has a deadline. Returns false if it is refused.
    pub(super) fn add(&mut self, mut call: Box<dyn OpenRequest>, scope: Scope, timeout: Duration) -> bool {
        let Some(memory) = self.memory.reserve(scope.group, call.class(), call.bytes()) else {
            call.refuse();
            return false;
        };
        self.last += 1;
        let waker = Arc::new(Bell(self.last, self.news.clone())).into();
        let deadline = scope.deadline.unwrap_or(timeout);
        self.open.insert(self.last, Open { call, scope, memory, deadline, waker, alarm: None });
        self.news.lock().push(self.last);
        true
    }

    fn end(&mut self, number: u64) {
        if let Some(open) = self.open.remove(&number) {
            self.memory.release(open.memory);
        }
    }

    pub(super) fn writes(&self, group: GroupId) -> usize {
        self.memory.writes(group)
    }

    /// Returns the time at which a request needs a look, if that may be before the next tick.
    pub(super) fn deadline(&self) -> Option<Duration> {
        if !self.open.is_empty() && (self.has_ticked || !self.news.lock().is_empty()) {
            return Some(Duration::ZERO);
        }
        self.alarms.first().map(|(time, _)| *time)
    }

    #[cfg(feature = "simulation")]
    pub(super) fn has_administrative(&self) -> bool {
        self.open.values().any(|open| open.call.class() == Class::Administration)
    }

    pub(super) fn on_machine_free(&mut self) {
        self.news.lock().append(&mut self.blocked);
    }

    /// Lets all requests try again.
    pub(super) fn tick(&mut self) {
        self.has_ticked = !self.open.is_empty();
    }

    pub(super) fn clear(&mut self) {
        *self = Calls { last: self.last, ..Calls::new() };
    }

    /// Returns the requests to look at, in the order of their arrival.
    fn take_due(&mut self, now: Duration) -> Vec<u64> {
        let mut due = std::mem::take(&mut *self.news.lock());
        if std::mem::take(&mut self.has_ticked) {
            self.blocked.clear();
            return self.open.keys().copied().collect();
        }
        due.extend(self.alarms.range(..=(now, u64::MAX)).map(|(_, number)| number));
        due.sort_unstable();
        due.dedup();
        due
    }

    pub(super) fn serve(&mut self, mut cx: Context<'_>) {
        if self.open.is_empty() {
            return;
        }
        for number in self.take_due(cx.now) {
            let Some(open) = self.open.get_mut(&number) else { continue };
            if let Some(alarm) = open.alarm.take() {
                self.alarms.remove(&(alarm, number));
            }
            cx.current = Current { number, deadline: open.deadline, waker: open.waker.clone(), alarm: None };
            // A node that waits for its repair has no group.
            let is_running = !cx.groups.all.is_empty();
            let next = if is_running && (cx.now < open.deadline || open.call.class() == Class::Administration)
            {
                open.call.advance(&mut cx, &open.scope)
            } else {
                Next::retry_if(cx.now < open.deadline)
            };
            match (next, cx.current.alarm) {
                (Next::End, _) => self.end(number),
                (Next::AwaitMachine, _) => self.blocked.push(number),
                (Next::Wait, Some(alarm)) => {
                    open.alarm = Some(alarm);
                    self.alarms.insert((alarm, number));
                }
                (Next::Wait, None) => {}
            }
        }
    }
}
