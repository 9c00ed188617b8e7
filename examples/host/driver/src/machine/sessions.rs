//! The last write of each client, so that a repeated one takes effect once (thesis §6.3).
//!
//! The table changes only when a command is applied, so it is the same on all nodes. Numbers are big-endian.
//!
//! ```text
//! command     ENVELOPE, client (8 bytes), serial (8), the state machine's command
//! record      client (8), serial (8), index (8), then 0, or 1 and the output
//! snapshot    the number of records (4), then for each its key (4), length (4) and value
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};

use bytes::{Buf, BufMut, Bytes};
use raft_proto::Index;

use super::record::{Bookmark, Record};
use crate::address_book::Layout;

/// The first bytes of a command with a [`RequestId`]. They are neither text nor protobuf.
const ENVELOPE: &[u8; 8] = b"\xff\x00once\xc1\x01";
/// The maximum number of clients. The one whose last write is oldest gives way to the next.
const CLIENTS: usize = 65_536;
/// The maximum total size of the outputs, in bytes. The oldest are dropped, but their clients stay.
const OUTPUT_BYTES: usize = 32 << 20;

/// Identifies a write, so that it takes effect once: see `Host::write_once` and [`wrap`](RequestId::wrap).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// A number that no other client uses, for example a random one.
    pub client: u64,
    /// The number of the write. Begin with 1, and raise it for each new write of this client.
    pub serial: u64,
}

impl RequestId {
    /// The number of bytes that [`wrap`](RequestId::wrap) adds.
    const LEN: usize = ENVELOPE.len() + 16;

    /// Returns a command that takes effect only once, however often you
    /// [`submit`](crate::driver::Driver::submit) it. Check `command` before you wrap it.
    ///
    /// The state machine needs an [`OUTPUT_CODEC`](crate::StateMachine::OUTPUT_CODEC), and the driver an
    /// [`Applier`](crate::driver::Applier). A client must have one write in progress at a time.
    pub fn wrap(self, command: &[u8]) -> Bytes {
        [ENVELOPE, &self.client.to_be_bytes(), &self.serial.to_be_bytes(), command].concat().into()
    }

    /// Splits a command of the log, if it has an id.
    pub(crate) fn unwrap(command: &Bytes) -> Option<(RequestId, Bytes)> {
        let mut rest = command.strip_prefix(ENVELOPE)?;
        let id = RequestId { client: rest.try_get_u64().ok()?, serial: rest.try_get_u64().ok()? };
        Some((id, command.slice(RequestId::LEN..)))
    }
}

/// A client's last write.
#[derive(Debug)]
struct Session {
    /// The key of its record.
    key: u32,
    serial: u64,
    index: Index,
    output: Option<Vec<u8>>,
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
}

/// The last write of each client.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    clients: BTreeMap<u64, Session>,
    /// The clients, by the index of their last write.
    by_age: BTreeMap<Index, u64>,
    output_bytes: usize,
    /// No write before this index still has its output.
    outputs_from: Index,
    /// The clients whose records have changed.
    changed: BTreeSet<u64>,
}

