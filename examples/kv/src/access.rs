//! The rights of clients, and the tokens and certificates that give them.

mod authority;
mod certificate;
mod right;
pub(crate) mod tls;
mod verifier;

use std::path::Path;

use raft_host::files::read_text;
use subtle::ConstantTimeEq;

pub(crate) use authority::{Authority, Trust};
pub(crate) use certificate::Certificate;
pub(crate) use right::{Denied, Grant, Right};

/// The minimum length of a token in bytes. Shorter ones can be guessed.
const SHORTEST: usize = 16;

/// The means by which a client proves its right.
#[derive(Clone, Copy)]
pub(crate) struct Identity<'a> {
    pub(crate) token: Option<&'a [u8]>,
    pub(crate) certified: Option<&'a Certificate>,
}

impl Identity<'_> {
    /// Returns the higher right of its token and its certificate. A client that proves none has all rights,
    /// unless there are tokens or settings for clients' certificates.
    pub(crate) fn right(
        self,
        tokens: Option<&Tokens>,
        authority: Option<&Authority>,
    ) -> Result<Right, Denied> {
        let by_token = self.token.zip(tokens).and_then(|(sent, tokens)| tokens.right_of(sent));
        let by_certificate = self.certified.zip(authority).and_then(|(cert, it)| it.right_of(cert));
        match by_token.max(by_certificate) {
            Some(right) => Ok(right),
            None if tokens.is_none() && !authority.is_some_and(|it| it.is_strict) => Ok(Right::Admin),
            None if tokens.is_some() && self.token.is_some() => Err(Denied::UnknownToken),
            None if self.certified.is_some() => Err(Denied::Insufficient),
            None => Err(Denied::NoToken),
        }
    }
}

/// The known tokens. Has no `Debug`, so that none gets into a log.
#[derive(Clone)]
pub(crate) struct Tokens(Vec<(Vec<u8>, Right)>);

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
            check_token(token).map_err(|why| (number, why))?;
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

    /// Returns a token with at least this right. This node uses it to ask other nodes.
    pub(crate) fn with_right(&self, needed: Right) -> Option<&[u8]> {
        self.0.iter().find(|(_, right)| *right >= needed).map(|(token, _)| token.as_slice())
    }
}

