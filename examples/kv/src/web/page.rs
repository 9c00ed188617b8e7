//! Serves [the page](raft_page::page) that shows a cluster at work.
//!
//! Its files are served to everyone, because they contain nothing about the cluster. The page gets its data
//! from the same API as any other client, and needs the same rights.

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use raft_page::page;

/// Allows only files of this server. The browser refuses to interpret text as markup or code, and other sites
/// can't put the page into a frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(HeaderName, &str); 4] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    // The files belong to this version of the server.
    (header::CACHE_CONTROL, "no-cache"),
];

/// Returns the page's routes. See [`page::index`] for `sources`.
pub(crate) fn router(sources: &str) -> Router {
    Router::new().route("/", get((HEADERS, Html(page::index(sources))))).route("/page/{file}", get(file))
}

async fn file(Path(name): Path<String>) -> Response {
    match page::file(&name) {
        Some((kind, text)) => (HEADERS, [(header::CONTENT_TYPE, kind)], text).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
