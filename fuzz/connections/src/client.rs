//! The actions of a client, in either version of HTTP.

use std::sync::Arc;

use arbitrary::Unstructured;
use bytes::BytesMut;
use raft_kv_connections::Pool;

use crate::http1::Http1;
use crate::http2::Http2;
use crate::service::{Call, Service};
use crate::wire::Wire;

/// The most bytes of a response that the server and the network may hold, besides the latest chunk.
const MAX_UNREAD: usize = 640 << 10;
const SIZES: [usize; 8] = [0, 1, 5, 5, 100, 100, 17_000, 300_000];

pub(crate) fn pick<T: Copy>(input: &mut Unstructured<'_>, choices: &[T]) -> T {
    *input.choose(choices).unwrap_or(&choices[0])
}

fn one_in(input: &mut Unstructured<'_>, count: u8) -> bool {
    input.int_in_range(1..=count) == Ok(2)
}

enum Version {
    One(Http1),
    Two(Http2),
}

pub(crate) struct Client {
    version: Version,
    service: Arc<Service>,
    wire: Wire,
    unsent: BytesMut,
    unparsed: BytesMut,
    may_garble: bool,
}

impl Client {
    pub(crate) async fn connect(
        pool: &Arc<Pool>,
        listener: usize,
        may_drop: bool,
        input: &mut Unstructured<'_>,
    ) -> Client {
        let (service, mut unsent) = (Arc::new(Service::default()), BytesMut::new());
        service.calls().may_drop = may_drop;
        let version = match pick(input, &[None, None, Some(0), Some(65_535), Some(1 << 24)]) {
            None => Version::One(Http1::default()),
            Some(window) => Version::Two(Http2::new(window, &mut unsent)),
        };
        let wire = Wire::new(pool.enter(listener).await, service.clone(), pick(input, &[100_000, 9_001]));
        Client { version, service, wire, unsent, unparsed: BytesMut::new(), may_garble: one_in(input, 4) }
    }

    pub(crate) async fn act(&mut self, input: &mut Unstructured<'_>) {
        let id = self.service.calls().all.len().checked_sub(pick(input, &[1, 1, 2, 3, 5]));
        match (input.int_in_range(0..=15).unwrap_or(0), id, &mut self.version) {
            (0..3, _, Version::Two(it)) if it.is_ending => {}
            (0..3, ..) => self.open(input),
            (3..6, Some(id), _) => self.send(id, pick(input, &SIZES)),
            (6, Some(id), _) => self.release(id),
            (7, Some(id), Version::Two(it)) => it.grant(id, 1 + pick(input, &SIZES), &mut self.unsent),
            (8, Some(id), Version::Two(_)) => {
                self.service.calls().all[id].is_reset = true;
                Http2::reset(id, pick(input, &[8, 0]), &mut self.unsent);
            }
            (9, ..) if self.may_garble => self.garble(input),
            (10 | 11, ..) => {
                let count = self.unsent.len().min(pick(input, &[1, 3, 20, 60, usize::MAX]));
                self.wire.write(&self.unsent.split_to(count));
                self.wire.run().await;
            }
            _ => _ = self.exchange().await,
        }
    }

    fn open(&mut self, input: &mut Unstructured<'_>) {
        let call = Call {
            length: pick(input, &SIZES),
            is_sized: one_in(input, 2),
            is_head: one_in(input, 8),
            is_vital: one_in(input, 4),
            is_ignored: one_in(input, 6),
            chunks: pick(input, &[(5, 1), (0, 1), (0, 2), (5, 3), (3, 150), (400_000, 1), (20_000, 45)]),
            fails: one_in(input, 12),
            held: pick(input, &[None, None, Some(0), Some(1), Some(2)]),
            ..Call::default()
        };
        let id = self.service.calls().all.len();
        self.service.calls().all.push(call);
        if let (Version::One(_), Some(previous)) = (&self.version, id.checked_sub(1)) {
            self.send(previous, usize::MAX);
        }
        let call = &mut self.service.calls().all[id];
        call.is_sent = call.is_sized && call.length == 0;
        match &mut self.version {
            Version::One(_) => Http1::open(id, call, &mut self.unsent),
            Version::Two(it) => it.open(id, call, &mut self.unsent),
        }
    }

