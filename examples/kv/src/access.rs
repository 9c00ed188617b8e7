//! The rights of clients, and the tokens that give them.

pub(crate) mod tls;

use std::path::Path;

use clap::ValueEnum;
use raft_host::files::read_text;
use subtle::ConstantTimeEq;

/// The minimum length of a token in bytes. Shorter ones can be guessed.
const SHORTEST: usize = 16;

/// A right, which includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Right {
    /// Read keys, values and the state of the cluster.
    Read,
    /// Change keys.
    Write,
    /// Change the members and the leader.
    Admin,
}

/// The reason why a client may not make a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    NoToken,
    UnknownToken,
    /// The client is known, but lacks the right.
    Insufficient,
}

/// The means by which a client proves its right.
#[derive(Clone, Copy)]
pub(crate) struct Identity<'a> {
    pub(crate) token: Option<&'a [u8]>,
    /// The right of its certificate.
    pub(crate) certified: Option<Right>,
}

impl Identity<'_> {
    /// Returns the higher right of its token and its certificate. A server without tokens gives all rights to
    /// clients without a certificate.
    pub(crate) fn right(self, tokens: Option<&Tokens>) -> Result<Right, Denied> {
        let by_token = self.token.zip(tokens).and_then(|(sent, tokens)| tokens.right_of(sent));
        match (by_token.max(self.certified), tokens, self.token) {
            (Some(right), ..) => Ok(right),
            (None, None, _) => Ok(Right::Admin),
            (None, Some(_), None) => Err(Denied::NoToken),
            (None, Some(_), Some(_)) => Err(Denied::UnknownToken),
        }
    }
}

/// The known tokens. Has no `Debug`, so that none gets into a log.
#[derive(Clone)]
pub(crate) struct Tokens(Vec<(Vec<u8>, Right)>);

impl Right {
    /// Checks that this right includes another one.
    pub(crate) fn allows(self, needed: Right) -> Result<(), Denied> {
        if self >= needed { Ok(()) } else { Err(Denied::Insufficient) }
    }

    /// Returns the name that a client's certificate has to have for this right.
    pub(crate) fn host(self) -> &'static str {
        match self {
            Right::Read => "read.raft",
            Right::Write => "write.raft",
            Right::Admin => "admin.raft",
        }
    }
}

impl Tokens {
    /// Reads a file with a line `read TOKEN`, `write TOKEN` or `admin TOKEN` for each token. A `#` at the
    /// beginning of a line or after a space begins a comment.
    ///
    /// # Errors
    /// Returns the number of the invalid line, but not its content.
    pub(crate) fn load(path: &Path) -> Result<Tokens, String> {
        let parsed = Tokens::parse(&read_text(path)?);
        parsed.map_err(|(line, why)| format!("{}, line {line}: {why}", path.display()))
    }

    pub(crate) fn parse(text: &str) -> Result<Tokens, (usize, &'static str)> {
        let mut tokens = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let Some((right, token)) = right_and_token(line) else {
                return Err((number, "expected `read`, `write` or `admin`, a space and the token"));
            };
            if token.len() < SHORTEST {
                return Err((number, "the token must have at least 16 characters"));
            }
            tokens.push((token.as_bytes().to_vec(), right));
        }
        if tokens.is_empty() { Err((1, "there is no token")) } else { Ok(Tokens(tokens)) }
    }

    /// Reads the file of a client, which has only its own token.
    ///
    /// # Errors
    /// Returns a message for the user if the file has no token, or more than one.
    pub(crate) fn load_own(path: &Path) -> Result<String, String> {
        let text = read_text(path)?;
        let mut lines =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("# "));
        match (lines.next(), lines.next()) {
            // The line may come from the server's file.
            (Some(line), None) => {
                let token = right_and_token(line).map(|(_, token)| token);
                let token = token.filter(|token| token.len() >= SHORTEST);
                Ok(token.unwrap_or_else(|| without_comment(line)).to_owned())
            }
            (None, _) => Err(format!("{}: the file has no token", path.display())),
            _ => Err(format!("{}: the file must have one line, with your token", path.display())),
        }
    }

    /// Returns the right of a token. Takes the same time for all wrong tokens of the same length.
    pub(crate) fn right_of(&self, sent: &[u8]) -> Option<Right> {
        let mut found = None;
        for (token, right) in &self.0 {
            if bool::from(token.as_slice().ct_eq(sent)) {
                found = found.max(Some(*right));
            }
        }
        found
    }

    /// Returns a token with at least this right. This node uses it to ask others on behalf of a client that
    /// has a certificate.
    pub(crate) fn with_right(&self, needed: Right) -> Option<&[u8]> {
        self.0.iter().find(|(_, right)| *right >= needed).map(|(token, _)| token.as_slice())
    }
}

