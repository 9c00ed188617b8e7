//! The last write of each client, so that a repeated one takes effect once (thesis §6.3).
//!
//! The table changes only when a command is applied, so it is the same on all nodes. Numbers are big-endian.
//!
//! Until the first [stamped](super::envelope) command, it has no window and no digests, as in stored data
//! of the first releases.
//!
//! ```text
//! client      client (8 bytes), serial (8), index (8), flags (1), the digest (8) if 2, the output if 1
//! window      the number of clients (4), the horizon (8)
//! snapshot    the number of records (4), then for each its key (4), length (4) and value
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};

use bytes::{Buf, BufMut};
use raft_disk::internal::Layout;
use raft_proto::Index;
use xxhash_rust::xxh3::xxh3_64;

use super::envelope::Envelope;
use super::record::{Bookmark, Record};

/// The default number of clients. The one whose last write is oldest gives way to the next.
pub(crate) const CLIENTS: usize = 65_536;
const MAX_CLIENTS: usize = 1 << 24;
/// The maximum total size of the outputs, in bytes, for each [`CLIENTS`] clients or part of that. The oldest
/// are dropped, but their clients stay.
const OUTPUT_BYTES: usize = 32 << 20;
/// The key of the [`Extent`]'s record. It fits into a signed column.
const WINDOW_KEY: u32 = i32::MAX as u32;

const FORGOTTEN: &str = "the write may have been applied, because the group has forgotten clients \
                         that wrote since it was first sent: raise `remembered_clients`";

/// The extent of the table.
#[derive(Clone, Copy, Debug)]
struct Extent {
    /// The maximum number of clients. It never shrinks, because a state machine can't delete records.
    clients: usize,
    /// No forgotten client has written after this index. Zero if none is forgotten.
    horizon: Index,
}

impl Extent {
    fn record(self) -> Record {
        let mut value = (self.clients as u32).to_be_bytes().to_vec();
        value.put_u64(self.horizon.get());
        Record { key: WINDOW_KEY, value }
    }
}

/// A client's last write.
#[derive(Debug)]
struct Session {
    /// The key of its record.
    key: u32,
    serial: u64,
    index: Index,
    /// The hash of the command, if it was stamped.
    digest: Option<u64>,
    output: Option<Vec<u8>>,
}

impl Session {
    fn record(&self, client: u64) -> Record {
        let output = self.output.as_deref().unwrap_or_default();
        let mut value = Vec::with_capacity(33 + output.len());
        [client, self.serial, self.index.get()].into_iter().for_each(|number| value.put_u64(number));
        value.put_u8(u8::from(self.output.is_some()) + 2 * u8::from(self.digest.is_some()));
        self.digest.into_iter().for_each(|digest| value.put_u64(digest));
        value.put_slice(output);
        Record { key: self.key, value }
    }
}

/// The fate of a write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Seen<'a> {
    /// It must be applied.
    New,
    /// It was applied, with this output.
    Repeated(&'a [u8]),
    /// It must not be applied, for this reason.
    Expired(&'static str),
    /// Another command was applied with its id.
    Reused,
}

/// The last write of each client.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    clients: BTreeMap<u64, Session>,
    /// The clients, by the index of their last write.
    by_age: BTreeMap<Index, u64>,
    /// `None` until a stamped write is applied.
    window: Option<Extent>,
    output_bytes: usize,
    /// No write before this index still has its output.
    outputs_from: Index,
    /// The clients whose records have changed.
    changed: BTreeSet<u64>,
}

impl Sessions {
    fn window(&self) -> Extent {
        self.window.unwrap_or_else(|| {
            let oldest = self.by_age.keys().next().filter(|_| self.clients.len() >= CLIENTS);
            Extent { clients: CLIENTS, horizon: oldest.copied().unwrap_or_default() }
        })
    }