    /// Continues a request with up to `count` bytes.
    fn send(&mut self, id: usize, count: usize) {
        let call = &mut self.service.calls().all[id];
        let count = count.min(call.length - call.sent);
        match &mut self.version {
            _ if call.is_sent || call.is_reset => {}
            Version::One(_) => Http1::send(id, call, count, &mut self.unsent),
            Version::Two(it) => it.send(id, call, count, &mut self.unsent),
        }
    }

    fn release(&self, id: usize) {
        self.service.calls().all[id].held = None;
        self.service.released.notify_waiters();
    }

    /// Sends arbitrary bytes: alone, in place of others, or as a frame.
    fn garble(&mut self, input: &mut Unstructured<'_>) {
        self.service.calls().is_garbled = true;
        let [length, kind, flags, place]: [u8; 4] = input.arbitrary().unwrap_or_default();
        let bytes = input.bytes(usize::from(length % 32)).unwrap_or_default();
        match kind % 16 {
            0..11 => Http2::frame(kind % 16, flags, usize::from(place % 8), bytes, &mut self.unsent),
            11 => self.unsent.extend_from_slice(bytes),
            _ => self.unsent.iter_mut().skip(place.into()).zip(bytes).for_each(|(old, new)| *old = *new),
        }
    }

    /// Sends everything, runs the server, and reads. Returns whether any bytes have moved.
    async fn exchange(&mut self) -> bool {
        let sent = self.unsent.split();
        self.wire.write(&sent);
        self.wire.run().await;
        let (read, calls) = (self.wire.read(), &mut *self.service.calls());
        if !calls.is_garbled {
            self.unparsed.extend_from_slice(&read);
            match &mut self.version {
                Version::One(it) => while it.parse(&mut self.unparsed, calls).is_some() {},
                Version::Two(it) => while it.parse(&mut self.unparsed, calls, &mut self.unsent).is_some() {},
            }
            let unread = calls.all.iter().find(|call| call.produced > call.received + MAX_UNREAD);
            assert!(unread.is_none(), "a response piles up: {unread:?}");
        }
        !sent.is_empty() || !read.is_empty()
    }

    pub(crate) fn stop_server(&self, pool: &Pool, listener: usize) {
        pool.close_all(listener);
        // A connection without a request has no way to announce this.
        self.service.calls().is_closing = true;
    }

    /// Completes all requests, reads all responses, and counts them.
    pub(crate) async fn finish(&mut self, answered: &mut [usize; 2]) {
        let ids = 0..self.service.calls().all.len();
        for id in ids.clone() {
            self.release(id);
            if let Version::Two(it) = &mut self.version {
                it.grant(id, 1 << 20, &mut self.unsent);
            }
        }
        loop {
            ids.clone().for_each(|id| self.send(id, usize::MAX));
            if !self.exchange().await {
                break;
            }
        }
        let (calls, is_http2) = (self.service.calls(), matches!(self.version, Version::Two(_)));
        answered[usize::from(is_http2)] += calls.all.iter().filter(|call| call.is_answered).count();
        // HTTP/1.1 can report a failed response only by closing the connection.
        let has_failed = calls.all.iter().any(|call| call.is_seen && call.fails && !call.is_answered);
        if calls.is_garbled || has_failed && !is_http2 && !self.wire.is_served() {
            return;
        }
        assert!(self.wire.is_served() || calls.is_closing, "closed without notice: {:?}", calls.all);
        for call in calls.all.iter().filter(|call| call.is_seen || !calls.is_closing) {
            assert!(call.is_answered || call.is_reset, "no response (HTTP/2: {is_http2}): {call:?}");
        }
    }

    pub(crate) async fn leave(&mut self) {
        self.wire.close();
        // In HTTP/1.1, only the real socket notices the end while the service waits.
        if matches!(self.version, Version::One(_)) || self.may_garble {
            let ids = 0..self.service.calls().all.len();
            ids.for_each(|id| self.release(id));
        }
        self.wire.run().await;
        assert_eq!(Arc::strong_count(&self.service), 1, "the connection or a call outlives its client");
    }
}
