//! The encoding equals prost's at the numbers, sizes and capacities at which the code switches paths.

use bytes::{Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::wire::{self, BufferTooSmall, FrameError, FrameWriter};
use raft_proto::{
    AppendEntries, Body, Entry, HardState, Index, LogPosition, Message, NodeId, Payload, Term, strategy,
};

use crate::text::encoded;
use cases::prost;

/// Generates numbers of each length, mostly near the first or the last one of that length.
pub fn number() -> impl Strategy<Value = u64> {
    let near_first = |(groups, offset): (u32, i64)| (1_u64 << (7 * groups)).wrapping_add_signed(offset);
    prop_oneof![
        3 => (0..10_u32, -4..3_i64).prop_map(near_first),
        1 => (0..64_u32, any::<u64>()).prop_map(|(shift, bits)| bits >> shift),
    ]
}

/// Generates sizes of commands near those at which the length of the data or the entry takes another byte.
fn size() -> impl Strategy<Value = usize> {
    prop_oneof![10 => 0..20_usize, 10 => 100..132_usize, 1 => 16_355..16_388_usize]
}

/// Generates appends of up to nine entries, of which most are commands of one term and of one or two sizes.
pub fn append() -> impl Strategy<Value = Message> {
    let sizes = prop_oneof![size().prop_map(|size| [size; 2]), [size(), size()]];
    let steps = vec((0..24_u8, 0..2_usize), 0..10);
    ([(); 5].map(|()| number()), sizes, steps).prop_map(|([from, to, term, first, commit], sizes, steps)| {
        let node = |id: u64| NodeId::new(id.max(1)).unwrap();
        let term = Term::new(term).clamp(Term::new(1), Term::LIMIT);
        let index = |index| Index::new(index).min(Index::LIMIT);
        let entry = |((kind, size), offset): ((u8, usize), u8)| {
            let data: Bytes = (offset..=u8::MAX).cycle().take(sizes[size]).collect();
            let entry = Entry::normal(term, index(first.saturating_add(offset.into())), data);
            match kind {
                0 => Entry { payload: Payload::TermStart, ..entry },
                1 => Entry { term: Term::new(term.get() ^ 1), ..entry },
                _ => entry,
            }
        };
        let entries = steps.into_iter().zip(1..).map(entry).collect();
        let append =
            AppendEntries { prev: LogPosition::new(term, index(first)), entries, commit: index(commit) };
        Message { from: node(from), to: node(to), term, body: Body::AppendEntries(append) }
    })
}

fn message() -> impl Strategy<Value = Message> {
    prop_oneof![3 => append(), 1 => strategy::message()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2048))]

    #[test]
    fn a_buffer_with_any_spare_capacity_gets_the_same_bytes(
        message in message(),
        surplus in prop_oneof![-80..160_isize, Just(isize::MIN), Just(4096)],
    ) {
        let expected = encoded(&message, prost::encode_message);
        let mut buf = BytesMut::with_capacity(3 + expected.len().saturating_add_signed(surplus));
        buf.extend_from_slice(b"old");
        let capacity = buf.capacity();
        wire::encode_message(&message, &mut buf);
        prop_assert_eq!(buf.split_at(3), (&b"old"[..], &expected[..]));
        // The estimate is at most three bytes too high for each of fewer than 20 entries.
        prop_assert!(surplus < 60 || buf.capacity() == capacity, "a buffer that suffices doesn't grow");
        prop_assert_eq!(wire::decode_message(expected), Ok(message));
    }

    #[test]
    fn a_limit_admits_exactly_the_messages_that_fit(
        message in message(),
        surplus in prop_oneof![-2..2_isize, 0..200_isize],
    ) {
        let expected = encoded(&message, prost::encode_message);
        let (len, limit) = (expected.len(), expected.len().saturating_add_signed(surplus));
        let (mut slice, mut stream) = (vec![0; limit], BytesMut::new());
        let written = wire::encode_message_into(&message, &mut &mut slice[..]);
        let framed = FrameWriter::with_limit(limit).put_message(&message, &mut stream);
        if len <= limit {
            prop_assert_eq!((written, framed), (Ok(()), Ok(())));
            prop_assert_eq!((&slice[..len], &stream[4..]), (&expected[..], &expected[..]));
        } else {
            prop_assert_eq!(written, Err(BufferTooSmall { required: len, remaining: limit }));
            prop_assert_eq!(framed, Err(FrameError::TooLongToWrite { len, limit }));
            prop_assert_eq!(stream.capacity(), 0, "a refused message allocates nothing");
        }
    }
}

#[test]
fn each_bit_of_a_number_of_each_length_has_its_place() {
    for highest in 0..64 {
        let top = 1_u64 << highest;
        for id in (0..highest).map(|bit| top | 1 << bit).chain([top, top | (top - 1)]) {
            let state = HardState { vote: NodeId::new(id), ..HardState::default() };
            let bytes = encoded(&state, wire::encode_hard_state);
            assert_eq!(bytes, encoded(&state, prost::encode_hard_state));
            assert_eq!(wire::decode_hard_state(bytes), Ok(state));
        }
    }
}
