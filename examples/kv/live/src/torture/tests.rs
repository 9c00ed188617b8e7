//! The clients of a round, against a server that refuses all writes.

use std::io::{self, Read, Write};
use std::net::TcpListener;

use raft_kv_client::client::Client;

use super::*;

/// Waits for the answers of a round from a server that has no keys and a full disk.
fn round(expects_full_disk: bool) -> Result<(), Exit> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = vec![listener.local_addr().unwrap()];
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let mut start = [0; 8];
                stream.read_exact(&mut start)?;
                let status = match &start {
                    b"GET /kv/" => 404,
                    [b'G', ..] => 503,
                    _ => 507,
                };
                write!(stream, "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: 0\r\n\r\n")?;
                io::copy(&mut stream, &mut io::sink())
            });
        }
    });
    raft_kv_client::run(async {
        let http = Client::for_restarts(None, None).unwrap();
        let load = Arc::new(Load::new(servers, http, Arc::default(), |_, _| Ok(Vec::new())));
        load.expect_full_disk(expects_full_disk);
        wait_for_answers(&load, &mut load.start("1-", &mut Rng::with_seed(1))).await
    })
}

#[test]
fn clients_outlast_the_refusals_of_a_disk_that_was_filled() {
    round(true).unwrap();
}

#[test]
fn a_wrong_answer_is_reported_instead_of_the_silence_after_it() {
    let failure = round(false).unwrap_err();
    assert!(failure.message().contains("HTTP 507"), "{failure:?}");
}
