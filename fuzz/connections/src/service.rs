//! A protocol that checks each request, and responds as the input has planned.

use std::io;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::{Request, StatusCode};
use raft_kv_connections::Protocol;
use tokio::sync::Notify;

static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut noise = vec![0; 2 << 20];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    noise
});

/// Returns a part of the request's and the response's body of a call.
pub(crate) fn content(id: usize, offset: usize, length: usize) -> &'static [u8] {
    &NOISE[id % 1_000 + offset..][..length]
}

/// The plan for a request, and its progress.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Call {
    pub(crate) length: usize,
    /// Whether the request has the header `content-length`.
    pub(crate) is_sized: bool,
    pub(crate) is_head: bool,
    pub(crate) is_vital: bool,
    /// Whether the service responds without reading the request.
    pub(crate) is_ignored: bool,
    /// The size and the number of the response's chunks.
    pub(crate) chunks: (usize, usize),
    /// Whether an error follows them.
    pub(crate) fails: bool,
    /// The service waits before it reads the request (0), or before this chunk.
    pub(crate) held: Option<usize>,

    pub(crate) sent: usize,
    pub(crate) is_sent: bool,
    pub(crate) is_seen: bool,
    pub(crate) is_refused: bool,
    pub(crate) produced: usize,
    pub(crate) received: usize,
    pub(crate) is_answered: bool,
    pub(crate) is_reset: bool,
}

impl Call {
    pub(crate) fn on_head(&self, is_ok: bool) {
        assert!(self.is_seen && is_ok != self.is_refused, "the status isn't the service's: {self:?}");
    }

    pub(crate) fn on_data(&mut self, id: usize, data: &[u8]) {
        assert!(data == content(id, self.received, data.len()), "the response has other bytes: {self:?}");
        self.received += data.len();
    }

    pub(crate) fn on_end(&mut self) {
        let is_whole = match self.is_head || self.is_refused {
            true => self.received == 0,
            false => self.received == self.chunks.0 * self.chunks.1 && !self.fails,
        };
        assert!(is_whole && !self.is_answered, "an incomplete response ends properly: {self:?}");
        self.is_answered = true;
    }
}

/// The calls of one connection. Their ids are their positions and their paths.
#[derive(Default)]
pub(crate) struct Calls {
    pub(crate) all: Vec<Call>,
    /// Whether the client has sent arbitrary bytes.
    pub(crate) is_garbled: bool,
    /// Whether the server has announced that it closes the connection.
    pub(crate) is_closing: bool,
    /// Whether the server has no memory for many unread responses.
    pub(crate) may_drop: bool,
}

#[derive(Default)]
pub(crate) struct Service {
    calls: Mutex<Calls>,
    pub(crate) released: Notify,
}

impl Service {
    pub(crate) fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap()
    }

    fn id(&self, request: &Request<Body>) -> Option<usize> {
        let (id, calls) = (request.uri().path().get(1..).and_then(|id| id.parse().ok()), self.calls());
        let id = id.filter(|id| calls.all.get(*id).is_some_and(|call: &Call| !call.is_seen));
        assert!(id.is_some() || calls.is_garbled, "{} is invented or repeated", request.uri());
        id
    }

    async fn pass(&self, id: usize, stage: usize) {
        while self.calls().all[id].held == Some(stage) {
            self.released.notified().await;
        }
        tokio::task::consume_budget().await;
    }

    /// Reads a request. Returns whether it is complete.
    async fn read(&self, id: usize, body: Body) -> bool {
        let (mut body, mut read) = (body.into_data_stream(), Vec::new());
        while let Some(data) = body.next().await {
            let Ok(data) = data else { return false };
            read.extend_from_slice(&data);
        }
        let calls = self.calls();
        let is_whole = calls.all[id].is_sent && read == content(id, 0, calls.all[id].length);
        assert!(is_whole || calls.is_garbled, "the service gets another body: {:?}", calls.all[id]);
        true
    }
}

impl Protocol for Service {
    type Client = ();
    const HTTP2: bool = true;

    fn is_vital(&self, request: &Request<Body>) -> bool {
        self.id(request).is_some_and(|id| self.calls().all[id].is_vital)
    }

    fn refuse(&self, request: &Request<Body>) -> Response {
        if let Some(id) = self.id(request) {
            let call = &mut self.calls().all[id];
            assert!(!call.is_vital, "a vital request is refused");
            (call.is_seen, call.is_refused) = (true, true);
        }
        StatusCode::SERVICE_UNAVAILABLE.into_response()
    }

    async fn answer(self: Arc<Self>, (): &(), request: Request<Body>) -> Response {
        let Some(id) = self.id(&request) else { return StatusCode::NOT_FOUND.into_response() };
        self.calls().all[id].is_seen = true;
        let Call { chunks: (size, count), fails, is_ignored, .. } = self.calls().all[id];
        self.pass(id, 0).await;
        if !is_ignored && !self.read(id, request.into_body()).await {
            return StatusCode::BAD_REQUEST.into_response();
        }
        if count == 1 && !fails {
            return Response::new(content(id, 0, size).into());
        }
        Response::new(Body::from_stream(stream::iter(0..count + usize::from(fails)).then(move |chunk| {
            let service = self.clone();
            async move {
                service.pass(id, chunk + 1).await;
                service.calls().all[id].produced = chunk * size;
                let data = (chunk < count).then(|| Bytes::from(content(id, chunk * size, size)));
                data.ok_or_else(|| io::Error::other("planned"))
            }
        })))
    }
}
