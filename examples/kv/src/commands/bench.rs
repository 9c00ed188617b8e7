//! `raft-kv bench`: [measures](raft_kv_client::bench) a running cluster or a temporary one.
//!
//! A temporary cluster has the same processes, sockets and disk flushes as one started by `raft-kv cluster`.
//! Its data directory is removed at the end.

use std::time::Duration;

use raft_kv_client::bench::measure;
use raft_kv_client::client::Client;
use tempfile::TempDir;

use super::requests;
use crate::cluster::Servers;
use crate::options::{BenchOptions, ClusterOptions};
use crate::{Exit, Signals, say};

/// Runs the benchmark, on a temporary cluster if no URL is given, and prints the report.
///
/// # Errors
/// Returns an error if the cluster can't be started or reached, or if no request succeeded.
pub(crate) fn run(options: &BenchOptions) -> Result<(), Exit> {
    options.check().map_err(Exit::Usage)?;
    let hosts: Vec<Vec<String>> = options.url.iter().map(requests::hosts).collect::<Result<_, Exit>>()?;
    let hosts = hosts.concat();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::failed(format!("can't start: {error}")))?;
    let limit = Duration::from_millis(options.tuning.request_timeout_ms);
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        if !hosts.is_empty() {
            return measure(&options.load, &requests::client()?, &hosts, limit, &mut signals).await;
        }
        let data_dir = temporary(options)?;
        let cluster = ClusterOptions {
            data_dir: data_dir.path().to_path_buf(),
            nodes: Some(options.nodes),
            base_port: 0,
            start_timeout: Duration::from_secs(60),
            tuning: options.tuning.clone(),
        };
        say!("raft-kv bench: starting {} nodes in {}", options.nodes, data_dir.path().display());
        let (servers, _, _) = Servers::start(&cluster, &mut signals).await?;
        let client = Client::new(None, None).map_err(Exit::Failed)?;
        let measured = measure(&options.load, &client, &servers.hosts(), limit, &mut signals).await;
        let clean = servers.stop().await;
        measured?;
        if clean { Ok(()) } else { Err(Exit::failed("a node ended early or had to be killed")) }
    })
}

/// Creates the temporary data directory. It is removed when the result is dropped.
fn temporary(options: &BenchOptions) -> Result<TempDir, Exit> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("raft-kv-bench-");
    match &options.temp_dir {
        None => builder
            .tempdir()
            .map_err(|error| Exit::failed(format!("can't create a temporary directory: {error}"))),
        Some(dir) => builder.tempdir_in(dir).map_err(|error| {
            Exit::usage(format!("can't create a temporary directory in {}: {error}", dir.display()))
        }),
    }
}