    pub(super) fn look_up(&self, Envelope { id, stamp }: Envelope, command: &[u8]) -> Seen<'_> {
        let horizon = self.window().horizon;
        match self.clients.get(&id.client) {
            Some(last) if id.serial < last.serial => Seen::Expired("the client has sent a later write since"),
            Some(last) if id.serial == last.serial => match &last.output {
                _ if last.digest.is_some_and(|digest| digest != xxh3_64(command)) => Seen::Reused,
                Some(output) => Seen::Repeated(output),
                None => Seen::Expired("the write was applied before, but its output is no longer stored"),
            },
            None if id.serial > 1 && !horizon.is_zero() => {
                Seen::Expired("the client is unknown or was idle for too long: use a new id, and serial 1")
            }
            // Even a known client may have been forgotten in between.
            _ if stamp.is_some_and(|stamp| stamp.since < horizon) => Seen::Expired(FORGOTTEN),
            _ => Seen::New,
        }
    }

    /// Notes that a new write was applied.
    pub(super) fn note(
        &mut self,
        Envelope { id, stamp }: Envelope,
        command: &[u8],
        index: Index,
        output: Vec<u8>,
    ) {
        let mut window = self.window();
        if let Some(stamp) = stamp {
            let least = self.window.map_or(self.clients.len(), |window| window.clients);
            window.clients = (stamp.clients as usize).clamp(1, MAX_CLIENTS).max(least);
        }
        let is_full = self.clients.len() >= window.clients;
        let replaced = self.remove(id.client).or_else(|| {
            let (&last, &oldest) = self.by_age.first_key_value().filter(|_| is_full)?;
            window.horizon = last;
            self.remove(oldest)
        });
        self.window = (stamp.is_some() || self.window.is_some()).then_some(window);
        let key = replaced.unwrap_or(self.clients.len() as u32 + 1);
        let digest = stamp.map(|_| xxh3_64(command));
        self.insert(id.client, Session { key, serial: id.serial, index, digest, output: Some(output) });
        self.changed.insert(id.client);
        for (index, client) in self.by_age.range(self.outputs_from..) {
            self.outputs_from = *index;
            if self.output_bytes <= OUTPUT_BYTES.saturating_mul(window.clients.div_ceil(CLIENTS)) {
                break;
            }
            if let Some(output) = self.clients.get_mut(client).and_then(|session| session.output.take()) {
                self.output_bytes -= output.len();
                self.changed.insert(*client);
            }
        }
    }

    fn insert(&mut self, client: u64, session: Session) {
        self.output_bytes += session.output.as_ref().map_or(0, Vec::len);
        self.by_age.insert(session.index, client);
        self.clients.insert(client, session);
    }

    /// Forgets a client. Returns the key of its record.
    fn remove(&mut self, client: u64) -> Option<u32> {
        let session = self.clients.remove(&client)?;
        self.output_bytes -= session.output.map_or(0, |output| output.len());
        self.by_age.remove(&session.index);
        self.changed.remove(&client);
        Some(session.key)
    }

    /// Returns the records that have changed since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Record> {
        let window = self.window.filter(|_| !self.changed.is_empty()).map(Extent::record);
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed.filter_map(|client| Some(self.clients.get(&client)?.record(client))).chain(window).collect()
    }

    /// Forgets which records have changed, for a state machine that doesn't store them.
    pub(super) fn forget_changes(&mut self) {
        self.changed.clear();
    }

    /// Restores the table from its records.
    ///
    /// # Errors
    /// Returns an error if a record is damaged.
    pub(crate) fn from_records(records: &[Record]) -> io::Result<Sessions> {
        let mut sessions = Sessions::default();
        for Record { key, value } in records.iter().filter(|record| record.key != Bookmark::KEY) {
            let damaged = |_| io::Error::other(format!("the record with the key {key} is damaged"));
            let mut rest = &value[..];
            if *key == WINDOW_KEY {
                let clients = rest.try_get_u32().map_err(damaged)? as usize;
                sessions.window =
                    Some(Extent { clients, horizon: rest.try_get_u64().map_err(damaged)?.into() });
                continue;
            }
            let mut number = || rest.try_get_u64().map_err(damaged);
            let (client, serial, index) = (number()?, number()?, number()?.into());
            let flags = rest.try_get_u8().map_err(damaged)?;
            let digest = (flags & 2 != 0).then(|| rest.try_get_u64()).transpose().map_err(damaged)?;
            let output = (flags & 1 != 0).then(|| rest.to_vec());
            sessions.insert(client, Session { key: *key, serial, index, digest, output });
        }
        Ok(sessions)
    }

    /// Returns a function that writes the table to a snapshot, or `None` if the table is empty.
    pub(crate) fn freeze(&self) -> Option<impl FnOnce(&mut dyn Write) -> io::Result<()> + use<>> {
        let clients = self.clients.iter().map(|(client, session)| session.record(*client));
        let records: Vec<Record> = clients.chain(self.window.map(Extent::record)).collect();
        (!records.is_empty()).then_some(move |to: &mut dyn Write| {
            to.write_all(&(records.len() as u32).to_be_bytes())?;
            records.iter().try_for_each(|Record { key, value }| {
                to.write_all(&[*key, value.len() as u32].map(u32::to_be_bytes).concat())?;
                to.write_all(value)
            })
        })
    }

    /// Reads the part of a snapshot that comes before the state.
    ///
    /// # Errors
    /// Returns an error if the table is damaged, or if no state follows.
    pub(crate) fn read_before(layout: Layout, from: &mut dyn Read) -> io::Result<Sessions> {
        let number = |from: &mut dyn Read| {
            let mut bytes = [0; 4];
            from.read_exact(&mut bytes).map(|()| u32::from_be_bytes(bytes))
        };
        let count = match layout {
            Layout::State => 0,
            Layout::SessionsAndState => number(from)?,
            Layout::Empty | Layout::Initial(_) => {
                return Err(io::Error::other("it belongs to a state machine that keeps its own files"));
            }
        };
        let mut records = Vec::new();
        for _ in 0..count {
            let (key, len, mut value) = (number(from)?, number(from)?, Vec::new());
            if from.take(len.into()).read_to_end(&mut value)? < len as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            records.push(Record { key, value });
        }
        Sessions::from_records(&records)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::{Stamp, WriteKey};

    fn id(client: u64, serial: u64) -> Envelope {
        Envelope { id: WriteKey { client, serial }, stamp: None }
    }

    fn stamped(client: u64, since: u64, clients: u32) -> Envelope {
        Envelope { stamp: Some(Stamp { since: since.into(), clients }), ..id(client, 1) }
    }

    /// A table, and the records as a state machine would store them.
    #[derive(Default)]
    struct StoredSnapshot {
        sessions: Sessions,
        records: BTreeMap<u32, Record>,
        last: u64,
    }

    impl StoredSnapshot {
        fn write(&mut self, id: Envelope, bytes: usize) {
            assert_eq!(self.sessions.look_up(id, b""), Seen::New);
            self.last += 1;
            self.sessions.note(id, b"", Index::new(self.last), vec![id.id.serial as u8; bytes]);
            self.records.extend(self.sessions.take_changes().into_iter().map(|record| (record.key, record)));
        }

        /// Returns the table, its copy from the records, and its copy from a snapshot.
        fn copies(self) -> [Sessions; 3] {
            let mut snapshot = Vec::new();
            self.sessions.freeze().unwrap()(&mut snapshot).unwrap();
            let mut truncated = &snapshot[..snapshot.len() - 1];
            assert!(Sessions::read_before(Layout::SessionsAndState, &mut truncated).is_err());
            let restored = Sessions::read_before(Layout::SessionsAndState, &mut &snapshot[..]).unwrap();
            let loaded = Sessions::from_records(&self.records.into_values().collect::<Vec<_>>()).unwrap();
            [self.sessions, loaded, restored]
        }
    }

    #[test]
    fn only_a_later_serial_is_new() {
        let mut stored = StoredSnapshot::default();
        stored.write(id(7, 1), 1);
        stored.write(id(7, 3), 2);
        for sessions in stored.copies() {
            assert_eq!(sessions.look_up(id(7, 3), b""), Seen::Repeated(&[3, 3]));
            assert!(matches!(sessions.look_up(id(7, 2), b""), Seen::Expired(_)));
            assert_eq!([id(7, 4), id(8, 3)].map(|id| sessions.look_up(id, b"")), [Seen::New, Seen::New]);
        }
    }

    #[test]
    fn the_client_that_was_idle_longest_gives_way() {
        let mut stored = StoredSnapshot::default();
        (0..CLIENTS as u64).for_each(|client| stored.write(id(client, 2), 1));
        stored.write(id(0, 3), 1);
        stored.write(id(u64::MAX, 1), 1);
        assert_eq!(stored.records.len(), CLIENTS);
        for sessions in stored.copies() {
            assert!(matches!(sessions.look_up(id(1, 2), b""), Seen::Expired(_)));
            assert_eq!(sessions.look_up(stamped(1, 1, 1), b""), Seen::Expired(FORGOTTEN));
            assert_eq!(sessions.look_up(id(0, 3), b""), Seen::Repeated(&[3]));
            assert_eq!(sessions.look_up(id(2, 2), b""), Seen::Repeated(&[2]));
            assert_eq!(sessions.look_up(id(u64::MAX, 1), b""), Seen::Repeated(&[1]));
        }
    }

    #[test]
    fn a_write_without_its_output_is_still_not_applied_again() {
        let mut stored = StoredSnapshot::default();
        (0..3).for_each(|client| stored.write(id(client, 1), OUTPUT_BYTES / 2));
        for sessions in stored.copies() {
            assert_eq!(sessions.output_bytes, OUTPUT_BYTES);
            assert!(matches!(sessions.look_up(id(0, 1), b""), Seen::Expired(_)));
            assert!(matches!(sessions.look_up(id(1, 1), b""), Seen::Repeated(_)));
        }
    }

    #[test]
    fn the_largest_size_counts_and_a_forgotten_write_expires() {
        let mut stored = StoredSnapshot::default();
        (0..).zip([2, 3, 1, 1]).for_each(|(client, size)| stored.write(stamped(client, 0, size), 1));
        for sessions in stored.copies() {
            assert_eq!(sessions.look_up(stamped(0, 0, 9), b""), Seen::Expired(FORGOTTEN));
            assert_eq!(sessions.look_up(stamped(1, 0, 1), b""), Seen::Repeated(&[1]));
            assert_eq!(sessions.look_up(stamped(1, 0, 1), b"other"), Seen::Reused);
            assert_eq!(sessions.look_up(stamped(4, 1, 1), b""), Seen::New);
        }
    }

    #[test]
    fn records_keep_their_format_until_a_write_is_stamped() {
        let mut stored = StoredSnapshot::default();
        stored.write(id(7, 3), 1);
        let value = [[7, 3, 1].map(u64::to_be_bytes).concat(), vec![1, 3]].concat();
        assert_eq!(stored.records.values().collect::<Vec<_>>(), [&Record { key: 1, value }]);
        stored.write(stamped(8, 0, 2), 1);
        assert!(stored.copies().iter().all(|it| it.look_up(id(7, 3), b"any") == Seen::Repeated(&[3])));
    }

    proptest! {
        #[test]
        fn a_table_has_no_more_clients_than_it_announces(
            count in 0..4_u8,
            rest in prop::collection::vec(0..40_u8, 0..200),
        ) {
            let bytes = [&[0, 0, 0, count, 0, 0, 0, 1, 0, 0, 0], &rest[..]].concat();
            let read = Sessions::read_before(Layout::SessionsAndState, &mut &bytes[..]);
            prop_assert!(read.map_or(0, |sessions| sessions.clients.len()) <= count.into());
        }
    }
}
