//! The two ends of a snapshot that the sender has no file for, because its state machine is on disk.
//!
//! The data of the `InstallSnapshot` message is [`MARK`] and the address book. The chunks are the bytes that
//! the state machine writes, and the last one is their digest (XXH3, big-endian). The receiver creates an
//! ordinary snapshot file from them. Such a transfer can't be resumed, because a database needn't write the
//! same bytes twice.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use raft_driver::disk::SnapshotStore;
use raft_driver::disk::snapshot::{SnapshotError, SnapshotWriter};
use raft_driver::{AddressBook, WriteSnapshot};
use raft_proto::Snapshot;
use xxhash_rust::xxh3::Xxh3;

const MARK: &[u8; 4] = b"KVS2";

/// Returns the data of the message.
pub(super) fn announce(book: &AddressBook) -> Bytes {
    [MARK, &book.encode()[..]].concat().into()
}

/// Returns whether the message announces a streamed snapshot.
pub(super) fn is_announced(snapshot: &Snapshot) -> bool {
    snapshot.data.starts_with(MARK)
}

/// Passes the state to `send`, in chunks of at most `size` bytes.
///
/// # Errors
/// Returns the first error of either function.
pub(super) fn produce(
    write: WriteSnapshot,
    size: usize,
    send: impl FnMut(Bytes) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffered = BufWriter::with_capacity(size, Chunks { send, size, hasher: Xxh3::new() });
    write(&mut buffered)?;
    let Chunks { mut send, hasher, .. } = buffered.into_inner().map_err(io::IntoInnerError::into_error)?;
    send(Bytes::copy_from_slice(&hasher.digest().to_be_bytes()))
}

struct Chunks<F> {
    send: F,
    size: usize,
    hasher: Xxh3,
}

impl<F: FnMut(Bytes) -> io::Result<()>> Write for Chunks<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // An empty chunk would end the transfer.
        let Some(chunk) = bytes.chunks(self.size).next() else { return Ok(0) };
        self.hasher.update(chunk);
        (self.send)(Bytes::copy_from_slice(chunk)).map(|()| chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The file that receives the chunks. It is deleted if this is dropped before [`finish`](Spool::finish).
pub(super) struct Spool {
    file: SnapshotWriter,
    hasher: Xxh3,
    /// The latest chunk, which is the digest if no other follows.
    last: Bytes,
}

impl Spool {
    pub(super) fn create(store: &SnapshotStore, announced: &Snapshot) -> Result<Spool, SnapshotError> {
        let book = announced.data.strip_prefix(MARK).ok_or(SnapshotError::BadDescriptor)?;
        let file = store.create(announced.metadata.clone(), Bytes::copy_from_slice(book))?;
        Ok(Spool { file, hasher: Xxh3::new(), last: Bytes::new() })
    }

    pub(super) fn push(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        let chunk = std::mem::replace(&mut self.last, chunk);
        self.hasher.update(&chunk);
        Ok(self.file.write_all(&chunk)?)
    }

    /// Verifies the digest, and returns the snapshot with the descriptor of its file.
    pub(super) fn finish(self) -> Result<Snapshot, SnapshotError> {
        if self.last[..] != self.hasher.digest().to_be_bytes() {
            return Err(SnapshotError::Damaged("its checksum is wrong"));
        }
        self.file.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use raft_driver::disk::snapshot::SnapshotDescriptor;
    use raft_driver::disk::{Disk, Identity, Options};
    use raft_proto::{Index, NodeId, SnapshotMetadata, Term};

    use super::*;

    #[test]
    fn only_the_complete_state_becomes_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let owner = Identity { node: NodeId::new(1).unwrap(), cluster: String::new() };
        let store = Disk::open(dir.path(), &owner, Options::default()).unwrap().snapshots;
        let metadata = SnapshotMetadata { index: Index::new(5), term: Term::new(1), ..Default::default() };
        let announced = Snapshot { metadata, data: announce(&AddressBook::default()) };
        let mut chunks = Vec::new();
        let write: WriteSnapshot =
            Box::new(|to| ["", "a", "bcdefghij", "k"].iter().try_for_each(|part| write!(to, "{part}")));
        produce(write, 4, |chunk| {
            chunks.push(chunk);
            Ok(())
        })
        .unwrap();
        let receive = |lost: Option<usize>| {
            let mut spool = Spool::create(&store, &announced).unwrap();
            let arrived = chunks.iter().enumerate().filter(|(at, _)| Some(*at) != lost);
            arrived.for_each(|(_, chunk)| spool.push(chunk.clone()).unwrap());
            spool.finish()
        };
        assert!((0..chunks.len()).all(|lost| receive(Some(lost)).is_err()));
        let mut state = String::new();
        let descriptor = SnapshotDescriptor::of(&receive(None).unwrap()).unwrap();
        store.open(&descriptor).unwrap().read_to_string(&mut state).unwrap();
        assert_eq!(state, "abcdefghijk");
    }
}
