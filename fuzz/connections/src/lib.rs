//! Fuzzes the connection layer of raft-kv. The bytes decide what three clients send, in which pieces, when
//! they read, cancel or leave, how the service responds, and when the server stops.
//!
//! For a client that keeps to the protocol:
//!
//! - The service gets each request at most once, and never takes a part of its body for the whole.
//! - A response has the service's bytes, within the client's windows, and ends properly only if it is whole.
//! - The server takes a response from the service only as fast as the client reads it.
//! - Each request gets its response, unless the server has announced that the connection closes. A task runs
//!   only when it is woken, so a lost wakeup breaks this.
//!
//! Whatever a client sends, the server doesn't panic or spin, other clients keep these guarantees, and all
//! requests, slots and quotas are freed when it leaves.
//!
//! Connections are in memory and time stands still, so sockets, TLS, timeouts and evictions aren't covered.

mod client;
mod http1;
mod http2;
mod service;
mod wire;

use arbitrary::Unstructured;
use raft_kv_connections::Pool;
use slog::{Discard, Logger, o};
use tokio::runtime::Builder;

use client::{Client, pick};

/// Runs an input, and panics if a guarantee is broken. Returns the numbers of complete responses in HTTP/1.1
/// and in HTTP/2.
pub fn run(data: &[u8]) -> [usize; 2] {
    let (input, mut answered) = (&mut Unstructured::new(data), [0; 2]);
    // This runtime never runs, so its timers never fire.
    let clock = Builder::new_current_thread().enable_time().build().unwrap();
    Builder::new_current_thread().build().unwrap().block_on(async {
        let _clock = clock.enter();
        let (slots, streams, unsent) =
            (pick(input, &[9, 9, 9, 0]), pick(input, &[999, 3]), pick(input, &[1 << 30, 0]));
        let pool = Pool::with_limits([slots, 9], streams, unsent, Logger::root(Discard, o!()));
        let mut clients: [Option<Client>; 3] = Default::default();
        while !input.is_empty() {
            let listener = pick(input, &[0, 0, 0, 1, 2]);
            let Some(client) = &mut clients[listener] else {
                clients[listener] = Some(Client::connect(&pool, listener, unsent == 0, input).await);
                continue;
            };
            match input.int_in_range(0..=99).unwrap_or(0) {
                0..94 => client.act(input).await,
                94 => client.stop_server(&pool, listener),
                action => {
                    if action > 95 {
                        client.finish(&mut answered).await;
                    }
                    client.leave().await;
                    clients[listener] = None;
                }
            }
        }
        for mut client in clients.into_iter().flatten() {
            client.finish(&mut answered).await;
            client.leave().await;
        }
        assert!(pool.is_unused(), "slots or quotas are in use after all clients have left");
    });
    answered
}
