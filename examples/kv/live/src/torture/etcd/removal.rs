//! Checks that a removed node sends its clients away, because it will never have another event for them.

use std::net::SocketAddr;

use raft_etcd::messages::WatchCreateRequest;
use raft_kv_client::client::Client;
use tokio::time::timeout;

use super::stream::Stream;
use crate::torture::PATIENCE;

/// Opens a watch that has no events. Returns `None` if the server doesn't respond.
pub(in crate::torture) async fn watch(http: &Client, server: SocketAddr) -> Result<Option<Stream>, String> {
    let create = WatchCreateRequest { key: "unused".into(), ..WatchCreateRequest::default() };
    Stream::open(http, server, create, false).await
}

/// Checks that a node which knows of its removal ends this earlier watch, and creates no new one.
pub(in crate::torture) async fn check(
    http: &Client,
    server: SocketAddr,
    earlier: Option<Stream>,
) -> Result<(), String> {
    let checked = async {
        if let Some(mut stream) = earlier {
            while stream.next().await?.is_some() {}
            if let Some(mut stream) = watch(http, server).await?
                && let Some(response) = stream.next().await?
            {
                return Err(format!("a removed node accepts a watch: {response:?}"));
            }
        }
        Ok(())
    };
    let silent = |_| format!("a removed node has kept a watch open for {} s", PATIENCE.as_secs());
    timeout(PATIENCE, checked).await.map_err(silent)?
}
