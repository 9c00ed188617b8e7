//! Refuses requests that a web page makes through a visitor's browser.
//!
//! A browser sends requests to any address that a page names, also to servers that only its own machine or
//! network can reach. The page of another origin must therefore neither change data nor, with a host name
//! that resolves to this server (DNS rebinding), read it.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};

use super::failure::Failure;

/// The header with the id of the node that forwarded a request.
pub(crate) const FORWARDED: &str = "x-raft-forwarded-by";
const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// The headers with which browsers mark a request that the user hasn't made yet.
const PREFETCH: [&str; 4] = ["sec-purpose", "purpose", "x-purpose", "x-moz"];
/// The first segments of the paths that are served under any host name, because they reveal no data.
const PROBES: [&str; 5] = ["version", "health", "ready", "livez", "readyz"];

/// The names under which clients reach this server.
#[derive(Clone, Debug)]
pub(crate) struct Hosts(Vec<String>);

/// Returns the host of `HOST:PORT`.
fn host(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => host,
        _ => authority,
    }
}

fn is_probe(path: &str) -> bool {
    path.split('/').nth(1).is_some_and(|first| PROBES.contains(&first))
}

impl Hosts {
    /// Creates the list from the advertised address and the other names that the operator allows. IP
    /// addresses and `localhost` are always allowed, because no attacker can register them.
    pub(crate) fn new(advertised: &str, others: &[String]) -> Hosts {
        let names = [host(advertised)].into_iter().chain(others.iter().map(String::as_str));
        Hosts(names.chain(["localhost"]).map(str::to_ascii_lowercase).collect())
    }

    fn allow(&self, name: &str) -> bool {
        let address = name.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok() || self.0.contains(&name.to_ascii_lowercase())
    }

    /// Checks the host name of a request, and the headers with which a browser says where it comes from.
    ///
    /// # Errors
    /// Returns the response for a request that may come from a page of another origin.
    pub(crate) fn check(&self, path: &str, headers: &HeaderMap) -> Result<(), Failure> {
        self.check_origin(is_probe(path), headers)
    }

    /// Checks a request to etcd's port, whose clients expect any host name to work. That is safe with TLS,
    /// because a browser refuses the certificate under a page's own name. It is also safe for a POST without
    /// `origin`, because the Fetch standard makes browsers send that header with every POST.
    ///
    /// # Errors
    /// Returns the response for a request that may come from a page of another origin.
    pub(crate) fn check_etcd(&self, head: &Parts, is_encrypted: bool) -> Result<(), Failure> {
        let headers = &head.headers;
        // Old browsers send no origin with forms, which can't hide the browser's name.
        let agent = headers.get(header::USER_AGENT);
        let is_browser = headers.contains_key(header::ORIGIN)
            || agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
        let is_program = head.method == Method::POST && !is_browser;
        self.check_origin(is_encrypted || is_program || is_probe(head.uri.path()), headers)
    }

    fn check_origin(&self, any_name: bool, headers: &HeaderMap) -> Result<(), Failure> {
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let authority = text(header::HOST).unwrap_or_default();
        if !any_name && !authority.is_empty() && !self.allow(host(&authority)) {
            let name = host(&authority);
            return Err(Failure::forbidden(format!(
                "this server isn't known as {name}: if clients may use this name, start it with --allow-host {name}"
            )));
        }
        if let Some(origin) = text(header::ORIGIN)
            && origin.split_once("://").is_none_or(|(_, origin)| origin != authority)
        {
            return Err(Failure::forbidden(format!("pages of {origin} may not use this server")));
        }
        match text(SITE).as_deref() {
            None | Some("same-origin" | "none") => Ok(()),
            Some(_) => Err(Failure::forbidden("pages of other sites may not use this server")),
        }
    }
}

