//! Writes pipelined requests of HTTP/1.1, and checks the responses.

use bytes::{Buf, BytesMut};

use crate::service::{Call, Calls, content};

/// The next part of a response.
#[derive(Default)]
enum Part {
    #[default]
    Head,
    Body(usize),
    Chunk,
}

#[derive(Default)]
pub(crate) struct Http1 {
    /// The call whose response is next.
    id: usize,
    next: Part,
}

/// Returns the text before a separator.
fn before<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<&'a str> {
    let end = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some(std::str::from_utf8(&bytes[..end]).unwrap())
}

impl Http1 {
    pub(crate) fn open(id: usize, call: &Call, to: &mut BytesMut) {
        let (method, sized) =
            (if call.is_head { "HEAD" } else { "PUT" }, format!("content-length: {}", call.length));
        let framing = if call.is_sized { &sized } else { "transfer-encoding: chunked" };
        to.extend_from_slice(format!("{method} /{id} HTTP/1.1\r\nhost: a\r\n{framing}\r\n\r\n").as_bytes());
    }

    pub(crate) fn send(id: usize, call: &mut Call, count: usize, to: &mut BytesMut) {
        let data = content(id, call.sent, count);
        call.sent += count;
        call.is_sent = call.sent == call.length;
        if call.is_sized {
            return to.extend_from_slice(data);
        }
        if count > 0 {
            to.extend_from_slice(&[format!("{count:x}\r\n").as_bytes(), data, b"\r\n"].concat());
        }
        if call.is_sent {
            to.extend_from_slice(b"0\r\n\r\n");
        }
    }

    /// Takes the next part of a response, if it has arrived.
    pub(crate) fn parse(&mut self, from: &mut BytesMut, calls: &mut Calls) -> Option<()> {
        let (start, length, end, is_last) = match self.next {
            Part::Head => {
                let head = before(from, b"\r\n\r\n")?;
                calls.all[self.id].on_head(head.starts_with("HTTP/1.1 200"));
                calls.is_closing |= head.contains("connection: close");
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                self.next = length.map_or(Part::Chunk, |length| Part::Body(length.parse().unwrap()));
                (head.len(), 0, 4, calls.all[self.id].is_head)
            }
            Part::Body(length) => (0, length, 0, true),
            Part::Chunk => {
                let size = before(from, b"\r\n")?;
                (size.len() + 2, usize::from_str_radix(size, 16).unwrap(), 2, size == "0")
            }
        };
        calls.all[self.id].on_data(self.id, &from.get(start..start + length + end)?[..length]);
        from.advance(start + length + end);
        if is_last {
            calls.all[self.id].on_end();
            *self = Http1 { id: self.id + 1, next: Part::Head };
        }
        Some(())
    }
}
