//! Shares the [slots](super::slots) among listeners and connections, and counts and logs refusals.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use slog::{Logger, warn};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::files::Shares;
use super::quota::Quota;
use super::signal::Signal;
use super::slots::{Admission, Phase, Slots};
use super::throttle::Throttle;

/// The time after which a full server looks again for a slot.
pub(super) const AGAIN: Duration = Duration::from_millis(50);
/// The number of times that a request looks again before it is refused.
const RETRIES: usize = 4;
/// The number of HTTP/2 streams that all connections together can have open.
const STREAMS: usize = 100_000;
/// The number of bytes of HTTP/2 responses that can wait for their clients, on all connections together.
const UNSENT: usize = 128 << 20;

/// All connections of a process, shared by its listeners.
pub struct Pool {
    slots: Mutex<Slots>,
    /// Notified when a connection has closed.
    freed: Notify,
    listeners: AtomicUsize,
    pub(super) streams: Quota,
    pub(super) unsent: Quota,
    refused: AtomicU64,
    warnings: Mutex<Warnings>,
    log: Logger,
}

/// The figures of a [`Pool`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    /// The number of open connections. Probes and clients that are being refused can take it over the limit.
    pub open: u64,
    /// The number of slots for clients.
    pub limit: u64,
    /// The number of requests that were refused because there were too many connections or streams.
    pub refused: u64,
}

#[derive(Default)]
struct Warnings {
    accept: Throttle,
    certificate: Throttle,
    slots: Throttle,
    streams: Throttle,
    unsent: Throttle,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pool {
    /// Creates a pool with as many slots as the limit on open files allows. Raises that limit first.
    pub fn new(log: Logger) -> Arc<Pool> {
        let shares = Shares::of_process();
        Pool::with_limits([shares.clients, shares.reserved], STREAMS, UNSENT, log)
    }

    /// Creates a pool with slots for clients and for vital requests, and limits on streams and unsent bytes.
    pub fn with_limits(
        [clients, reserved]: [usize; 2],
        streams: usize,
        unsent: usize,
        log: Logger,
    ) -> Arc<Pool> {
        Arc::new(Pool {
            slots: Mutex::new(Slots::new(clients, reserved)),
            freed: Notify::new(),
            listeners: AtomicUsize::new(0),
            streams: Quota::new(streams),
            unsent: Quota::new(unsent),
            refused: AtomicU64::new(0),
            warnings: Mutex::default(),
            log,
        })
    }

    /// Returns whether all slots and quotas are free.
    pub fn is_unused(&self) -> bool {
        self.stats().open == 0 && [&self.streams, &self.unsent].iter().all(|it| it.used.load(Relaxed) == 0)
    }

    /// Returns the current figures.
    pub fn stats(&self) -> Stats {
        let slots = lock(&self.slots);
        Stats { open: slots.open() as u64, limit: slots.limit() as u64, refused: self.refused.load(Relaxed) }
    }

    pub(super) fn log(&self) -> &Logger {
        &self.log
    }

    /// Returns the id of a new listener.
    pub(super) fn add_listener(&self) -> usize {
        self.listeners.fetch_add(1, Relaxed)
    }

    /// Waits for a slot of any kind.
    pub async fn enter(self: &Arc<Pool>, listener: usize) -> Arc<Connection> {
        let signal = Arc::default();
        loop {
            let entered = lock(&self.slots).enter(listener, &signal, Instant::now());
            if let Some(id) = entered {
                let [idle, sending, paused, waiting] = [true, false, false, false].map(AtomicBool::new);
                return Arc::new(Connection {
                    pool: self.clone(),
                    id,
                    signal,
                    idle,
                    sending,
                    paused,
                    waiting,
                });
            }
            let _ = timeout(AGAIN, self.freed.notified()).await;
        }
    }

    /// See [`Slots::close_overdue`].
    pub(super) fn close_overdue(&self) {
        lock(&self.slots).close_overdue(Instant::now());
    }

    /// See [`Slots::stop`].
    pub(super) fn stop(&self, listener: usize) {
        lock(&self.slots).stop(listener);
    }

    /// Tells the connections of a listener to close once their requests are served.
    pub fn close_all(&self, listener: usize) {
        lock(&self.slots).close_all(listener);
    }

    /// Logs that a listener failed, and frees a file, because most likely too many are open.
    pub(super) fn accept_failed(&self, error: &io::Error) {
        lock(&self.slots).evict_any(Instant::now());
        if let Some(count) = self.count(|warnings| &mut warnings.accept) {
            warn!(self.log, "can't accept a client connection"; "reason" => %error, "count" => count,
                "remedy" => "if too many files are open, raise the limit (ulimit -n, or LimitNOFILE)");
        }
    }

    /// Logs a failed TLS handshake if the cause is the client's certificate.
    pub(super) fn handshake_failed(
        &self,
        address: Option<SocketAddr>,
        error: &io::Error,
        explain: fn(&io::Error) -> String,
    ) {
        use rustls::Error::{InvalidCertificate, NoCertificatesPresented};
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        if matches!(cause, Some(InvalidCertificate(_) | NoCertificatesPresented)) {
            self.refuse_certificate(address, &explain(error));
        }
    }

    /// Logs that a client's certificate is missing, invalid or without a right.
    pub(super) fn refuse_certificate(&self, address: Option<SocketAddr>, reason: &str) {
        if let Some(count) = self.count(|warnings| &mut warnings.certificate) {
            let from = address.map(|address| address.to_string()).unwrap_or_default();
            warn!(self.log, "refused a client's certificate"; "from" => from, "reason" => reason, "count" => count,
                "remedy" => "issue a new certificate, or correct --etcd-client-ca or --etcd-client");
        }
    }

    /// Counts and logs a request that is refused because its connection has no slot.
    pub(super) fn refuse_connection(&self) {
        self.refused.fetch_add(1, Relaxed);
        if let Some(count) = self.count(|warnings| &mut warnings.slots) {
            let limit = self.stats().limit;
            warn!(self.log, "refused a client: too many connections"; "limit" => limit, "count" => count,
                "remedy" => "raise the limit on open files, or find the client that leaks connections");
        }
    }

    /// Counts and logs a request that is refused because too many streams are open.
    pub(super) fn refuse_stream(&self) {
        self.refused.fetch_add(1, Relaxed);
        if let Some(count) = self.count(|warnings| &mut warnings.streams) {
            warn!(self.log, "refused a call: too many streams";
                "limit" => self.streams.limit, "count" => count,
                "remedy" => "find the client that leaks watches, or spread the clients over more nodes");
        }
    }

    /// Logs that a response is dropped because too many are unsent.
    pub(super) fn drop_response(&self) {
        if let Some(count) = self.count(|warnings| &mut warnings.unsent) {
            warn!(self.log, "dropped a response: too many are unread";
                "limit" => self.unsent.limit, "count" => count,
                "remedy" => "find the client that opens calls without reading their responses");
        }
    }

    fn count(&self, kind: fn(&mut Warnings) -> &mut Throttle) -> Option<u64> {
        kind(&mut lock(&self.warnings)).count(Instant::now())
    }
}

/// A connection that has a slot. Dropping it frees the slot.
pub struct Connection {
    pool: Arc<Pool>,
    id: usize,
    signal: Arc<Signal>,
    /// Whether the connection waits for the next request.
    idle: AtomicBool,
    /// Whether the client may still be sending a request.
    sending: AtomicBool,
    /// Whether an HTTP/1.1 response waits for more to send, which may never come.
    paused: AtomicBool,
    /// Whether the request waits for a lock, which a client that has closed its side must not get.
    pub(super) waiting: AtomicBool,
}

impl Drop for Connection {
    fn drop(&mut self) {
        lock(&self.pool.slots).leave(self.id);
        self.pool.freed.notify_one();
    }
}

impl Connection {
    pub(super) fn pool(&self) -> &Pool {
        &self.pool
    }

