//! Three nodes of raft-host, with their default settings.

use std::io::{self, Read};
use std::net::TcpListener;
use std::path::Path;

use raft_host::slog::Level;
use raft_host::{Bytes, Consistency, Host, Index, Settings, StateMachine, WriteSnapshot, logging};

#[derive(Default)]
pub struct Counter(u64);

impl StateMachine for Counter {
    type Output = u64;

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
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

#[derive(Clone)]
pub struct Cluster {
    leader: Host<Counter>,
    all: Vec<Host<Counter>>,
}

impl crate::Cluster for Cluster {
    async fn start(listeners: [TcpListener; 3], dir: &Path) -> Cluster {
        let addrs = listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
        let mut all = Vec::new();
        for (id, listener) in (1..).zip(listeners) {
            let mut settings = Settings::new(id, dir.join(id.to_string()), (1..).zip(&addrs));
            (settings.listener, settings.log) = (Some(listener), logging::stderr(Level::Error));
            settings.bootstrap().await.unwrap();
            all.push(settings.start(Counter::default()).await.unwrap());
        }
        for node in &all {
            node.ready().await.unwrap();
        }
        let leader = all[all[0].view().leader.unwrap().get() as usize - 1].clone();
        Cluster { leader, all }
    }

    async fn write(&self, command: Bytes) -> u64 {
        self.leader.write(command).await.unwrap()
    }

    async fn stop(self, applied: u64) {
        for node in &self.all {
            assert_eq!(node.read(Consistency::Linearizable, |counter| counter.0).await.unwrap(), applied);
        }
        for stopped in futures_util::future::join_all(self.all.iter().map(Host::stop)).await {
            stopped.unwrap();
        }
    }
}
