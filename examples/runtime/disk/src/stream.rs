//! A snapshot's message and its file as one stream of bytes, for [`DiskStorage`](crate::DiskStorage).
//!
//! ```text
//! 0xFF 0xFF 0xFF 0xFF "SNP1"     neither a protobuf message nor a valid length of a frame
//! u32 length, u64 XXH3           of the message, little-endian
//! the InstallSnapshot message    its data is the descriptor, which has the length and the digest of the file
//! the file
//! ```

use std::io::{self, Read};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::{Body, Message, wire};
use xxhash_rust::xxh3::xxh3_64;

use crate::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReader, SnapshotStore};

const MAGIC: &[u8; 8] = b"\xff\xff\xff\xffSNP1";
/// The maximum accepted length of the message, enough for thousands of members.
const MAX_MESSAGE: usize = 1 << 20;
/// The number of bytes of the file that either side holds in memory.
const CHUNK: usize = 64 << 10;

/// The way in which a message travels. See [`DiskStorage::outgoing`](crate::DiskStorage::outgoing).
#[derive(Debug)]
pub enum Outgoing {
    /// Send this message as usual.
    Message(Message),
    /// Copy this stream to the peer, on another thread and connection, so that heartbeats don't wait for it.
    /// Then call [`report_snapshot`](raft_core::RawNode::report_snapshot) with the result.
    Stream(Box<SnapshotStream>),
}

impl Outgoing {
    pub(crate) fn of(message: Message, store: &SnapshotStore) -> Outgoing {
        let Some(descriptor) = descriptor_in(&message) else { return Outgoing::Message(message) };
        let (mut head, mut encoded) = (BytesMut::from(&MAGIC[..]), BytesMut::new());
        wire::encode_message(&message, &mut encoded);
        head.put_u32_le(u32::try_from(encoded.len()).unwrap_or(u32::MAX));
        head.put_u64_le(xxh3_64(&encoded));
        head.put(encoded);
        let file = store.send(&descriptor).inspect_err(|error| store.note_failure(&descriptor, error));
        let store = store.clone();
        Outgoing::Stream(Box::new(SnapshotStream { message, descriptor, store, file, chunk: head.freeze() }))
    }
}

/// A snapshot for a peer: its message and its file. The peer passes these bytes to a [`SnapshotInbox`].
///
/// You can read it on any thread, also after a later snapshot has replaced the file. A read fails if the file
/// is damaged, or was replaced before the stream was created. Report a failed transfer then: the leader tries
/// again, and after damage it first asks for a new snapshot.
#[derive(Debug)]
pub struct SnapshotStream {
    message: Message,
    descriptor: SnapshotDescriptor,
    store: SnapshotStore,
    file: Result<SnapshotReader, SnapshotError>,
    /// The bytes that precede the rest of the file.
    chunk: Bytes,
}

impl SnapshotStream {
    /// Returns the message in the stream, which names the peer. Don't send it separately.
    pub fn message(&self) -> &Message {
        &self.message
    }
}

impl Read for SnapshotStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Ok(file) = &mut self.file
            && self.chunk.is_empty()
        {
            match file.next_chunk(CHUNK) {
                Ok(chunk) => self.chunk = chunk.unwrap_or_default(),
                Err(error) => {
                    self.store.note_failure(&self.descriptor, &error);
                    self.file = Err(error);
                }
            }
        }
        match &self.file {
            Ok(_) => (&mut self.chunk).reader().read(into),
            Err(error) => Err(io::Error::other(error.to_string())),
        }
    }
}

/// Receives [streams](SnapshotStream) into a data directory. Cheap to clone and usable from any thread.
///
/// The directory stays locked until all clones are dropped.
#[derive(Clone, Debug)]
pub struct SnapshotInbox(pub(crate) SnapshotStore);

impl SnapshotInbox {
    /// Stores the file of one stream, verifies it and syncs it. Returns the stream's message: pass it to
    /// [`step`](raft_core::RawNode::step). Reads no byte after the end of the stream.
    ///
    /// If the node ignores the message, the file stays until a snapshot of the same or a later index replaces
    /// it, or until the next start.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the stream fails, ends early or is damaged, or if the disk fails or is
    /// full. The node can continue: close the connection, so that the sender reports a failed transfer.
    pub fn receive(&self, mut stream: impl Read) -> Result<Message, SnapshotError> {
        let (mut magic, mut length, mut checksum) = ([0; MAGIC.len()], [0; 4], [0; 8]);
        stream.read_exact(&mut magic)?;
        stream.read_exact(&mut length)?;
        stream.read_exact(&mut checksum)?;
        let length = u32::from_le_bytes(length) as usize;
        if magic != *MAGIC || length > MAX_MESSAGE {
            return Err(SnapshotError::Damaged("its stream doesn't begin like a `SnapshotStream`"));
        }
        let mut encoded = vec![0; length];
        stream.read_exact(&mut encoded)?;
        let is_intact = xxh3_64(&encoded) == u64::from_le_bytes(checksum);
        let message = wire::decode_message(encoded.into()).ok().filter(|_| is_intact);
        let message = message.ok_or(SnapshotError::Damaged("the message in its stream is invalid"))?;
        let Body::InstallSnapshot(install) = &message.body else { return Err(SnapshotError::BadDescriptor) };
        let descriptor = SnapshotDescriptor::of(&install.snapshot)?;

        let (mut file, mut chunk) = (self.0.receive(descriptor)?, vec![0; CHUNK]);
        while file.received() < descriptor.size {
            chunk.truncate((descriptor.size - file.received()).min(CHUNK as u64) as usize);
            stream.read_exact(&mut chunk)?;
            file.push(&chunk)?;
        }
        file.finish()?;
        // `persist` would refuse other members too, but that stops the node.
        if *self.0.open(&descriptor)?.metadata() != install.snapshot.metadata {
            return Err(SnapshotError::BadDescriptor);
        }
        Ok(message)
    }
}

fn descriptor_in(message: &Message) -> Option<SnapshotDescriptor> {
    let Body::InstallSnapshot(install) = &message.body else { return None };
    SnapshotDescriptor::of(&install.snapshot).ok()
}
