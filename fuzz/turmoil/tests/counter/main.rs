//! Tests a loop on `Node` with its transport: `cargo test --manifest-path fuzz/turmoil/Cargo.toml`.

mod server;

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use raft_driver::disk::MemoryDisk;
use raft_driver::simulation::Rng;
use raft_driver::{NodeSettings, logging};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::TcpStream;

const HOSTS: [&str; 3] = ["a", "b", "c"];
const WRITES: u64 = 100;

async fn increment(host: &str, serial: u64) -> io::Result<u64> {
    let mut stream = TcpStream::connect((host, server::CLIENT_PORT)).await?;
    stream.write_u64(serial).await?;
    stream.read_u64().await
}

/// Repeats each increment on the next node until it succeeds, and notes when it has.
async fn client(times: Rc<RefCell<Vec<Duration>>>) -> turmoil::Result {
    let mut serial = 1;
    for host in HOSTS.into_iter().cycle() {
        if let Ok(Ok(count)) = timeout(Duration::from_secs(1), increment(host, serial)).await {
            assert_eq!(count, serial, "each increment counts once");
            times.borrow_mut().push(turmoil::elapsed());
            serial += 1;
        }
        if serial > WRITES {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Returns the time of each write, and the number of crashes.
fn run(seed: u64) -> (Vec<Duration>, u32) {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).simulation_duration(Duration::from_secs(600)).tcp_capacity(4_096);
    let mut sim = builder.tick_duration(Duration::from_millis(10)).build();
    for (id, host) in (1..).zip(HOSTS) {
        let members = (1..).zip(HOSTS.map(|host| format!("{host}:{}", server::PEER_PORT)));
        let mut settings = NodeSettings::new(id, "", members).in_memory(MemoryDisk::new(seed));
        settings.snapshot_every = 8;
        settings.log = logging::with(logging::Level::Warning, move |_, line| println!("{host}: {line}"));
        settings.bootstrap().unwrap();
        sim.host(host, move || server::serve(settings.clone()));
    }
    let (times, mut rng, mut crashes) = (Rc::default(), Rng::with_seed(seed), 0);
    sim.client("client", client(Rc::clone(&times)));
    while !sim.step().unwrap() {
        let at = rng.usize(..3);
        let (host, next) = (HOSTS[at], HOSTS[(at + 1) % 3]);
        match rng.u32(..600) {
            0 if sim.is_host_running(host) => {
                sim.crash(host);
                crashes += 1;
            }
            1..10 if !sim.is_host_running(host) => sim.bounce(host),
            10 => sim.partition(host, next),
            11..20 => sim.repair(host, next),
            _ => {}
        }
    }
    (times.take(), crashes)
}

#[test]
fn the_counter_survives_crashes_and_partitions_and_a_seed_repeats_its_run() {
    for seed in 1..=5 {
        let (times, crashes) = run(seed);
        assert!(crashes > 0 && times.len() as u64 == WRITES, "seed {seed}");
        assert_eq!(run(seed), (times, crashes), "seed {seed}");
    }
}
