//! Backups: all keys and values in one file.
//!
//! A backup is the state machine's snapshot, followed by its checksum: XXH3 with 64 bits, little-endian.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Take, Write};
use std::path::Path;

use raft_host::{Index, WriteSnapshot};
use xxhash_rust::xxh3::Xxh3;

use crate::command::import::Item;
use crate::machine::{Contents, Machine, RestoreError};

/// The length of the checksum in bytes.
const CHECKSUM: u64 = 8;
/// The magic number and the version of etcd's database, which follow the header of its first page.
const BOLT: [u8; 8] = [0xed, 0xda, 0x0c, 0xed, 2, 0, 0, 0];

/// Computes the checksum of everything that is written to it or read from it.
struct Hashed<T> {
    inner: T,
    hash: Xxh3,
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(bytes)?;
        self.hash.update(bytes.get(..read).unwrap_or_default());
        Ok(read)
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.hash.update(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Writes a backup.
///
/// # Errors
/// Returns the errors of `to`.
pub fn write(snapshot: WriteSnapshot, to: impl Write) -> io::Result<()> {
    let mut to = Hashed { inner: to, hash: Xxh3::new() };
    snapshot(&mut to)?;
    let checksum = to.hash.digest();
    to.write_all(&checksum.to_le_bytes())?;
    to.flush()
}

/// The end of a backup that etcd's clients save, after its length without the rest.
const PADDED: &[u8; 8] = b"RKVETCD\n";
/// etcd's clients accept only files that end this far after a multiple of 512 bytes, because etcd's end with
/// a checksum of this length.
const END: u64 = 32;

/// Writes a backup in the form that etcd's clients save, and that [`open`] reads, too.
///
/// # Errors
/// Returns the errors of `to`.
pub fn write_for_etcd(snapshot: WriteSnapshot, to: impl Write) -> io::Result<()> {
    let mut counted = Counted { to, bytes: 0 };
    write(snapshot, &mut counted)?;
    let Counted { mut to, bytes } = counted;
    // The length and the mark have 16 bytes.
    let padding = (bytes + 16).next_multiple_of(512) + END - bytes - 16;
    io::copy(&mut io::repeat(0).take(padding), &mut to)?;
    to.write_all(&bytes.to_le_bytes())?;
    to.write_all(PADDED)?;
    to.flush()
}

/// Counts the bytes that are written to it.
struct Counted<W> {
    to: W,
    bytes: u64,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Opens a backup and checks that it is complete and undamaged.
///
/// # Errors
/// Returns an error if the file can't be read, is damaged, or isn't a backup.
pub fn open(path: &Path) -> io::Result<Machine> {
    read(File::open(path)?)
}

/// Like [`open`], for a backup that needn't be a file.
///
/// # Errors
/// Returns the errors of [`open`].
pub fn read(from: impl Read + Seek) -> io::Result<Machine> {
    let mut content = Content::open(from)?;
    let machine = Machine::restore(&mut content.from);
    content.verify(machine)
}

/// Reads the leases of a backup and then its keys, in order, with the memory of one of them.
///
/// The checksum is verified only at the end, so make nothing final until [`read`](Reader::read) returns
/// `None`.
pub struct Reader<R> {
    content: Content<R>,
    items: Contents,
}

impl<R: Read + Seek> Reader<R> {
    /// Begins to read a backup from its start.
    ///
    /// # Errors
    /// Returns the errors of [`open`].
    pub fn new(from: R) -> io::Result<Reader<R>> {
        let mut content = Content::open(from)?;
        let items = Contents::start(&mut content.from).or_else(|error| content.verify(Err(error)))?;
        Ok(Reader { content, items })
    }

    /// Returns the next item, or `None` once at the end of an undamaged backup.
    ///
    /// # Errors
    /// Returns the errors of [`open`].
    pub fn read(&mut self) -> io::Result<Option<Item>> {
        match self.items.read(&mut self.content.from) {
            Ok(Some(item)) => Ok(Some(item)),
            end => self.content.verify(end),
        }
    }

    /// Returns the index of the last command that the backup includes.
    pub fn applied(&self) -> Index {
        self.items.applied
    }

    /// Returns the store's revision, or 0 if it counted none. Call [`read`](Reader::read) first.
    pub fn revision(&self) -> i64 {
        self.items.revision
    }
}

/// The snapshot in a backup.
struct Content<R> {
    from: BufReader<Hashed<Take<R>>>,
    checksum: u64,
}

fn damaged() -> io::Error {
    io::Error::other("the file is damaged, incomplete or not a backup")
}

impl<R: Read + Seek> Content<R> {
    fn open(mut from: R) -> io::Result<Content<R>> {
        let mut length = from.seek(SeekFrom::End(0))?;
        let mut read_at = |at: u64| {
            let mut bytes = [0; 8];
            from.seek(SeekFrom::Start(at)).and_then(|_| from.read_exact(&mut bytes)).map(|()| bytes)
        };
        if length >= 24 && read_at(16)? == BOLT {
            return Err(io::Error::other(
                "this is a snapshot of etcd, which only etcd can read. Turn it into a data directory with \
                 `etcdutl snapshot restore FILE --data-dir DIR`, start `etcd --data-dir DIR`, and copy the \
                 data with `raft-kv import --etcd http://127.0.0.1:2379`",
            ));
        }
        if length % 512 == END && read_at(length - 8)? == *PADDED {
            length = length.min(u64::from_le_bytes(read_at(length - 16)?));
        }
        let content = length.checked_sub(CHECKSUM).ok_or_else(damaged)?;
        let checksum = u64::from_le_bytes(read_at(content)?);
        from.rewind()?;
        let hashed = Hashed { inner: from.take(content), hash: Xxh3::new() };
        Ok(Content { from: BufReader::with_capacity(64 << 10, hashed), checksum })
    }

    /// Reads the rest, and returns `result` if the checksum is right.
    fn verify<T>(&mut self, result: Result<T, RestoreError>) -> io::Result<T> {
        io::copy(&mut self.from, &mut io::sink())?;
        if self.from.get_ref().hash.digest() != self.checksum {
            return Err(damaged());
        }
        result.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_host::StateMachine;

    use super::*;
    use crate::command::{Command, Operation};

    #[test]
    fn a_damaged_backup_is_refused() {
        let mut machine = Machine::new();
        let put = Operation::Put { key: Bytes::from("k"), value: Bytes::from("v") };
        machine.apply(Index::new(1), &Command::new(put).encode().unwrap());
        let mut bytes = Vec::new();
        write(StateMachine::snapshot(&mut machine), &mut bytes).unwrap();

        let file = tempfile::NamedTempFile::new().unwrap();
        let opened = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            let streamed = Reader::new(io::Cursor::new(bytes)).and_then(|mut reader| {
                std::iter::from_fn(|| reader.read().transpose()).collect::<io::Result<Vec<Item>>>()
            });
            let opened = open(file.path());
            assert_eq!(streamed.ok().map(|items| items.len()), opened.as_ref().ok().map(Machine::len));
            opened
        };
        assert!(opened(&bytes).unwrap().range(b"", None).eq(machine.range(b"", None)));
        let mut padded = Vec::new();
        write_for_etcd(StateMachine::snapshot(&mut machine), &mut padded).unwrap();
        assert_eq!(padded.len() % 512, 32);
        assert!(opened(&padded).unwrap().range(b"", None).eq(machine.range(b"", None)));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(opened(&flipped).is_err(), "byte {at}");
            assert!(opened(&bytes[..at]).is_err(), "{at} bytes");
        }
    }
}