    pub(super) fn signal(&self) -> &Signal {
        &self.signal
    }

    pub(super) fn phase(&self) -> Option<Phase> {
        lock(&self.pool.slots).phase(self.id)
    }

    /// Notes that data arrived. If the connection was idle, a request begins.
    pub fn receive(&self) {
        if self.idle.swap(false, Relaxed) {
            self.sending.store(true, Relaxed);
            lock(&self.pool.slots).set_phase(self.id, Phase::Head, Instant::now());
        }
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending.load(Relaxed)
    }

    pub(super) fn set_sending(&self, sending: bool) {
        self.sending.store(sending, Relaxed);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused.load(Relaxed)
    }

    pub(super) fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Relaxed);
    }

    /// Notes that the connection waits for the next request.
    pub(super) fn become_idle(&self) {
        self.idle.store(true, Relaxed);
        lock(&self.pool.slots).set_phase(self.id, Phase::Idle, Instant::now());
    }

    /// Decides about a request at once.
    pub(super) fn try_admit(&self, vital: bool) -> Admission {
        self.idle.store(false, Relaxed);
        lock(&self.pool.slots).admit(self.id, vital, Instant::now())
    }

    /// Decides about a request, and waits briefly if a slot is about to become free.
    pub(super) async fn admit(&self, vital: bool) -> Admission {
        for _ in 0..RETRIES {
            match self.try_admit(vital) {
                Admission::Later => sleep(AGAIN).await,
                decided => return decided,
            }
        }
        self.try_admit(vital)
    }
}
