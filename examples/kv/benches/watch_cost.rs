//! Measures how much watching a busy cluster costs: `GET /watch`.
//!
//! Clients write as fast as they can. Every second, a watcher of the leader comes or goes. The speed of a
//! machine changes with its other load, so each watched round is compared with those around it:
//!
//! ```console
//! cargo run --release -p raft-kv -- cluster
//! cargo bench --profile release -p raft-kv --bench watch_cost -- 127.0.0.1:7001
//! ```

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

const CLIENTS: usize = 32;
const ROUNDS: usize = 80;
const ROUND: Duration = Duration::from_secs(1);

fn main() -> io::Result<()> {
    let addr =
        std::env::args().skip(1).find(|it| it != "--bench").unwrap_or_else(|| "127.0.0.1:7001".to_owned());
    let done = Arc::new(AtomicU64::new(0));
    for client in 0..CLIENTS {
        let (stream, done) = (TcpStream::connect(&addr)?, done.clone());
        stream.set_nodelay(true)?;
        spawn(move || write(stream, client, &done));
    }
    sleep(ROUND);
    let (mut before, mut rates, mut ratios, mut frames) = (rate(&done), Vec::new(), Vec::new(), 0);
    for _ in 0..ROUNDS {
        let mut watcher = TcpStream::connect(&addr)?;
        write!(watcher, "GET /watch HTTP/1.0\r\nhost: {addr}\r\n\r\n")?;
        let reader = BufReader::new(watcher.try_clone()?);
        let reading = spawn(move || {
            reader.lines().map_while(Result::ok).filter(|line| line.starts_with("data:")).count()
        });
        let watched = rate(&done);
        watcher.shutdown(Shutdown::Both)?;
        frames += reading.join().unwrap_or(0);
        let after = rate(&done);
        rates.push(before);
        ratios.push(2.0 * watched / (before + after));
        before = after;
    }
    println!("{:.0} writes per second, and {frames} frames while watched", median(rates));
    println!("watching costs {:.1} %", 100.0 * (1.0 - median(ratios)));
    Ok(())
}

/// Writes one value after the other, and counts the responses.
fn write(mut stream: TcpStream, client: usize, done: &AtomicU64) -> io::Result<()> {
    let request = format!("PUT /kv/{client} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n\r\nvalue");
    let mut response = [0; 4096];
    loop {
        stream.write_all(request.as_bytes())?;
        let mut length = 0;
        // A successful response has no body.
        while !response[..length].ends_with(b"\r\n\r\n") {
            match stream.read(&mut response[length..])? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                more => length += more,
            }
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the number of writes per second in this round.
fn rate(done: &AtomicU64) -> f64 {
    let (start, before) = (Instant::now(), done.load(Ordering::Relaxed));
    sleep(ROUND);
    (done.load(Ordering::Relaxed) - before) as f64 / start.elapsed().as_secs_f64()
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}
