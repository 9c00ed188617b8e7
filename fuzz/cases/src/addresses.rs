//! Addresses for the nodes of a test.

use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener};

/// Returns free loopback addresses with the ids of their nodes: 1, 2 and so on.
///
/// Where the system has several loopback addresses (Linux has all of 127.0.0.0/8), each call uses a random
/// one. Then no other test takes a port while its node is down, not even for an outgoing connection.
#[allow(clippy::unwrap_used, reason = "a test should stop if it gets no port")]
pub fn free(count: u64) -> Vec<(u64, String)> {
    let random = RandomState::new().hash_one(count) as u32 >> 10;
    let host = |net| Ipv4Addr::from_bits(Ipv4Addr::new(127, net, 0, 0).to_bits() | random);
    // The ports are tried on another address, because a child process has a copy of each socket while it
    // starts.
    let (tried, own) = match TcpListener::bind((host(192), 0)) {
        Ok(_) => (host(192), host(128)),
        Err(_) => (Ipv4Addr::LOCALHOST, Ipv4Addr::LOCALHOST),
    };
    let listeners: Vec<TcpListener> = (0..count).map(|_| TcpListener::bind((tried, 0)).unwrap()).collect();
    let addr = |listener: &TcpListener| format!("{own}:{}", listener.local_addr().unwrap().port());
    (1..).zip(listeners.iter().map(addr)).collect()
}
