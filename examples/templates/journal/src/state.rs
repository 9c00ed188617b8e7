//! The state machine: a journal in a file, to which each command is appended.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::{Arc, Mutex, PoisonError};

/// A working file. It needs no sync, because each start fills it again from the snapshot and the log.
pub trait File: Read + Write + Seek + Send {}

impl<T: Read + Write + Seek + Send> File for T {}

/// The first `len` bytes of a file. Those bytes never change, so a clone is a cheap view of one moment.
#[derive(Clone)]
pub struct Journal {
    file: Arc<Mutex<dyn File>>,
    pub len: u64,
}

impl Journal {
    pub fn new(file: impl File + 'static) -> Journal {
        Journal { file: Arc::new(Mutex::new(file)), len: 0 }
    }

    pub fn append(&mut self, mut bytes: impl Read) -> io::Result<()> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.seek(SeekFrom::Start(self.len))?;
        self.len += io::copy(&mut bytes, &mut *file)?;
        Ok(())
    }

    /// Replaces the contents. A later journal begins with the bytes of this one, so all clones stay valid.
    pub fn restore(&mut self, snapshot: impl Read) -> io::Result<()> {
        self.len = 0;
        self.append(snapshot)
    }

    /// Copies the contents in pieces, between which the loop can append.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        const PIECE: usize = 64 << 10;
        for start in (0..self.len).step_by(PIECE) {
            let mut piece = vec![0; (self.len - start).min(PIECE as u64) as usize];
            let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
            file.seek(SeekFrom::Start(start))?;
            file.read_exact(&mut piece)?;
            drop(file);
            out.write_all(&piece)?;
        }
        Ok(())
    }
}
