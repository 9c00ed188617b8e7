//! Backups: all keys and values in one file.
//!
//! A backup is the state machine's snapshot, followed by its checksum: XXH3 with 64 bits, little-endian.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;

use raft_host::WriteSnapshot;
use xxhash_rust::xxh3::Xxh3;

use crate::machine::Machine;

/// The length of the checksum in bytes.
const CHECKSUM: u64 = 8;

/// Computes the checksum of everything that is written to it.
struct Hashed<W> {
    to: W,
    hash: Xxh3,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.hash.update(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Writes a backup.
///
/// # Errors
/// Returns the errors of `to`.
pub fn write(snapshot: WriteSnapshot, to: impl Write) -> io::Result<()> {
    let mut to = Hashed { to, hash: Xxh3::new() };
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
pub fn read(mut from: impl Read + Seek) -> io::Result<Machine> {
    let damaged = || io::Error::other("the file is damaged, incomplete or not a backup");
    let mut length = from.seek(SeekFrom::End(0))?;
    if length % 512 == END {
        let mut end = [0; 16];
        from.seek(SeekFrom::End(-16))?;
        from.read_exact(&mut end)?;
        if end.ends_with(PADDED) {
            length = end.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        }
    }
    let content = length.checked_sub(CHECKSUM).ok_or_else(damaged)?;
    from.rewind()?;
    let mut hashed = Hashed { to: io::sink(), hash: Xxh3::new() };
    io::copy(&mut (&mut from).take(content), &mut hashed)?;
    let mut checksum = [0; CHECKSUM as usize];
    from.read_exact(&mut checksum)?;
    if hashed.hash.digest() != u64::from_le_bytes(checksum) {
        return Err(damaged());
    }
    from.rewind()?;
    Machine::restore(BufReader::new(from).take(content)).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_host::{Index, StateMachine};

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
            open(file.path())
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
