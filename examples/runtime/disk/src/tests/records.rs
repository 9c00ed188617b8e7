//! The encoding of records.

use bytes::BytesMut;

use super::*;
use crate::fs::volume;
use crate::log::record::{self, Found};

#[test]
fn a_torn_record_of_the_last_write_loses_at_most_one_number() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(ACKNOWLEDGED);
    let volume = volume::Volume::Real(dir.path().to_path_buf());
    std::fs::write(&path, LastWrite::content(40)).unwrap();
    for number in 41..45 {
        let mut last_write = LastWrite::open(&volume).unwrap();
        last_write.set(number).unwrap();
        let whole = std::fs::read(&path).unwrap();
        assert_eq!(LastWrite::number_in(&whole), Some(number));
        for at in [0, 8, 23, 4096, 4096 + 15] {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            assert!(LastWrite::number_in(&damaged).is_some_and(|left| left + 1 >= number));
        }
    }
    assert_eq!(LastWrite::number_in(&[]), None);
}

#[test]
fn a_record_with_a_flipped_bit_is_refused() {
    let node = NodeId::new(3).unwrap();
    let metadata = raft_proto::SnapshotMetadata { index: Index::new(4), ..Default::default() };
    let state = State {
        hard_state: HardState {
            term: Term::new(5),
            vote: Some(node),
            commit: Index::new(6),
            catching_up: true,
        },
        base: LogPosition { term: Term::new(1), index: Index::new(2) },
        last: Index::new(8),
        snapshot: Some(Snapshot { metadata, data: Bytes::from_static(b"data") }),
        bootstrap: ConfState::of_voters([node]),
    };
    let salt = 77;
    let mut encoded = BytesMut::new();
    let new = entries(5, 7..9);
    let batches = [&new[..1], &new[1..]];
    let empty = State::default();
    let parts = [Part { group: GroupId(7), state: &state, batches: &batches }, first(&empty, &[])];
    let places = record::encode(salt, 9, &parts, &mut encoded);
    let encoded = encoded.freeze();
    let record = record::decode(&encoded, 0, salt, 9).unwrap();
    let indexes = [7, 8].map(Index::new);
    let entries = indexes.into_iter().zip(places.clone()).collect();
    let found = [
        Found { group: GroupId(7), state, entries },
        Found { group: GroupId::FIRST, state: State::default(), entries: Vec::new() },
    ];
    assert_eq!((&record.parts[..], record.end), (&found[..], encoded.len()));
    assert_eq!(record::decode_entry(indexes[0], &encoded[places[0].clone()]).as_ref(), Some(&new[0]));
    assert_eq!(record::decode_entry(indexes[1], &encoded[places[0].clone()]), None, "the wrong index");

    assert_eq!(record::decode(&encoded, 0, salt + 1, 9), None, "a record of another file");
    assert_eq!(record::decode(&encoded, 0, salt, 10), None, "another number");
    let used = encoded.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    for bit in 0..used * 8 {
        let mut flipped = encoded.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(record::decode(&flipped.into(), 0, salt, 9), None, "bit {bit}");
    }
}

/// Otherwise a client could make a node report damage after a torn write.
#[test]
fn a_value_does_not_pass_for_a_record() {
    let (salt, other) = (1, 2);
    let seems_later = |forged_with| {
        let mut forged = BytesMut::new();
        record::encode(forged_with, 99, &[first(&State::default(), &[])], &mut forged);
        // One of these puts the forged record at a place where one could begin.
        (0..8).any(|padding| {
            let value = [&vec![0; padding], &forged[..]].concat();
            let entry = Entry::normal(Term::new(1), Index::new(1), Bytes::from(value));
            let mut file = BytesMut::new();
            record::encode(salt, 2, &[first(&State::default(), &[&[entry]])], &mut file);
            record::find_later(&file, 0, salt, 2).is_some()
        })
    };
    assert!(seems_later(salt) && !seems_later(other));
}
