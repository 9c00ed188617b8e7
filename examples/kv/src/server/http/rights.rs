//! The right that each request needs.

use axum::http::{HeaderMap, Method, header};

use crate::access::{Denied, Identity, Right, Tokens};
use crate::web::failure::Failure;

/// Checks that the client may make this request, by the header `authorization: Bearer TOKEN`.
///
/// # Errors
/// Returns the response for a client that may not.
pub(super) fn check(
    tokens: Option<&Tokens>,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), Failure> {
    let Some(needed) = needed(method, path) else { return Ok(()) };
    right(tokens, headers).and_then(|right| right.allows(needed)).map_err(|denied| match denied {
        Denied::Insufficient => Failure::forbidden("your token doesn't have the right to do this"),
        Denied::NoToken | Denied::UnknownToken => Failure::unauthorized(),
    })
}

/// Returns the right of a client's token. Certificates count only on etcd's port.
pub(super) fn right(tokens: Option<&Tokens>, headers: &HeaderMap) -> Result<Right, Denied> {
    let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().split_at_checked(7));
    let token = sent
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Bearer "))
        .map(|(_, it)| it.trim_ascii_start());
    Identity { token, certified: None }.right(tokens, None)
}

/// Returns the right that a request needs. Load balancers can check a server's health without a token.
fn needed(method: &Method, path: &str) -> Option<Right> {
    match path {
        "/health" | "/ready" => None,
        "/set" => Some(Right::Write),
        _ if [Method::GET, Method::HEAD, Method::OPTIONS].contains(method) => Some(Right::Read),
        "/restore" => Some(Right::Write),
        _ if path.starts_with("/kv") => Some(Right::Write),
        _ => Some(Right::Admin),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_gives_its_right_and_those_before_it() {
        let tokens = "# ours\nread rrrrrrrrrrrrrrrr\nwrite wwwwwwwwwwwwwwww\n\nadmin aaaaaaaaaaaaaaaa\n";
        let tokens = Tokens::parse(tokens).map_err(|(line, why)| format!("{line}: {why}")).unwrap();
        let may = |letter: &str, method: Method, path: &str| {
            let value = format!("Bearer {}", letter.repeat(16)).parse().unwrap();
            check(Some(&tokens), &method, path, &HeaderMap::from_iter([(header::AUTHORIZATION, value)]))
                .is_ok()
        };
        for (method, path, allowed) in [
            (Method::GET, "/kv/x", "rwa"),
            (Method::GET, "/status", "rwa"),
            (Method::OPTIONS, "/cluster/health", "rwa"),
            (Method::GET, "/set", "wa"),
            (Method::PUT, "/kv/x", "wa"),
            (Method::PUT, "/restore", "wa"),
            (Method::DELETE, "/members/1", "a"),
            (Method::POST, "/transfer", "a"),
            (Method::PUT, "/limit", "a"),
            (Method::GET, "/health", "rwax"),
        ] {
            for letter in ["r", "w", "a", "x"] {
                assert_eq!(
                    may(letter, method.clone(), path),
                    allowed.contains(letter),
                    "{letter} {method} {path}"
                );
            }
        }
        assert!(check(Some(&tokens), &Method::GET, "/kv/x", &HeaderMap::new()).is_err());
        let other_form = (header::AUTHORIZATION, "bearer  rrrrrrrrrrrrrrrr".parse().unwrap());
        assert!(check(Some(&tokens), &Method::GET, "/kv/x", &HeaderMap::from_iter([other_form])).is_ok());
    }
}
