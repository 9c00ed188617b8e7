//! Addresses for the nodes of a test.

use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener};

/// Returns free loopback addresses with the ids of their nodes: 1, 2 and so on.
///
/// Where the system has several loopback addresses (Linux has all of 127.0.0.0/8), each call uses a random
/// one. Then no other test takes a port while its node is down, not even for an outgoing connection.
pub(crate) fn free(count: u64) -> Vec<(u64, String)> {
    let random = RandomState::new().hash_one(count) as u32 >> 10;
    let own = Ipv4Addr::from_bits(Ipv4Addr::new(127, 128, 0, 0).to_bits() | random);
    let listen = |host| TcpListener::bind((host, 0));
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| listen(own).or_else(|_| listen(Ipv4Addr::LOCALHOST)).unwrap()).collect();
    (1..).zip(&listeners).map(|(id, listener)| (id, listener.local_addr().unwrap().to_string())).collect()
}
