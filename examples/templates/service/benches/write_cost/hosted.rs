//! A counter on raft-host, with its default settings. The writers are tasks in a node's process, on
//! tokio's default runtime, so no client protocol is measured.

use std::io::{self, Read};
use std::net::TcpListener;
use std::path::Path;
use std::time::Instant;

use raft_host::slog::Level;
use raft_host::{Bytes, Consistency, Host, Index, NodeId, Settings, StateMachine, WriteSnapshot, logging};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::node::{Node, Result, SIZE};

#[derive(Default)]
pub(crate) struct Counter(pub(crate) u64);

impl StateMachine for Counter {
    type Output = ();

    fn apply(&mut self, _: Index, _: &Bytes) {
        self.0 += 1;
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        Ok(Counter(u64::from_be_bytes(count)))
    }
}

/// A running node.
pub(crate) struct Hosted {
    host: Host<Counter>,
    runtime: Runtime,
}

impl Node for Hosted {
    fn start(id: u64, listener: TcpListener, addrs: &[&str], dir: &Path) -> Result<Hosted> {
        let runtime = Runtime::new()?;
        let mut settings = Settings::new(id, dir, (1..).zip(addrs.iter().copied()));
        (settings.listener, settings.log) = (Some(listener), logging::stderr(Level::Error));
        let timeout = settings.timeout;
        let host = runtime.block_on(async {
            settings.bootstrap().await?;
            let host = settings.start(Counter::default()).await?;
            host.ready().await?;
            if id == 1 && host.view().leader != NodeId::new(id) {
                host.transfer(NodeId::new(id), (Instant::now() + timeout).into()).await?;
            }
            Result::Ok(host)
        })?;
        Ok(Hosted { host, runtime })
    }

    fn write(&mut self, writers: usize, deadline: Instant) -> Result<u64> {
        self.runtime.block_on(async {
            let tasks = (0..writers).map(|_| write_until(self.host.clone(), deadline));
            tasks.collect::<JoinSet<_>>().join_all().await.into_iter().sum()
        })
    }

    fn finish(&self, writes: u64) -> Result<()> {
        let count = self.runtime.block_on(self.host.read(Consistency::Linearizable, |counter| counter.0))?;
        if self.host.view().leader != NodeId::new(1) {
            return Err("the leader has changed: run this on an idle machine".into());
        }
        if count == writes { Ok(()) } else { Err(format!("a node has {count} of {writes} writes").into()) }
    }
}

async fn write_until(host: Host<Counter>, deadline: Instant) -> Result<u64> {
    let mut writes = 0;
    while writes == 0 || Instant::now() < deadline {
        host.write(vec![1; SIZE]).await?;
        writes += 1;
    }
    Ok(writes)
}
