//! Writes JSON straight from an encoded message, for responses that are too large to exist twice.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Content, Field, Fields, Kind, next_field, number_of, value_of};

/// Spare capacity in bytes, so that a closing brace or a newline after the JSON doesn't double the buffer.
const SPARE: usize = 16;

/// Appends the JSON form of an encoded message to `out`.
///
/// The text is that of [`to_json`](super::to_json)'s result. This function builds no tree of values, and
/// grows `out` at most once.
///
/// # Errors
/// Returns an error if `message` isn't a valid message. `out` is unchanged then.
pub fn write_json(fields: Fields, message: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
    let mut size = Size(0);
    object(fields, message, &mut size)?;
    out.reserve(size.0 + SPARE);
    object(fields, message, out)
}

/// The destination of JSON text.
trait Output {
    fn text(&mut self, text: &str);
    fn base64(&mut self, bytes: &[u8]);
}

/// An output that only counts its bytes.
struct Size(usize);

impl Output for Size {
    fn text(&mut self, text: &str) {
        self.0 += text.len();
    }

    fn base64(&mut self, bytes: &[u8]) {
        self.0 += base64_size(bytes);
    }
}

impl Output for Vec<u8> {
    fn text(&mut self, text: &str) {
        self.extend_from_slice(text.as_bytes());
    }

    fn base64(&mut self, bytes: &[u8]) {
        let start = self.len();
        self.resize(start + base64_size(bytes), 0);
        // This fails only if the slice is too short.
        let _ = STANDARD.encode_slice(bytes, &mut self[start..]);
    }
}

fn base64_size(bytes: &[u8]) -> usize {
    bytes.len().div_ceil(3) * 4
}

/// The part of a message from the first to the last value of a field. Other fields can lie in between.
struct Span {
    field: &'static Field,
    start: usize,
    end: usize,
}

/// Finds the fields that have a value, and sorts them by name.
fn spans(fields: Fields, message: &[u8]) -> Result<Vec<Span>, String> {
    let mut spans = Vec::<Span>::with_capacity(fields.len());
    let mut rest = message;
    while !rest.is_empty() {
        let start = message.len() - rest.len();
        let (number, content) = next_field(&mut rest)?;
        let end = message.len() - rest.len();
        let Some(field) = fields.iter().find(|field| field.number == number) else { continue };
        match spans.iter_mut().find(|span| span.field.number == number) {
            Some(span) => span.end = end,
            None if field.is_packed() && matches!(content, Content::Bytes([])) => {}
            None => spans.push(Span { field, start, end }),
        }
    }
    spans.sort_unstable_by_key(|span| span.field.name);
    Ok(spans)
}

fn object(fields: Fields, message: &[u8], out: &mut impl Output) -> Result<(), String> {
    out.text("{");
    for (index, Span { field, start, end }) in spans(fields, message)?.into_iter().enumerate() {
        out.text(if index == 0 { "\"" } else { ",\"" });
        out.text(field.name);
        out.text("\":");
        values(field, &message[start..end], out)?;
    }
    out.text("}");
    Ok(())
}

/// Writes the list of a repeated field, or the last value of another field.
fn values(field: &Field, mut span: &[u8], out: &mut impl Output) -> Result<(), String> {
    let mut separator = "[";
    while !span.is_empty() {
        match next_field(&mut span)? {
            (number, _) if number != field.number => {}
            (_, Content::Bytes(mut packed)) if field.is_packed() => {
                while !packed.is_empty() {
                    out.text(std::mem::replace(&mut separator, ","));
                    value(field.kind, &Content::Number(number_of(&mut packed)?), out)?;
                }
            }
            (_, content) if field.repeated => {
                out.text(std::mem::replace(&mut separator, ","));
                value(field.kind, &content, out)?;
            }
            (_, content) if span.is_empty() => value(field.kind, &content, out)?,
            // A later value replaces this one, which must be valid nevertheless.
            (_, content) => value(field.kind, &content, &mut Size(0))?,
        }
    }
    if field.repeated {
        out.text("]");
    }
    Ok(())
}

fn value(kind: Kind, content: &Content<'_>, out: &mut impl Output) -> Result<(), String> {
    match (kind, content) {
        (Kind::Message(fields), Content::Bytes(bytes)) => object(fields, bytes, out)?,
        (Kind::Bytes, Content::Bytes(bytes)) => {
            out.text("\"");
            out.base64(bytes);
            out.text("\"");
        }
        // The other values are small.
        _ => out.text(&value_of(kind, content)?.to_string()),
    }
    Ok(())
}
