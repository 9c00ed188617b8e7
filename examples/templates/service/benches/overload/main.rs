//! Offers three nodes more writes than their state machine can apply:
//!
//! ```text
//! cargo bench --profile release -p raft-example-service --bench overload -- [apply|check [SECONDS]]
//! ```
//!
//! The named function sleeps for 10 ms, so the nodes can share a process. Each load has a cluster of its own
//! with default settings, and uses all nodes in turn. The figures are multiples of the capacity.

mod machine;

use std::error::Error;
use std::net::TcpListener;
use std::time::Duration;

use raft_host::slog::Level;
use raft_host::{Consistency, Host, Settings, WriteError, logging};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use machine::Slow;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const USAGE: &str = "usage: overload [apply|check [SECONDS]]";
/// The loads, as multiples of the capacity.
const LOADS: [f64; 6] = [0.5, 0.9, 1.2, 2.0, 5.0, 10.0];
const CLIENTS: usize = 48;

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1).filter(|it| it != "--bench");
    let function = arguments.next().unwrap_or("apply".to_owned());
    let command = ["apply", "check"].into_iter().find(|it| *it == function).ok_or(USAGE)?;
    let seconds = arguments.next().map_or(Ok(90), |it| it.parse()).ok().filter(|it| *it > 0).ok_or(USAGE)?;
    let time = Duration::from_secs(seconds);
    eprintln!("this takes about {} s", seconds + 30);
    let capacity = run(capacity(command))?;
    println!("The capacity is {capacity:.0} writes per second.\n");
    println!(
        "| offered | succeeded | refused | unknown | longest read, s | normal again after, s | elections |"
    );
    println!("|--:|--:|--:|--:|--:|--:|--:|");
    for row in LOADS.map(|load| std::thread::spawn(move || run(offer(command, capacity, load, time)))) {
        println!("{}", row.join().map_err(|_| "a measurement has panicked")??);
    }
    Ok(())
}

fn run<T>(measurement: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Runtime::new()?.block_on(measurement)
}

async fn start() -> Result<(TempDir, Vec<Host<Slow>>)> {
    let (dir, mut nodes) = (tempfile::tempdir()?, Vec::new());
    let listeners = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<std::io::Result<Vec<_>>>()?;
    let addrs = listeners.iter().map(|it| Ok(it.local_addr()?.to_string())).collect::<Result<Vec<_>>>()?;
    for (id, listener) in (1..).zip(listeners) {
        let mut settings = Settings::new(id, dir.path().join(id.to_string()), (1..).zip(addrs.clone()));
        (settings.listener, settings.log) = (Some(listener), logging::stderr(Level::Error));
        settings.bootstrap().await?;
        nodes.push(settings.start(Slow(0)).await?);
    }
    nodes[0].ready().await?;
    Ok((dir, nodes))
}

async fn stop(nodes: Vec<Host<Slow>>) -> Result<()> {
    for node in nodes {
        node.stop().await?;
    }
    Ok(())
}

/// Returns the writes per second of clients that each wait for their last one.
async fn capacity(command: &'static str) -> Result<f64> {
    let ((_dir, nodes), began, rounds) = (start().await?, Instant::now(), 20);
    let clients = nodes.iter().cycle().take(CLIENTS).cloned().map(|node| async move {
        for _ in 0..rounds {
            node.write(command).await?;
        }
        Result::Ok(())
    });
    JoinSet::from_iter(clients).join_all().await.into_iter().collect::<Result<()>>()?;
    let rate = (CLIENTS * rounds) as f64 / began.elapsed().as_secs_f64();
    stop(nodes).await.map(|()| rate)
}

/// Returns a row of the table. It counts the outcomes in the last third of the time, and all unknown ones.
async fn offer(command: &'static str, capacity: f64, load: f64, time: Duration) -> Result<String> {
    let ((_dir, nodes), began, mut writes) = (start().await?, Instant::now(), JoinSet::new());
    let (term, end) = (nodes[0].view().term, began + time);
    let readers = JoinSet::from_iter(nodes.iter().map(|node| longest_read(node.clone(), end)));
    let times = (0_u32..).map(|count| began + Duration::from_secs_f64(f64::from(count) / capacity / load));
    for (at, node) in times.take_while(|at| *at < end).zip(nodes.iter().cycle().cloned()) {
        sleep_until(at).await;
        writes.spawn(async move { (node.write(command).await, Instant::now()) });
    }
    let outcomes = writes.join_all().await;
    nodes[0].write(command).await?;
    let recovery = end.elapsed().as_secs_f64();
    let late = || outcomes.iter().filter(|(_, at)| (end - time / 3..end).contains(at));
    let rate = |count: usize| count as f64 / (time / 3).as_secs_f64() / capacity;
    let succeeded = rate(late().filter(|it| it.0.is_ok()).count());
    let refused = rate(late().filter(|it| it.0 == Err(WriteError::Overloaded)).count());
    let unknown = outcomes.iter().filter(|it| matches!(it.0, Err(WriteError::Unknown(_)))).count();
    let applied = nodes[0].read(Consistency::Linearizable, |machine| machine.0).await?;
    if unknown == 0 && applied != outcomes.iter().filter(|it| it.0.is_ok()).count() + 1 {
        return Err("a refused write was applied".into());
    }
    let read = readers.join_all().await.into_iter().max().unwrap_or_default().as_secs_f64();
    let (elections, all) = (nodes[0].view().term.get() - term.get(), outcomes.len());
    stop(nodes).await?;
    let counts = format!("{succeeded:.2}× | {refused:.2}× | {unknown} of {all}");
    Ok(format!("| {load}× | {counts} | {read:.1} | {recovery:.1} | {elections} |"))
}

async fn longest_read(node: Host<Slow>, end: Instant) -> Duration {
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        let began = Instant::now();
        // A read that fails has taken its whole timeout.
        let _ = node.read(Consistency::Linearizable, |_| ()).await;
        longest = longest.max(began.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    longest
}
