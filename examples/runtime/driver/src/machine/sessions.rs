//! The table of clients in front of the state in a snapshot. Numbers are big-endian.
//!
//! ```text
//! the number of records (4 bytes), then for each its key (4), length (4) and value
//! ```

use std::io::{self, Read, Write};

use raft_core::sessions::{Record, Sessions};
use raft_disk::internal::Layout;

use super::record::Bookmark;

/// Restores the table from the records of a state machine.
///
/// # Errors
/// Returns an error if a record is damaged.
pub(crate) fn from_records(records: Vec<Record>) -> io::Result<Sessions> {
    Sessions::from_records(records.into_iter().filter(|it| it.key != Bookmark::KEY)).map_err(io::Error::other)
}

/// Returns a function that writes the table to a snapshot, or `None` if the table is empty.
pub(crate) fn freeze(sessions: &Sessions) -> Option<impl FnOnce(&mut dyn Write) -> io::Result<()> + use<>> {
    let records: Vec<Record> = sessions.records().collect();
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
    from_records(records)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_core::sessions::RequestId;

    use super::*;

    #[test]
    fn a_table_survives_a_snapshot_and_a_truncated_one_is_refused() {
        let (mut sessions, mut snapshot) = (Sessions::default(), Vec::new());
        assert!(freeze(&sessions).is_none());
        let data = RequestId { client: 7, serial: 1, since: 0.into() }.wrap(b"command");
        sessions.apply(1.into(), &data, |_| b"output".into());
        freeze(&sessions).unwrap()(&mut snapshot).unwrap();
        assert_eq!(read_before(Layout::SessionsAndState, &mut &snapshot[..]).unwrap(), sessions);
        assert!(read_before(Layout::SessionsAndState, &mut &snapshot[..snapshot.len() - 1]).is_err());
    }

    proptest! {
        #[test]
        fn a_table_has_no_more_records_than_it_announces(
            count in 0..4_u8,
            rest in prop::collection::vec(0..40_u8, 0..200),
        ) {
            let bytes = [&[0, 0, 0, count, 0, 0, 0, 1, 0, 0, 0], &rest[..]].concat();
            let read = read_before(Layout::SessionsAndState, &mut &bytes[..]);
            prop_assert!(read.map_or(0, |sessions| sessions.records().count()) <= count.into());
        }
    }
}
