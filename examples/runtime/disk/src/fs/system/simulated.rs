//! The operating system as the thread of a simulation sees it. Files are real, but a sync only notes that
//! their contents now survive a power failure. Other threads are not affected.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use fastrand::Rng;

use crate::fs::names::{ACKNOWLEDGED, number_of};
use crate::platform::{self, FileExt};

/// The number of bytes that a disk writes atomically.
const SECTOR: usize = 512;

thread_local! {
    static SYSTEM: RefCell<Option<System>> = const { RefCell::new(None) };
}

struct System {
    rng: Rng,
    fault: Option<Fault>,
    has_faults: bool,
    /// The durable contents of the sectors that have changed since the last sync, by inode and offset.
    unsynced: BTreeMap<(u64, u64), BTreeMap<u64, [u8; SECTOR]>>,
}

/// A reason why calls fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Each write stores half of its bytes and then finds no space. So does each sync.
    Full,
    /// Only the reserve finds no space.
    NearlyFull,
    /// The process ends during a sync, after this many others.
    EndsAtSync(u8),
    /// The process has ended, so nothing reaches the disk.
    Ended,
}

/// Simulates the system for this thread, until it is dropped.
pub struct Guard(Option<System>);

impl Guard {
    /// Begins the simulation.
    pub fn new(seed: u64) -> Guard {
        let system =
            System { rng: Rng::with_seed(seed), fault: None, has_faults: true, unsynced: BTreeMap::new() };
        Guard(SYSTEM.replace(Some(system)))
    }

    /// Begins a simulation in which no write fails or is lost. It causes no reads of its own.
    pub fn without_faults(seed: u64) -> Guard {
        let guard = Guard::new(seed);
        with(|system| system.has_faults = false);
        guard
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        SYSTEM.set(self.0.take());
    }
}

fn with<T>(call: impl FnOnce(&mut System) -> T) -> Option<T> {
    SYSTEM.try_with(|system| system.borrow_mut().as_mut().map(call)).ok().flatten()
}

pub(crate) fn is_active() -> bool {
    with(|_| ()).is_some()
}

/// Returns the next number that follows from the seed.
pub(crate) fn random() -> Option<u64> {
    with(|system| system.rng.u64(..))
}

/// Runs code on a disk that has this fault.
pub fn with_fault<T>(fault: Option<Fault>, run: impl FnOnce() -> T) -> T {
    with(|system| system.fault = fault);
    let result = run();
    with(|system| system.fault = None);
    result
}

pub(super) fn before_write(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let result = with(|system| {
        if !system.has_faults {
            return Ok(());
        }
        if system.fault == Some(Fault::Ended) {
            return Err(ended());
        }
        let sectors = system.unsynced.entry(platform::id_of(file)?).or_default();
        for start in (offset - offset % SECTOR as u64..offset + bytes.len() as u64).step_by(SECTOR) {
            let mut durable = [0; SECTOR];
            // Zeros remain after the end of the file.
            let _read = file.read_at(&mut durable, start)?;
            sectors.entry(start).or_insert(durable);
        }
        if system.fault == Some(Fault::Full) {
            file.write_all_at(&bytes[..bytes.len() / 2], offset)?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    });
    result.unwrap_or(Ok(()))
}

pub(super) fn sync(file: &File) -> Option<io::Result<()>> {
    with(|system| {
        match &mut system.fault {
            Some(Fault::Full) => return Err(io::ErrorKind::StorageFull.into()),
            Some(fault @ (Fault::EndsAtSync(0) | Fault::Ended)) => {
                *fault = Fault::Ended;
                return Err(ended());
            }
            Some(Fault::EndsAtSync(left)) => *left -= 1,
            Some(Fault::NearlyFull) | None => {}
        }
        system.unsynced.remove(&platform::id_of(file)?);
        Ok(())
    })
}

/// Takes the place of filling the reserve, which would occupy the real disk.
pub(crate) fn reserve() -> Option<io::Result<()>> {
    with(|system| system.fault.map_or(Ok(()), |_| Err(io::ErrorKind::StorageFull.into())))
}

fn ended() -> io::Error {
    io::Error::other("the simulated process has ended")
}

/// Decides the fate of each unsynced sector in a directory, after a crash. Returns the number of lost ones.
pub fn settle(dir: &Path, mut is_lost: impl FnMut() -> bool) -> io::Result<u64> {
    let mut paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    // Only these are synced when they are created, so no deleted file with the same inode has left sectors.
    let is_overwritten = |name: &str| name == ACKNOWLEDGED || number_of(name).is_some();
    paths.retain(|path| path.file_name().is_some_and(|name| is_overwritten(&name.to_string_lossy())));
    paths.sort();
    let mut lost = 0;
    for path in paths {
        let (metadata, id) = (fs::metadata(&path)?, platform::id_at(&path)?);
        let sectors = with(|system| system.unsynced.remove(&id)).flatten();
        for (start, durable) in sectors.into_iter().flatten().filter(|_| is_lost()) {
            let len = metadata.len().saturating_sub(start).min(SECTOR as u64) as usize;
            File::options().write(true).open(&path)?.write_all_at(&durable[..len], start)?;
            lost += 1;
        }
    }
    Ok(lost)
}
