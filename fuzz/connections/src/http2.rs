//! Writes the frames of HTTP/2 (RFC 9113), and checks those of the server.

use bytes::{Buf, BufMut, BytesMut};

use crate::service::{Call, Calls, content};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// The flag that ends a stream, or acknowledges a frame.
const END: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW: u16 = 4;
/// `:status: 200` in HPACK's static table.
const OK: u8 = 0x88;

/// The numbers of bytes that each side may send.
#[derive(Clone, Copy)]
struct Windows {
    client: usize,
    server: usize,
}

pub(crate) struct Http2 {
    initial: Windows,
    connection: Windows,
    streams: Vec<Windows>,
    /// Whether the server has sent GOAWAY, which forbids new streams.
    pub(crate) is_ending: bool,
}

fn stream(id: usize) -> usize {
    2 * id + 1
}

impl Http2 {
    pub(crate) fn new(window: u32, to: &mut BytesMut) -> Http2 {
        to.extend_from_slice(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        Http2::frame(
            SETTINGS,
            0,
            0,
            &[&INITIAL_WINDOW.to_be_bytes()[..], &window.to_be_bytes()].concat(),
            to,
        );
        let connection = Windows { client: 65_535, server: 65_535 };
        Http2 {
            initial: Windows { server: window as usize, ..connection },
            connection,
            streams: Vec::new(),
            is_ending: false,
        }
    }

    pub(crate) fn frame(kind: u8, flags: u8, stream: usize, payload: &[u8], to: &mut BytesMut) {
        to.put_uint(payload.len() as u64, 3);
        to.put_slice(&[kind, flags]);
        to.put_u32(stream as u32);
        to.put_slice(payload);
    }

    pub(crate) fn open(&mut self, id: usize, call: &Call, to: &mut BytesMut) {
        let (method, path) = (if call.is_head { "HEAD" } else { "PUT" }, format!("/{id}"));
        let (length, mut block) = (call.length.to_string(), Vec::new());
        let fields = [(":method", method), (":scheme", "http"), (":authority", "a"), (":path", &path)];
        for (name, value) in fields.into_iter().chain(call.is_sized.then_some(("content-length", &*length))) {
            block.extend(
                [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat(),
            );
        }
        Http2::frame(HEADERS, END_HEADERS | u8::from(call.is_sent), stream(id), &block, to);
        self.streams.push(self.initial);
    }

    pub(crate) fn send(&mut self, id: usize, call: &mut Call, count: usize, to: &mut BytesMut) {
        let count = count.min(self.connection.client).min(self.streams[id].client);
        self.connection.client -= count;
        self.streams[id].client -= count;
        for data in
            content(id, call.sent, count).chunks(16 << 10).chain((call.length == 0).then_some(&[][..]))
        {
            call.sent += data.len();
            call.is_sent = call.sent == call.length;
            Http2::frame(DATA, call.is_sent.into(), stream(id), data, to);
        }
    }

    /// Lets the server send more on a stream.
    pub(crate) fn grant(&mut self, id: usize, count: usize, to: &mut BytesMut) {
        for (stream, windows) in [(0, &mut self.connection), (stream(id), &mut self.streams[id])] {
            windows.server += count;
            Http2::frame(WINDOW_UPDATE, 0, stream, &(count as u32).to_be_bytes(), to);
        }
    }

    pub(crate) fn reset(id: usize, reason: u32, to: &mut BytesMut) {
        Http2::frame(RESET, 0, stream(id), &reason.to_be_bytes(), to);
    }

    /// Takes the next frame, if it has arrived.
    pub(crate) fn parse(&mut self, from: &mut BytesMut, calls: &mut Calls, to: &mut BytesMut) -> Option<()> {
        let mut head = from.get(..9)?;
        let (length, kind, flags) = (head.get_uint(3) as usize, head.get_u8(), head.get_u8());
        let (stream, mut payload) = (head.get_u32() as usize, from.get(9..9 + length)?);
        let id = stream / 2;
        match kind {
            HEADERS => calls.all[id].on_head(payload[0] == OK),
            DATA => {
                for windows in [&mut self.connection, &mut self.streams[id]] {
                    windows.server = windows.server.checked_sub(length).expect("the window is exceeded");
                }
                calls.all[id].on_data(id, payload);
            }
            RESET => {
                let call = &mut calls.all[id];
                let has_reason = call.is_answered || call.is_reset || call.fails || calls.may_drop;
                assert!(has_reason, "a stream is reset with {payload:?}: {call:?}");
                call.is_reset = true;
            }
            SETTINGS if flags != END => {
                for mut setting in payload.chunks(6).filter(|it| it[..2] == INITIAL_WINDOW.to_be_bytes()) {
                    let more = setting.get_uint(6) as u32 as usize - self.initial.client;
                    self.streams.iter_mut().chain([&mut self.initial]).for_each(|it| it.client += more);
                }
                Http2::frame(SETTINGS, END, 0, &[], to);
            }
            PING => Http2::frame(PING, END, 0, payload, to),
            GOAWAY => {
                let (last, reason) = (payload.get_u32() as usize, payload.get_u32());
                assert_eq!(reason, 0, "the connection ends with an error: {payload:?}");
                let mut denied = calls.all.iter().skip(last.div_ceil(2));
                assert!(denied.all(|call| !call.is_seen), "GOAWAY denies a call that was served");
                (calls.is_closing, self.is_ending) = (true, true);
            }
            WINDOW_UPDATE if stream == 0 => self.connection.client += payload.get_u32() as usize,
            WINDOW_UPDATE => self.streams[id].client += payload.get_u32() as usize,
            _ => assert_eq!(kind, SETTINGS),
        }
        if kind <= HEADERS && flags & END != 0 {
            calls.all[id].on_end();
        }
        from.advance(9 + length);
        Some(())
    }
}
