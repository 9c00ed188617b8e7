//! The handle of an open file.

use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use crate::files::{Inode, Path};
use crate::recorder::{DiskFault, SharedRecorder};

/// The largest size of a file, in bytes.
const MAX_SIZE: u64 = 1 << 36;

/// An open file of an [`Io`](crate::Io), for code that is generic over [`Read`], [`Write`] and [`Seek`], or
/// for the backend of a database. It refers to the same contents after the file is renamed, replaced or
/// removed. It can grow to 64 GiB, of which only the written parts take memory.
#[derive(Debug)]
pub struct File {
    recorder: SharedRecorder,
    /// The name by which it was opened. The file counts as open while this exists.
    name: Arc<Path>,
    inode: Inode,
    position: u64,
}

impl File {
    pub(crate) fn open(shared: &SharedRecorder, name: &Path) -> io::Result<File> {
        let mut recorder = shared.lock();
        if !recorder.files.names().contains_key(name) {
            recorder.admit(&[DiskFault::Write, DiskFault::Full], name)?;
            recorder.files.create(name, false);
            recorder.record("creates", name);
        }
        let (inode, name) = (recorder.find(name)?, Arc::new(name.clone()));
        recorder.open.push((inode, Arc::downgrade(&name)));
        Ok(File { recorder: shared.clone(), name, inode, position: 0 })
    }

    /// Returns the length in bytes.
    pub fn size(&self) -> u64 {
        self.recorder.lock().files.data(self.inode).len() as u64
    }

    /// Truncates the file to `length` bytes, or extends it with zeros, atomically. The position doesn't
    /// change.
    ///
    /// # Errors
    /// Sometimes returns an error, and changes nothing.
    pub fn set_len(&self, length: u64) -> io::Result<()> {
        if self.size() != length {
            let mut recorder = self.recorder.lock();
            recorder.admit(&[DiskFault::Write], &self.name)?;
            recorder.files.file(self.inode).set_len(checked(length)?);
            recorder.record_bytes("sets the length of", &self.name, Some(0..checked(length)?));
        }
        Ok(())
    }

    /// Fills `buffer` with the bytes at this offset. The position doesn't change.
    ///
    /// # Errors
    /// Returns [`ErrorKind::UnexpectedEof`] if the file ends before.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if buffer.len() as u64 > self.size().saturating_sub(offset) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.recorder.lock().files.data(self.inode).read_into(checked(offset)?, buffer);
        Ok(())
    }

    /// Writes all bytes at this offset. The position doesn't change.
    ///
    /// # Errors
    /// Sometimes returns an error, perhaps after a part is written.
    pub fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        File {
            recorder: self.recorder.clone(),
            name: Arc::clone(&self.name),
            inode: self.inode,
            position: offset,
        }
        .write_all(bytes)
    }

    /// Makes the contents durable.
    ///
    /// # Errors
    /// Sometimes returns an error. As on ext4, the unsynced data then stays readable, also for the next
    /// process, and later syncs succeed. But that data isn't durable until it is written again.
    pub fn sync_all(&self) -> io::Result<()> {
        self.recorder.lock().sync(self.inode)
    }

    /// Forgets the data that a failed sync has left only in the page cache, like `posix_fadvise` with
    /// `POSIX_FADV_DONTNEED`. For a file that is too large to copy at a start, sync it and call this before
    /// you read it.
    pub fn drop_cache(&self) {
        let mut recorder = self.recorder.lock();
        recorder.files.file(self.inode).drop_cache();
        recorder.record("drops the cache of", &self.name);
    }
}

fn checked(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).ok().filter(|_| offset <= MAX_SIZE).ok_or(ErrorKind::FileTooLarge.into())
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = buffer.len().min(self.size().saturating_sub(self.position) as usize);
        self.read_exact_at(&mut buffer[..count], self.position)?;
        self.position += count as u64;
        Ok(count)
    }

    fn read_to_end(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let rest = checked(self.position)?..checked(self.size().max(self.position))?;
        buffer.append(&mut self.recorder.lock().files.data(self.inode).read(rest.clone()));
        self.position = rest.end as u64;
        Ok(rest.len())
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let count = self.recorder.lock().write(self.inode, checked(self.position)?, bytes)?;
        self.position += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(offset) => self.size().checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
