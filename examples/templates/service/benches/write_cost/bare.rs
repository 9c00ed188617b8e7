//! The limit: the leader sends a command to both followers, all three write and sync it, and the leader waits
//! for both replies. Each does that on one thread, with blocking calls.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Instant;

use raft_driver::internal::platform::FileExt;

use crate::node::{Node, Result, SIZE};

/// The number of commands after which a log wraps around.
const SLOTS: usize = 8192;
const PAGE: usize = 4096;

/// A file whose blocks exist already, so that a sync stores no metadata.
struct Log {
    file: File,
    next: usize,
}

impl Log {
    fn create(dir: &Path) -> io::Result<Log> {
        let mut file = File::create(dir.join("log"))?;
        (0..SLOTS * SIZE / PAGE).try_for_each(|_| file.write_all(&[0; PAGE]))?;
        file.sync_all()?;
        Ok(Log { file, next: 0 })
    }

    fn append(&mut self, command: &[u8; SIZE]) -> io::Result<()> {
        self.file.write_all_at(command, (self.next * SIZE) as u64)?;
        self.next = (self.next + 1) % SLOTS;
        self.file.sync_data()
    }
}

/// On the leader, its log and its connections to the followers.
pub(crate) struct Bare(Option<(Log, [TcpStream; 2])>);

impl Node for Bare {
    fn start(id: u64, listener: TcpListener, addrs: &[&str], dir: &Path) -> Result<Bare> {
        let log = Log::create(dir)?;
        let prompt = |stream: TcpStream| stream.set_nodelay(true).map(|()| stream);
        if id == 1 {
            return Ok(Bare(Some((log, [prompt(listener.accept()?.0)?, prompt(listener.accept()?.0)?]))));
        }
        let leader = prompt(TcpStream::connect(addrs[0])?)?;
        // After an error the connection closes, and the leader fails.
        std::thread::spawn(move || follow(leader, log));
        Ok(Bare(None))
    }

    fn write(&mut self, _: usize, deadline: Instant) -> Result<u64> {
        let (log, followers) = self.0.as_mut().ok_or("not the leader")?;
        let (command, mut writes) = ([1; SIZE], 0);
        while writes == 0 || Instant::now() < deadline {
            followers.iter_mut().try_for_each(|follower| follower.write_all(&command))?;
            log.append(&command)?;
            followers.iter_mut().try_for_each(|follower| follower.read_exact(&mut [0]))?;
            writes += 1;
        }
        Ok(writes)
    }

    /// The leader has waited for each reply already.
    fn finish(&self, _: u64) -> Result<()> {
        Ok(())
    }
}

fn follow(mut leader: TcpStream, mut log: Log) -> io::Result<()> {
    let mut command = [0; SIZE];
    loop {
        leader.read_exact(&mut command)?;
        log.append(&command)?;
        leader.write_all(&[1])?;
    }
}
