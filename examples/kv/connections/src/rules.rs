//! The rules of HTTP for all requests and responses, whatever they are about.

use hyper::http::{HeaderValue, Request, Response, StatusCode, Version, header};

/// Checks that the request names its host once (RFC 9112 §3.2).
///
/// # Errors
/// Returns the problem of a request that doesn't.
pub(super) fn check<B>(request: &Request<B>) -> Result<(), &'static str> {
    let hosts = request.headers().get_all(header::HOST).iter().count();
    match hosts {
        1 => Ok(()),
        0 if request.version() < Version::HTTP_11 => Ok(()),
        0 => Err("the header `host` is missing"),
        _ => Err("the header `host` occurs twice"),
    }
}

/// Adds the headers that a response lacks.
pub(super) fn complete<B>(response: &mut Response<B>) {
    let status = response.status();
    let headers = response.headers_mut();
    // A cache could otherwise choose for how long it returns an old value (RFC 9111 §4.2.2).
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    if status == StatusCode::METHOD_NOT_ALLOWED {
        // The router knows the methods of every path, except that `/set` has no HEAD.
        headers.entry(header::ALLOW).or_insert(HeaderValue::from_static("GET"));
    }
    if status == StatusCode::UNAUTHORIZED {
        headers.entry(header::WWW_AUTHENTICATE).or_insert(HeaderValue::from_static("Bearer"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_its_host_once() {
        let check = |version: Version, hosts: &[&str]| {
            let request =
                hosts.iter().fold(Request::builder().version(version), |it, host| it.header("host", *host));
            check(&request.body(()).unwrap()).is_ok()
        };
        assert!(check(Version::HTTP_11, &["a"]) && check(Version::HTTP_10, &[]));
        assert!(!check(Version::HTTP_11, &[]) && !check(Version::HTTP_11, &["a", "a"]));
        assert!(!check(Version::HTTP_10, &["a", "b"]));
    }

    #[test]
    fn refusals_say_what_the_client_needs() {
        for (status, name, value) in [(401, header::WWW_AUTHENTICATE, "Bearer"), (405, header::ALLOW, "GET")]
        {
            let mut response = Response::builder().status(status).body(()).unwrap();
            complete(&mut response);
            assert_eq!(response.headers()[name], value);
        }
    }
}