/// Checks that a GET request which writes was meant: the image or link of any page can send one, and browsers
/// load addresses in advance. [`Hosts::check`] has refused the requests that name another site.
///
/// # Errors
/// Returns the response for a prefetch, and for a request whose site is unknown.
pub(crate) fn check_writing_get(headers: &HeaderMap, is_encrypted: bool) -> Result<(), Failure> {
    let text = |name| String::from_utf8_lossy(headers.get(name).map_or(&[], HeaderValue::as_bytes));
    if PREFETCH.iter().any(|name| headers.contains_key(*name)) {
        return Err(Failure::forbidden("/set doesn't write for a prefetch: open the address yourself"));
    }
    if headers.contains_key(SITE) {
        return Ok(());
    }
    let authority = text("host");
    let host = host(&authority).trim_matches(['[', ']']);
    let is_local = host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    // Browsers name no site if the connection is neither encrypted nor within their machine.
    if !is_local && !is_encrypted {
        return Err(Failure::forbidden(
            "/set works only with HTTPS or a loopback address: otherwise, pages of other sites could use it",
        ));
    }
    // PowerShell's `curl` calls itself Mozilla too.
    let agent = text("user-agent");
    if agent.starts_with("Mozilla/") && !agent.contains("PowerShell/") {
        return Err(Failure::forbidden(
            "this browser doesn't say which site sends a request, so /set can't trust it: use a newer one, or \
             curl",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_this_server_are_served() {
        let hosts = Hosts::new("kv.example:7001", &["Other.example".to_owned()]);
        let check = |headers: &[(&'static str, &'static str)]| {
            let headers = headers.iter().map(|(name, value)| {
                (header::HeaderName::from_static(name), header::HeaderValue::from_static(value))
            });
            hosts.check("/kv/health", &headers.collect()).is_ok()
        };
        for host in
            ["127.0.0.1:7001", "[::1]:7001", "10.0.0.1", "localhost:1", "KV.example:7001", "other.example"]
        {
            assert!(check(&[("host", host)]), "{host}");
        }
        assert!(check(&[]) && !check(&[("host", "rebound.example:7001")]));
        let with = |name, value| check(&[("host", "127.0.0.1:7001"), (name, value)]);
        assert!(with("origin", "http://127.0.0.1:7001") && with("sec-fetch-site", "none"));
        assert!(!with("origin", "http://127.0.0.1:80") && !with("origin", "null"));
        assert!(!with("sec-fetch-site", "cross-site") && !with("sec-fetch-site", "same-site"));
    }

    #[test]
    fn etcds_port_serves_all_but_browsers_under_any_name() {
        let hosts = Hosts::new("127.0.0.1:7001", &[]);
        let (program, page) = (("user-agent", "python-requests"), ("origin", "http://etcd.example:2379"));
        for (method, path, (name, value), is_encrypted, is_served) in [
            ("POST", "/v3/kv/range", program, false, true),
            ("GET", "/version", program, false, true),
            ("GET", "/readyz/data_corruption", program, false, true),
            ("GET", "/metrics", program, true, true),
            // A page's GET has no header that gives it away.
            ("GET", "/metrics", program, false, false),
            ("GET", "/v3/kv/range", program, false, false),
            ("POST", "/v3/kv/range", page, false, false),
            ("POST", "/v3/kv/range", ("origin", "null"), false, false),
            ("POST", "/v3/kv/range", ("user-agent", "Mozilla/5.0"), false, false),
            // A browser would add the user's certificate to the request of another site.
            ("POST", "/v3/kv/put", ("origin", "https://other.example"), true, false),
        ] {
            let request = axum::http::Request::builder().method(method).uri(path);
            let request = request.header("host", "etcd.example:2379").header(name, value).body(()).unwrap();
            let checked = hosts.check_etcd(&request.into_parts().0, is_encrypted);
            assert_eq!(checked.is_ok(), is_served, "{method} {path} {value}");
        }
    }

    #[test]
    fn get_writes_only_for_programs_and_for_browsers_that_name_the_site() {
        let writes = |host: &str, is_encrypted, others: &[(&'static str, &str)]| {
            let headers = others.iter().copied().chain([("host", host)]);
            let headers =
                headers.map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
            check_writing_get(&headers.collect(), is_encrypted).is_ok()
        };
        let (browser, typed) = (("user-agent", "Mozilla/5.0 (X11) Firefox/89.0"), ("sec-fetch-site", "none"));
        let shell = ("user-agent", "Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1");
        for (host, is_local) in [
            ("127.34.0.21:7001", true),
            ("[::1]:7001", true),
            ("localhost", true),
            ("10.0.0.1:7001", false),
            ("localhost.example", false),
        ] {
            for is_encrypted in [false, true] {
                let writes = |others: &[_]| writes(host, is_encrypted, others);
                for program in [("user-agent", "curl/8.5.0"), shell] {
                    assert_eq!(writes(&[program]), is_local || is_encrypted, "{host} {program:?}");
                }
                assert!(writes(&[browser, typed]) && !writes(&[browser]), "{host}");
                for name in PREFETCH {
                    assert!(!writes(&[browser, typed, (name, "prefetch")]), "{host} {name}");
                }
            }
        }
    }
}