impl Sessions {
    pub(super) fn look_up(&self, id: RequestId) -> Seen<'_> {
        let Some(session) = self.clients.get(&id.client) else {
            let may_be_forgotten = self.clients.len() >= CLIENTS && id.serial > 1;
            return if may_be_forgotten {
                Seen::Expired("the client is unknown or was idle for too long: use a new id, and serial 1")
            } else {
                Seen::New
            };
        };
        match &session.output {
            _ if id.serial > session.serial => Seen::New,
            _ if id.serial < session.serial => Seen::Expired("the client has sent a later write since"),
            Some(output) => Seen::Repeated(output),
            None => Seen::Expired("the write was applied before, but its output is no longer stored"),
        }
    }

    /// Notes that a new write was applied.
    pub(super) fn note(&mut self, id: RequestId, index: Index, output: Vec<u8>) {
        let is_full = self.clients.len() >= CLIENTS;
        let oldest = self.by_age.first_key_value().map(|(_, client)| *client).filter(|_| is_full);
        let replaced = self.remove(id.client).or_else(|| self.remove(oldest?));
        let key = replaced.unwrap_or(self.clients.len() as u32 + 1);
        self.insert(id.client, Session { key, serial: id.serial, index, output: Some(output) });
        self.changed.insert(id.client);
        for (index, client) in self.by_age.range(self.outputs_from..) {
            self.outputs_from = *index;
            if self.output_bytes <= OUTPUT_BYTES {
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

    fn record(&self, client: u64) -> Option<Record> {
        let session = self.clients.get(&client)?;
        let mut value = [client, session.serial, session.index.get()].map(u64::to_be_bytes).concat();
        value.put_u8(session.output.is_some().into());
        value.extend_from_slice(session.output.as_deref().unwrap_or_default());
        Some(Record { key: session.key, value })
    }

    /// Returns the records that have changed since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.changed).into_iter().filter_map(|client| self.record(client)).collect()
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
            let mut number = || rest.try_get_u64().map_err(damaged);
            let (client, serial, index) = (number()?, number()?, number()?.into());
            let output = (rest.try_get_u8().map_err(damaged)? == 1).then(|| rest.to_vec());
            sessions.insert(client, Session { key: *key, serial, index, output });
        }
        Ok(sessions)
    }

    /// Returns a function that writes the table to a snapshot, or `None` if the table is empty.
    pub(crate) fn freeze(&self) -> Option<impl FnOnce(&mut dyn Write) -> io::Result<()> + use<>> {
        let records: Vec<Record> = self.clients.keys().filter_map(|client| self.record(*client)).collect();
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
            Layout::Empty => {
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

    fn id(client: u64, serial: u64) -> RequestId {
        RequestId { client, serial }
    }

    /// A table, and the records as a state machine would store them.
    #[derive(Default)]
    struct StoredSnapshot {
        sessions: Sessions,
        records: BTreeMap<u32, Record>,
        last: u64,
    }

    impl StoredSnapshot {
        fn write(&mut self, id: RequestId, bytes: usize) {
            assert_eq!(self.sessions.look_up(id), Seen::New);
            self.last += 1;
            self.sessions.note(id, Index::new(self.last), vec![id.serial as u8; bytes]);
            self.records.extend(self.sessions.take_changes().into_iter().map(|record| (record.key, record)));
        }

        /// Returns the table, its copy from the records, and its copy from a snapshot.
        fn copies(self) -> [Sessions; 3] {
            let mut snapshot = Vec::new();
            self.sessions.freeze().unwrap()(&mut snapshot).unwrap();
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
            assert_eq!(sessions.look_up(id(7, 3)), Seen::Repeated(&[3, 3]));
            assert!(matches!(sessions.look_up(id(7, 2)), Seen::Expired(_)));
            assert_eq!([id(7, 4), id(8, 3)].map(|id| sessions.look_up(id)), [Seen::New, Seen::New]);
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
            assert!(matches!(sessions.look_up(id(1, 2)), Seen::Expired(_)));
            assert_eq!(sessions.look_up(id(0, 3)), Seen::Repeated(&[3]));
            assert_eq!(sessions.look_up(id(2, 2)), Seen::Repeated(&[2]));
            assert_eq!(sessions.look_up(id(u64::MAX, 1)), Seen::Repeated(&[1]));
        }
    }

    #[test]
    fn a_write_without_its_output_is_still_not_applied_again() {
        let mut stored = StoredSnapshot::default();
        (0..3).for_each(|client| stored.write(id(client, 1), OUTPUT_BYTES / 2));
        for sessions in stored.copies() {
            assert_eq!(sessions.output_bytes, OUTPUT_BYTES);
            assert!(matches!(sessions.look_up(id(0, 1)), Seen::Expired(_)));
            assert!(matches!(sessions.look_up(id(1, 1)), Seen::Repeated(_)));
        }
    }

    proptest! {
        #[test]
        fn a_command_survives_its_envelope(client: u64, serial: u64, command: Vec<u8>) {
            let wrapped = id(client, serial).wrap(&command);
            prop_assert_eq!(RequestId::unwrap(&wrapped), Some((id(client, serial), command.into())));
        }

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
