//! The handle to a node. The other modules add its methods.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::driver::View;
use raft_driver::internal::{Directory, HostEvent, Query, RequestMemory, Summary, Untyped, oneshot};
use raft_driver::{GroupId, Machine};
use raft_proto::Term;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::input::LoopInput;
use super::metrics::Measured;
use super::settings::Settings;
use super::shared_group::SharedGroup;
use super::threads::pool::Pool;
use crate::deadline::after;
use crate::transport::{PeerLink, Transport};

/// The longest pause before a request is retried, unless the leader changes earlier.
pub(super) const RETRY: Duration = Duration::from_millis(20);

/// A running node, or one of its [groups](Host::group). Clones are handles to the same one.
///
/// ```
/// # use raft_host::{Bytes, Index, StateMachine, WriteSnapshot};
/// # #[derive(Default)]
/// # struct Counter(u64);
/// # impl StateMachine for Counter {
/// #     type Output = u64;
/// #     fn apply(&mut self, _: Index, _: &Bytes) -> u64 { self.0 += 1; self.0 }
/// #     fn snapshot(&mut self) -> WriteSnapshot { Box::new(|_| Ok(())) }
/// #     fn restore(_: &mut dyn std::io::Read) -> std::io::Result<Counter> { Ok(Counter(0)) }
/// # }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let data_dir = tempfile::tempdir()?;
/// use raft_host::{Consistency, Settings};
///
/// let settings = Settings::new(1, data_dir.path(), [(1, "127.0.0.1:0")]);
/// settings.bootstrap().await?; // Only once in the life of the cluster.
/// let node = settings.start(Counter::default()).await?;
/// assert_eq!(node.write("+1").await?, 1);
/// assert_eq!(node.read(Consistency::Linearizable, |counter| counter.0).await?, 1);
/// node.stop().await?;
/// # Ok(())
/// # }
/// ```
///
/// The [crate's front page](crate) has the `Counter`, and a cluster of three.
pub struct Host<M: Machine> {
    pub(super) machine: PhantomData<fn() -> M>,
    pub(super) node: SharedNode,
    pub(super) group: Arc<SharedGroup>,
    pub(super) forwards: bool,
    /// The leadership to which [`while_leading`](Host::while_leading) has bound this handle.
    pub(super) tenure: Option<Arc<Tenure>>,
    /// Stops the node when its last clone is dropped.
    pub(super) stop_guard: Option<Arc<oneshot::Sender<()>>>,
}

/// One term in which a node leads a group.
pub(super) struct Tenure {
    pub(super) group: GroupId,
    pub(super) term: Term,
    /// Whether a write was refused because it has ended. The view can show that later.
    pub(super) has_refused: AtomicBool,
}

/// The parts of a node that all its groups use.
pub(crate) struct Common {
    pub(super) inputs: mpsc::Sender<LoopInput>,
    pub(super) transport: Arc<Transport>,
    pub(super) pool: Arc<Pool>,
    pub(super) measured: Measured,
    pub(super) settings: Settings,
    pub(super) directory: Directory,
    pub(super) first: Arc<SharedGroup>,
    pub(super) ended: watch::Receiver<Option<Result<(), String>>>,
    /// Numbers the writes in the log lines.
    pub(super) writes: AtomicU64,
    /// The memory of the writes and reads in progress.
    pub(super) requests: Mutex<RequestMemory>,
    /// The last node that couldn't be added, and the reason.
    pub(super) stranger: Mutex<Option<PeerLink>>,
}

/// A reference to [`Common`]. It is a trait object, or each user's crate would compile the code that drops a
/// whole node.
#[derive(Clone)]
pub(super) struct SharedNode(pub(super) Arc<dyn std::borrow::Borrow<Common> + Send + Sync>);

impl Deref for SharedNode {
    type Target = Common;

    #[inline]
    fn deref(&self) -> &Common {
        (*self.0).borrow()
    }
}

/// A future that is compiled in this crate. The body of an `async fn` is compiled in the crate that awaits
/// it, even if it isn't generic. So the larger methods of `Host` only call a function that returns this.
pub(super) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
/// A [`Boxed`] future for the methods whose own future is `Sync`.
pub(super) type SyncBoxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>;

impl<M: Machine> Clone for Host<M> {
    fn clone(&self) -> Host<M> {
        Host {
            machine: PhantomData,
            node: self.node.clone(),
            group: self.group.clone(),
            forwards: self.forwards,
            tenure: self.tenure.clone(),
            stop_guard: self.stop_guard.clone(),
        }
    }
}

impl<M: Machine> fmt::Debug for Host<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let view = self.group.published.borrow().summary.view;
        f.debug_struct("Host").field("group", &self.group.id).field("view", &view).finish_non_exhaustive()
    }
}

impl<M: Machine> Host<M> {
    /// Converts between the user's type and [`Untyped`].
    pub(super) fn cast<N: Machine>(self) -> Host<N> {
        let Host { machine: _, node, group, forwards, tenure, stop_guard } = self;
        Host { machine: PhantomData, node, group, forwards, tenure, stop_guard }
    }

    pub(super) fn untyped(&self) -> Host<Untyped> {
        self.clone().cast()
    }

    /// Returns the leadership to which the requests to this group are bound. Other groups have other leaders.
    pub(super) fn tenure(&self) -> Option<&Tenure> {
        self.tenure.as_deref().filter(|tenure| tenure.group == self.group.id)
    }

    /// Returns the time at which a request that begins now must end.
    pub(super) fn deadline(&self) -> Instant {
        after(Instant::now(), self.node.settings.timeout)
    }

    /// Waits until the condition holds, and returns the view then. Returns `None` once the node has ended.
    pub(super) async fn when(&self, mut condition: impl FnMut(&Summary) -> bool) -> Option<View> {
        let mut published = self.group.published.subscribe();
        let now = published.wait_for(|now| now.has_ended || condition(&now.summary)).await.ok()?;
        (!now.has_ended).then_some(now.summary.view)
    }

    /// Asks this group. Returns `None` if it doesn't run.
    pub(super) async fn query<T>(&self, query: impl FnOnce(oneshot::Sender<T>) -> Query) -> Option<T> {
        self.query_in(self.group.id, query).await
    }

    pub(super) async fn query_in<T>(
        &self,
        group: GroupId,
        query: impl FnOnce(oneshot::Sender<T>) -> Query,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.node
            .inputs
            .send(LoopInput::Event(HostEvent::Query { group, query: query(answer) }))
            .await
            .ok()?;
        answered.await.ok()
    }
}
