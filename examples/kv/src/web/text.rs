//! Decoding of URLs.

use std::borrow::Cow;
use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// All characters but the unreserved ones of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An invalid part of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TextError {
    /// A `%` isn't followed by two hexadecimal digits.
    Percent,
    /// This path doesn't have this parameter.
    Unknown(String),
    /// A parameter occurs twice.
    Twice(String),
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TextError::Percent => f.write_str("a % in the URL must be followed by two hexadecimal digits"),
            TextError::Unknown(name) => write!(f, "the parameter `{name}` is unknown for this path"),
            TextError::Twice(name) => write!(f, "the parameter `{name}` occurs twice"),
        }
    }
}

/// Decodes percent-encoded text. A plus is a space in a query, but a plus in a path.
///
/// # Errors
/// Returns [`TextError::Percent`] if a `%` isn't followed by two hexadecimal digits.
pub(crate) fn decode(text: &str, plus_is_space: bool) -> Result<Vec<u8>, TextError> {
    // The decoder would keep a stray `%`, so two spellings would name the same key.
    let has_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(has_digits) {
        return Err(TextError::Percent);
    }
    let spaced = (plus_is_space && text.contains('+')).then(|| text.replace('+', " "));
    Ok(Cow::from(percent_decode_str(spaced.as_deref().unwrap_or(text))).into_owned())
}

/// Returns whether a query has this parameter, with any value unless one is given. Ignores other parameters.
pub(crate) fn has_parameter(query: Option<&str>, name: &str, value: Option<&str>) -> bool {
    let mut pairs =
        query.unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.any(|pair| pair.0 == name && value.is_none_or(|value| pair.1 == value))
}

/// Encodes a key so that it can be part of a path or a query.
///
/// Slashes stay as they are, except next to a segment `.` or `..`: clients would resolve it before they send
/// the request, and reach another key.
pub(crate) fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let mut after_dots = false;
    for (number, segment) in bytes.split(|byte| *byte == b'/').enumerate() {
        let dots = matches!(segment, b"." | b"..");
        if number > 0 {
            text.push_str(if dots || after_dots { "%2F" } else { "/" });
        }
        after_dots = dots;
        text.extend(percent_encode(segment, ESCAPED));
    }
    text
}

/// Parses a query. Returns the decoded value of each parameter in `known`, or `None` if it is absent.
///
/// # Errors
/// Returns an error if a parameter is unknown, occurs twice or can't be decoded.
pub(crate) fn query<const N: usize>(
    text: Option<&str>,
    known: [&str; N],
) -> Result<[Option<Vec<u8>>; N], TextError> {
    let mut values = [const { None }; N];
    for pair in text.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(name, true)?;
        let slot = known.iter().zip(&mut values).find(|(known, _)| known.as_bytes() == name);
        let Some((known, slot)) = slot else {
            return Err(TextError::Unknown(String::from_utf8_lossy(&name).into_owned()));
        };
        if slot.replace(decode(value, true)?).is_some() {
            return Err(TextError::Twice((*known).to_string()));
        }
    }
    Ok(values)
}

/// Formats at most 64 bytes for people. Escapes everything but printable ASCII.
pub(crate) fn printable(bytes: &[u8]) -> String {
    let shown = &bytes[..bytes.len().min(64)];
    let more = if shown.len() < bytes.len() { "…" } else { "" };
    format!("{}{more}", shown.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_encoding_can_express_any_bytes() {
        assert_eq!(decode("a%2Fb%00%ff+", false), Ok(b"a/b\0\xff+".to_vec()));
        assert_eq!(decode("a+b%2b", true), Ok(b"a b+".to_vec()));
        let all: Vec<u8> = (0..=255).collect();
        for plus_is_space in [false, true] {
            assert_eq!(decode(&encode(&all), plus_is_space), Ok(all.clone()));
        }
        for wrong in ["%", "%1", "%g0", "%0g", "a%%41", "%é"] {
            assert_eq!(decode(wrong, false), Err(TextError::Percent), "{wrong}");
        }
    }

    #[test]
    fn clients_do_not_resolve_the_dots_of_a_key() {
        for (key, encoded) in [
            ("a/../b", "a%2F..%2Fb"),
            ("../members/9", "..%2Fmembers/9"),
            ("a/./b/..", "a%2F.%2Fb%2F.."),
            ("/..", "%2F.."),
            ("a/.b/c../d", "a/.b/c../d"),
            ("a//b/", "a//b/"),
        ] {
            assert_eq!(encode(key.as_bytes()), encoded);
        }
    }

    #[test]
    fn unknown_and_repeated_parameters_are_refused() {
        let known = ["key", "value"];
        assert_eq!(query(None, known), Ok([None, None]));
        assert_eq!(query(Some("value=&key=a%3Db=c"), known), Ok([Some(b"a=b=c".to_vec()), Some(vec![])]));
        assert_eq!(query(Some("key"), known), Ok([Some(vec![]), None]));
        assert_eq!(query(Some("keys=1"), known), Err(TextError::Unknown("keys".into())));
        assert_eq!(query(Some("key=1&key=1"), known), Err(TextError::Twice("key".into())));
        assert_eq!(query(Some("key=%"), known), Err(TextError::Percent));
    }
}
