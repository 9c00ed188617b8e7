//! Tests the store, its leases and its watches in raft-host's simulation.

#![allow(clippy::unwrap_used, clippy::panic)]

mod answers;
mod leases;
mod watches;

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_etcd::messages::{PutRequest, Write};
use raft_host::simulation::{self, Simulation};
use raft_kv_store::command::etcd;
use raft_kv_store::machine::Replica;

type Turn<'a> = simulation::Turn<'a, Replica>;

fn encode(write: Write) -> Bytes {
    etcd::encode(write).unwrap()
}

fn key(rng: &mut Rng) -> Bytes {
    Bytes::from(vec![rng.u8(b'a'..=b'l')])
}

fn put(rng: &mut Rng) -> Bytes {
    encode(Write::Put(PutRequest { key: key(rng), ..PutRequest::default() }))
}

/// Runs a service while other clients set keys.
fn simulate(seed: u64, calm: Duration, service: impl FnMut(&mut Turn<'_>)) {
    let view = |store: &Replica| (store.ticks(), store.view().map(|it| (it.revision(), it.compacted())));
    let simulation = Simulation::new(|_| Ok(Replica::default()), put, view).service(calm, service);
    simulation.simulate(seed).unwrap_or_else(|failure| panic!("{failure}"));
}
