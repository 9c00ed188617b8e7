//! Refuses clients and probes while the node waits for its repair, so that they go elsewhere at once.

use std::future::pending;
use std::os::fd::AsFd;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use raft_host::{Host, Settings, StartError};
use raft_kv::machine::Replica;
use tokio::net::TcpListener;
use tokio::sync::{Notify, oneshot};
use tokio_rustls::TlsAcceptor;

use crate::task::spawn;
use crate::web::connections::{self, Pool};
use crate::web::failure::Failure;
use crate::web::routes::Routes;

/// Clients without a token get this too, so it names no files.
const WAITING: &str = "this node can't use its files, and waits for its repair; its log has the reason and \
    the way out. If most nodes have lost data, keep their files and run `raft-kv recover`";

/// Starts the node. During a repair, responds to HTTP requests with 503, and closes etcd's connections.
pub(super) async fn start(
    mut node: Settings,
    (http, etcd): (&TcpListener, Option<&TcpListener>),
    tls: Option<TlsAcceptor>,
    pool: Arc<Pool>,
) -> Result<Host<Replica>, StartError> {
    let waits = Arc::new(Notify::new());
    let notifier = waits.clone();
    node.on_repair_wait(move |_| notifier.notify_one());
    let (started, has_started) = oneshot::channel::<()>();
    let refuse = async {
        waits.notified().await;
        // Without a copy of the listener, the clients wait in its backlog.
        if let Ok(copy) = http.as_fd().try_clone_to_owned().and_then(|fd| TcpListener::from_std(fd.into())) {
            let refusal = || async { Failure::new(StatusCode::SERVICE_UNAVAILABLE, WAITING, Some("none")) };
            let routes = Routes::new(Router::new().fallback(refusal), move || tls.clone());
            let stop = async { has_started.await.unwrap_or_default() };
            spawn(connections::serve(copy, routes, pool, stop));
        }
        while let Some(etcd) = etcd
            && etcd.accept().await.is_ok()
        {}
        pending().await
    };
    let result = tokio::select! {
        result = node.start(Replica::default()) => result,
        never = refuse => never,
    };
    drop(started);
    result
}
