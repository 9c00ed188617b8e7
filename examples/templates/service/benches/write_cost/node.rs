//! A process of any of the clusters. It responds to each line of its standard input with one line.

use std::io::stdin;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

#[cfg(unix)]
use rustix::time::{ClockId, clock_gettime};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The length of a command in bytes.
pub(crate) const SIZE: usize = 100;

/// One of three nodes, of which node 1 leads.
pub(crate) trait Node: Sized {
    /// Starts the node with this id, and waits for the others.
    fn start(id: u64, listener: TcpListener, addrs: &[&str], dir: &Path) -> Result<Self>;

    /// Writes until the deadline. Returns the number of writes.
    fn write(&mut self, writers: usize, deadline: Instant) -> Result<u64>;

    /// Waits until this node has done its part of all writes so far.
    fn finish(&self, writes: u64) -> Result<()>;
}

/// Prints the node's address, and obeys until standard input is closed.
pub(crate) fn serve<N: Node>(dir: &Path) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    let mut lines = stdin().lines();
    let first = lines.next().ok_or("no addresses")??;
    let (id, addrs) = first.split_once(' ').ok_or("no addresses")?;
    let mut node = N::start(id.parse()?, listener, &addrs.split(' ').collect::<Vec<_>>(), dir)?;
    println!("ready");
    for line in lines {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["write", writers, millis] => {
                let deadline = Instant::now() + Duration::from_millis(millis.parse()?);
                println!("{}", node.write(writers.parse()?, deadline)?);
            }
            ["cpu", writes] => {
                node.finish(writes.parse()?)?;
                #[cfg(not(unix))]
                return Err("this benchmark needs Unix: on Windows, run it inside WSL".into());
                #[cfg(unix)]
                println!("{}", Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?.as_micros());
            }
            _ => return Err("unknown request".into()),
        }
    }
    Ok(())
}
