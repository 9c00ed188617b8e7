//! The simulated disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use fastrand::Rng;

use crate::fs::files::LogFile;
use crate::*;

/// Files in memory that record all operations.
#[derive(Clone, Debug, Default)]
pub(super) struct Recorded(pub(super) Arc<Mutex<Recording>>);

impl Recorded {
    pub(super) fn shared(&self) -> Arc<dyn Files> {
        Arc::new(self.clone())
    }
}

#[derive(Debug, Default)]
pub(super) struct Recording {
    /// The number of open files, and the most there were at the same time.
    open: usize,
    pub(super) most_open: usize,
    pub(super) files: Content,
    events: Vec<Event>,
    /// The reason why flushes fail, if they do.
    pub(super) flushes_fail: Option<io::ErrorKind>,
    pub(super) is_full: bool,
    /// The length from which a write or a new file finds no space.
    pub(super) space: Option<usize>,
    /// Whether the process has so many open files that it can open no others.
    pub(super) needs_files: bool,
}

pub(super) type Content = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug)]
pub(super) enum Event {
    Create(String, Vec<u8>),
    Remove(String),
    Write(String, usize, Vec<u8>),
    Truncate(String, usize),
    Flush(String),
    FailedFlush(String),
}

impl Event {
    fn apply(&self, files: &mut Content) {
        match self {
            Event::Create(name, content) => drop(files.insert(name.clone(), content.clone())),
            Event::Remove(name) => drop(files.remove(name)),
            Event::Write(name, offset, data) => {
                let Some(file) = files.get_mut(name) else { return };
                // Without optimisation, `resize` writes byte by byte.
                file.append(&mut vec![0; (offset + data.len()).saturating_sub(file.len())]);
                file[*offset..offset + data.len()].copy_from_slice(data);
            }
            Event::Truncate(name, len) => files.get_mut(name).unwrap().truncate(*len),
            Event::Flush(_) | Event::FailedFlush(_) => {}
        }
    }

    /// Returns whether the effect is on disk, given the events that followed.
    fn is_durable(&self, later: &[Event]) -> bool {
        match self {
            Event::Write(name, ..) | Event::Truncate(name, _) => {
                let flush = later.iter().find_map(|event| match event {
                    Event::Flush(flushed) if flushed == name => Some(true),
                    Event::FailedFlush(flushed) if flushed == name => Some(false),
                    _ => None,
                });
                flush == Some(true)
            }
            // Creating a file also flushes the names in the directory.
            Event::Remove(_) => later.iter().any(|event| matches!(event, Event::Create(..))),
            Event::Create(..) | Event::Flush(_) | Event::FailedFlush(_) => true,
        }
    }
}

impl Recorded {
    pub(super) fn of(files: Content) -> Recorded {
        Recorded(Arc::new(Mutex::new(Recording { files, ..Recording::default() })))
    }

    pub(super) fn record(&self, event: Event) {
        let mut recording = self.0.lock().unwrap();
        event.apply(&mut recording.files);
        recording.events.push(event);
    }

    /// Fails if the disk is full.
    fn need_space(&self, bytes: usize) -> io::Result<()> {
        let recording = self.0.lock().unwrap();
        // A write that didn't fit has taken the rest, until its file is truncated.
        let is_taken = matches!(recording.events.last(), Some(Event::FailedFlush(_)));
        let is_full = recording.is_full || recording.space.is_some_and(|space| is_taken || bytes >= space);
        if is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    pub(super) fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap().events.clone()
    }
}

impl Files for Recorded {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().unwrap().files.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn LogFile>> {
        let mut recording = self.0.lock().unwrap();
        if recording.needs_files {
            return Err(io::Error::from_raw_os_error(crate::platform::ERROR_TOO_MANY_OPEN_FILES));
        }
        recording.open += 1;
        recording.most_open = recording.most_open.max(recording.open);
        drop(recording);
        Ok(Box::new(RecordedFile { name: name.to_owned(), all: self.clone() }))
    }

    fn create(&self, name: &str, content: &[u8]) -> io::Result<Box<dyn LogFile>> {
        self.need_space(content.len())?;
        self.0.lock().unwrap().flushes_fail.map_or(Ok(()), Err)?;
        let _ = self.open(name)?;
        self.record(Event::Create(name.to_owned(), content.to_vec()));
        self.open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if !self.0.lock().unwrap().files.contains_key(name) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.record(Event::Remove(name.to_owned()));
        if name == RESERVE {
            let mut recording = self.0.lock().unwrap();
            (recording.flushes_fail, recording.is_full) = (None, false);
        }
        Ok(())
    }
}

#[derive(Debug)]
struct RecordedFile {
    name: String,
    all: Recorded,
}

impl Drop for RecordedFile {
    fn drop(&mut self) {
        self.all.0.lock().unwrap().open -= 1;
    }
}

impl LogFile for RecordedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.all.0.lock().unwrap().files[&self.name].len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let offset = usize::try_from(offset).unwrap();
        let recording = self.all.0.lock().unwrap();
        let place = recording.files[&self.name].get(offset..offset + out.len());
        out.copy_from_slice(place.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.all
            .need_space(data.len())
            .inspect_err(|_| self.all.record(Event::FailedFlush(self.name.clone())))?;
        self.all.record(Event::Write(self.name.clone(), usize::try_from(offset).unwrap(), data.to_vec()));
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.all.record(Event::Truncate(self.name.clone(), usize::try_from(len).unwrap()));
        self.flush()
    }

    fn flush(&self) -> io::Result<()> {
        let fails = self.all.0.lock().unwrap().flushes_fail;
        if let Some(reason) = fails {
            self.all.record(Event::FailedFlush(self.name.clone()));
            return Err(reason.into());
        }
        self.all.record(Event::Flush(self.name.clone()));
        Ok(())
    }
}

/// Returns the files after a power failure at event `at`. Of what wasn't flushed, a random part of the
/// sectors is present. Once a write or a flush has failed, no later write to that file reaches the disk.
pub(super) fn after_power_failure(events: &[Event], at: usize, random: &mut Rng) -> Content {
    let percent = [0, 100, random.u64(..100)][random.usize(..3)];
    let (mut files, mut has_failed) = (Content::new(), BTreeMap::new());
    for (n, event) in events[..at].iter().enumerate() {
        if let Event::Create(name, _) | Event::FailedFlush(name) = event {
            has_failed.insert(name, matches!(event, Event::FailedFlush(_)));
        }
        match event {
            Event::Write(name, ..) if has_failed.get(name) == Some(&true) => {}
            _ if event.is_durable(&events[n..at]) => event.apply(&mut files),
            Event::Write(name, offset, data) => {
                for (n, sector) in data.chunks(512).enumerate() {
                    if random.u64(..100) < percent {
                        Event::Write(name.clone(), offset + n * 512, sector.to_vec()).apply(&mut files);
                    }
                }
            }
            other if random.u64(..100) < percent => other.apply(&mut files),
            _ => {}
        }
    }
    files
}