/// Refuses a token that can be guessed, or that its author probably reads in another way.
fn check_token(token: &str) -> Result<(), &'static str> {
    let is_invisible = |char: char| char.is_control() || (!char.is_ascii() && char.escape_debug().len() > 1);
    let quotes = ['"', '\'', '`', '“', '”', '„', '‘', '’'];
    if token.len() < SHORTEST {
        Err("the token must have at least 16 characters")
    } else if token.contains(is_invisible) {
        Err("the token has an invisible character; type the line again")
    } else if token.starts_with(quotes) && token.ends_with(quotes) {
        Err("remove the quotes around the token")
    } else if token.contains(' ') && token.split(' ').any(|word| word.len() >= SHORTEST) {
        // Several short words are a passphrase.
        Err("the line has more than a token; begin a comment with ` #`, and give each token its own line")
    } else {
        Ok(())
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
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    /// Creates an authority in a file, and returns a function that issues certificates with a common name and
    /// other names.
    fn authority(path: &Path) -> impl Fn(&str, &[&str]) -> Certificate + use<> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        std::fs::write(path, params.self_signed(&key).unwrap().pem()).unwrap();
        let issuer = Issuer::new(params, key);
        move |name, others| {
            let others: Vec<String> = others.iter().map(ToString::to_string).collect();
            let mut params = CertificateParams::new(others).unwrap();
            params.distinguished_name.push(DnType::OrganizationName, "system:masters");
            params.distinguished_name.push(DnType::CommonName, name);
            let cert = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
            Certificate::new(&[cert.der().clone()]).unwrap()
        }
    }

    #[test]
    fn tokens_and_certificates_give_the_same_rights() {
        use Right::{Admin, Read, Write};
        let file = tempfile::NamedTempFile::new().unwrap();
        let issue = authority(file.path());
        let (reader, writer, node) =
            (issue("a", &["read.raft"]), issue("b", &["write.raft"]), issue("c", &[]));
        let trust = Trust { of_nodes: Some(file.path()), of_clients: None, grants: &[], is_required: false };
        let authority = Authority::load(trust).unwrap();
        let tokens = Tokens::parse("read rrrrrrrrrrrrrrrr\nadmin aaaaaaaaaaaaaaaa").ok();
        let (read, admin): (&[u8], &[u8]) = (b"rrrrrrrrrrrrrrrr", b"aaaaaaaaaaaaaaaa");
        let cases = [
            (&tokens, Some(read), None, Ok(Read)),
            (&tokens, Some(read), Some(&writer), Ok(Write)),
            (&tokens, Some(admin), Some(&writer), Ok(Admin)),
            (&tokens, Some(b"x"), Some(&reader), Ok(Read)),
            (&tokens, None, Some(&node), Err(Denied::Insufficient)),
            (&tokens, None, None, Err(Denied::NoToken)),
            (&tokens, Some(b"x"), None, Err(Denied::UnknownToken)),
            (&None, None, Some(&reader), Ok(Read)),
            (&None, None, None, Ok(Admin)),
        ];
        for (case, (tokens, token, certified, expected)) in cases.into_iter().enumerate() {
            assert_eq!(
                Identity { token, certified }.right(tokens.as_ref(), authority.as_ref()),
                expected,
                "{case}"
            );
        }
    }

    /// All settings judge the same certificates, as those of connections that outlast a reload.
    #[test]
    fn a_certificate_has_only_the_right_that_the_current_settings_give() {
        let dir = tempfile::tempdir().unwrap();
        let (nodes, clients) = (dir.path().join("nodes"), dir.path().join("clients"));
        let (of_nodes, of_clients) = (authority(&nodes), authority(&clients));
        let certs = [
            Some(of_clients("api:server", &[])),
            Some(of_clients("other", &[])),
            Some(of_clients("limited", &["read.raft"])),
            Some(of_nodes("api:server", &["node-1.raft"])),
            Some(of_nodes("operator", &["admin.raft"])),
            None,
        ];
        for (own_authority, grants, is_required, expected) in [
            (true, "", false, "AAR---"),
            (true, "write:api:server", false, "W-R---"),
            (true, "read:CN=api:server write:*", true, "RWR---"),
            (true, "write:limited", false, "--W---"),
            (false, "", true, "----A-"),
            (false, "write:api:server", false, "---WA-"),
        ] {
            let grants: Vec<Grant> = grants.split_whitespace().map(|it| it.parse().unwrap()).collect();
            let of_clients = own_authority.then_some(clients.as_path());
            let trust = Trust { of_nodes: Some(&nodes), of_clients, grants: &grants, is_required };
            let authority = Authority::load(trust).unwrap();
            let letter = |cert: &Option<Certificate>| {
                let right =
                    Identity { token: None, certified: cert.as_ref() }.right(None, authority.as_ref());
                right.map_or("-".to_owned(), |right| format!("{right:?}")[..1].to_owned())
            };
            assert_eq!(certs.iter().map(letter).collect::<String>(), expected, "{grants:?}");
        }
        for text in ["name", "root:name", "write:", "name=write"] {
            assert!(text.parse::<Grant>().is_err(), "{text}");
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

    #[test]
    fn a_token_that_would_be_misread_is_refused() {
        for form in ["T billing", "billing T", "T ; ops", "\"T\"", "“T”", "T\u{200b}", "T\u{a0}x", "Tread T"]
        {
            let line = format!("admin {}", form.replace('T', "0123456789abcdef"));
            assert!(Tokens::parse(&line).is_err(), "{form}");
        }
        assert!(Tokens::parse("admin 'Zürich\\0123456789").is_ok());
    }
}
