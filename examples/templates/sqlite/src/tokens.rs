//! Splits SQL far enough to tell keywords and semicolons from strings, quoted names and comments.

use std::iter::from_fn;

/// Returns the words, the quoted texts and the other characters of `sql`, each with its offset in bytes.
/// Leaves out white space and comments. A quote or a `/*` that isn't closed is the last token.
pub(crate) fn tokens(sql: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = sql;
    from_fn(move || {
        loop {
            rest = rest.trim_start_matches(|it: char| it.is_whitespace() || it == '\u{feff}');
            let through = |start: usize, end: &str| Some(start + rest[start..].find(end)? + end.len());
            let (length, is_comment) = match rest.as_bytes() {
                [] => return None,
                [b'-', b'-', ..] => (through(2, "\n"), true),
                [b'/', b'*', ..] => through(2, "*/").map_or((None, false), |length| (Some(length), true)),
                [b'[', ..] => (through(1, "]"), false),
                [b'\'' | b'"' | b'`', ..] => (through(1, &rest[..1]), false),
                bytes => (bytes.iter().position(|it| !is_in_word(*it)).map(|length| length.max(1)), false),
            };
            let (offset, (token, later)) =
                (sql.len() - rest.len(), rest.split_at(length.unwrap_or(rest.len())));
            rest = later;
            if !is_comment {
                return Some((offset, token));
            }
        }
    })
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}