/// Splits a line `RIGHT TOKEN`.
fn right_and_token(line: &str) -> Option<(Right, &str)> {
    let (right, token) = line.split_once(char::is_whitespace)?;
    let right = match right {
        "read" => Right::Read,
        "write" => Right::Write,
        "admin" => Right::Admin,
        _ => return None,
    };
    // A spreadsheet may have saved more columns.
    let token = token.trim_start().split('\t').next().unwrap_or_default();
    Some((right, without_comment(token)))
}

/// Removes a comment, which begins with a `#` after a space. A token may contain that character.
fn without_comment(text: &str) -> &str {
    let mut marks = text.match_indices('#').map(|(at, _)| text.split_at(at).0);
    marks.find(|before| before.ends_with([' ', '\t'])).unwrap_or(text).trim_end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_and_certificates_give_the_same_rights() {
        use Right::{Admin, Read, Write};
        let tokens = Tokens::parse("read rrrrrrrrrrrrrrrr\nadmin aaaaaaaaaaaaaaaa").ok();
        let (read, admin): (&[u8], &[u8]) = (b"rrrrrrrrrrrrrrrr", b"aaaaaaaaaaaaaaaa");
        for (tokens, token, certified, expected) in [
            (&tokens, Some(read), None, Ok(Read)),
            (&tokens, Some(read), Some(Write), Ok(Write)),
            (&tokens, Some(admin), Some(Write), Ok(Admin)),
            (&tokens, Some(b"x"), Some(Read), Ok(Read)),
            (&tokens, None, None, Err(Denied::NoToken)),
            (&tokens, Some(b"x"), None, Err(Denied::UnknownToken)),
            (&None, None, Some(Read), Ok(Read)),
            (&None, None, None, Ok(Admin)),
        ] {
            assert_eq!(
                Identity { token, certified }.right(tokens.as_ref()),
                expected,
                "{token:?}, {certified:?}"
            );
        }
    }

    #[test]
    fn files_are_read_as_people_write_them() {
        let expected =
            [(b"aaaaaaaaaaaa#aaa".to_vec(), Right::Admin), (b"two words, or more".to_vec(), Right::Read)];
        for text in [
            "admin aaaaaaaaaaaa#aaa\nread two words, or more",
            "admin aaaaaaaaaaaa#aaa # alice\r\n\r\nread  two words, or more \r\n# the end",
            "\tadmin\taaaaaaaaaaaa#aaa\t# alice # bob\n  # more\nread two words, or more",
            "admin\taaaaaaaaaaaa#aaa\talice\t\nread\ttwo words, or more\t\t",
        ] {
            let tokens = Tokens::parse(text).map_err(|(line, why)| format!("{line}: {why}")).unwrap();
            assert_eq!(tokens.0, expected, "{text}");
        }
    }

    #[test]
    fn a_client_has_one_token() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        for (text, expected) in [
            ("aaaaaaaaaaaaaaaa\n", Ok("aaaaaaaaaaaaaaaa")),
            ("\u{feff}aaaaaaaaaaaaaaaa\r\n", Ok("aaaaaaaaaaaaaaaa")),
            ("# mine\nadmin aaaaaaaaaaaaaaaa # alice", Ok("aaaaaaaaaaaaaaaa")),
            ("read two words", Ok("read two words")),
            ("\n", Err("has no token")),
            ("read aaaaaaaaaaaaaaaa\nadmin bbbbbbbbbbbbbbbb", Err("must have one line")),
        ] {
            std::fs::write(&path, text).unwrap();
            match (Tokens::load_own(&path), expected) {
                (Ok(token), Ok(expected)) => assert_eq!(token, expected),
                (Err(error), Err(why)) => assert!(error.contains(why), "{error}"),
                (result, _) => panic!("{text:?}: {result:?}"),
            }
        }
    }

    #[test]
    fn a_mistake_in_the_file_is_named_by_its_line() {
        for (text, line) in
            [("", 1), ("read short", 1), ("# x\nroot aaaaaaaaaaaaaaaaaaaa", 2), ("\n\nread", 3)]
        {
            assert_eq!(Tokens::parse(text).err().map(|(line, _)| line), Some(line), "{text}");
        }
    }
}
