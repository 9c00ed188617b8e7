//! Frames survive any division of the stream, and take only the memory that `FrameReader` documents.

use std::io::{BufReader, Read};

use allocation_counter::measure;
use bytes::{BufMut, Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::wire::{self, DEFAULT_FRAME_LIMIT, FrameError, FrameReader, FrameWriter};
use raft_proto::{AppendEntries, Body, Entry, Index, Payload, strategy};

use crate::text::{at, encoded, message};

/// The memory for the reference count of a buffer.
const FEW_WORDS: usize = 64;

/// Reads up to the end of the next frame, with at most `step` bytes in each read.
fn next(reader: &mut FrameReader, stream: &mut impl Read, step: usize) -> Result<Bytes, FrameError> {
    loop {
        let space = reader.space();
        assert!(!space.is_empty());
        let count = stream.take(step as u64).read(space).unwrap();
        if let Some(frame) = reader.advance(count)? {
            return Ok(frame);
        }
    }
}

/// Returns the frames of a stream, and the error that ends them.
fn read_all(limit: usize, mut stream: &[u8], step: usize) -> (Vec<Bytes>, FrameError) {
    let (mut reader, mut frames) = (FrameReader::with_limit(limit), Vec::new());
    loop {
        match next(&mut reader, &mut stream, step) {
            Ok(frame) => frames.push(frame),
            Err(error) => return (frames, error),
        }
    }
}

fn stream_of(frames: &[Bytes]) -> BytesMut {
    let mut stream = BytesMut::new();
    for frame in frames {
        FrameWriter::default().put(frame, &mut stream).unwrap();
    }
    stream
}

/// Generates frames of all lengths, and often near those at which the reader changes its buffer.
fn frames() -> impl Strategy<Value = Vec<Bytes>> {
    let len = prop_oneof![
        8 => 0..600_usize,
        4 => 510..515_usize,
        2 => 0..5_000_usize,
        1 => (1..3_usize, 0..3_usize).prop_map(|(times, more)| (times << 16) - 1 + more),
    ];
    let frame =
        (len, vec(any::<u8>(), 7)).prop_map(|(len, run)| Bytes::from(run.repeat(len / 7 + 1)).slice(..len));
    vec(frame, 0..24)
}

fn step() -> impl Strategy<Value = usize> {
    prop_oneof![1 => 1..6_usize, 8 => 100..2_000_usize, 2 => Just(usize::MAX)]
}

proptest! {
    #[test]
    fn frames_survive_any_division_of_the_stream(sent in frames(), step in step()) {
        let read = read_all(DEFAULT_FRAME_LIMIT, &stream_of(&sent), step);
        prop_assert!(read == (sent, FrameError::Closed));
    }

    #[test]
    fn a_stream_that_ends_early_yields_only_its_complete_frames(
        sent in frames(),
        end in any::<prop::sample::Index>(),
    ) {
        let stream = stream_of(&sent);
        let stream = &stream[..end.index(stream.len() + 1)];
        let (read, error) = read_all(DEFAULT_FRAME_LIMIT, stream, usize::MAX);
        prop_assert!(sent.starts_with(&read));
        let rest = stream.len() - stream_of(&read).len();
        prop_assert!(sent.get(read.len()).is_none_or(|next| rest < 4 + next.len()));
        prop_assert_eq!(error, if rest == 0 { FrameError::Closed } else { FrameError::Truncated });
    }

    #[test]
    fn a_retained_slice_pins_a_block_or_its_frame(sent in frames(), kept in any::<prop::sample::Index>()) {
        prop_assume!(!sent.is_empty());
        let (stream, kept, mut slice) = (stream_of(&sent), kept.index(sent.len()), Bytes::new());
        let len = sent[kept].len();
        let memory = measure(|| {
            slice = read_all(DEFAULT_FRAME_LIMIT, &stream, 1_500).0[kept].slice(len / 2..);
        });
        prop_assert!(memory.bytes_current as usize <= len.max(4 << 10) + FEW_WORDS, "{memory:?} for {len}");
    }

    #[test]
    fn each_way_to_write_a_message_gives_its_length_and_its_encoding(message in strategy::message()) {
        let (writer, contents) = (FrameWriter::default(), encoded(&message, wire::encode_message));
        let mut stream = BytesMut::new();
        writer.put(&contents, &mut stream).unwrap();
        writer.put_message(&message, &mut stream).unwrap();
        writer.put_with(&mut stream, |buf| wire::encode_message(&message, buf)).unwrap();
        let frame = [&(contents.len() as u32).to_be_bytes(), &contents[..]].concat();
        prop_assert_eq!(stream, frame.repeat(3));
    }
}

#[test]
fn a_retained_command_pins_one_block() {
    let entry = Entry { payload: Payload::Normal(Bytes::from("a command")), ..Entry::default() };
    let append =
        AppendEntries { prev: at(0, 0), entries: [entry].into_iter().collect(), commit: Index::ZERO };
    let frame = encoded(&message(Body::AppendEntries(append)), wire::encode_message);
    let (stream, mut command) = (stream_of(&vec![frame; 10_000]), Payload::default());
    let memory = measure(|| {
        let frame = read_all(DEFAULT_FRAME_LIMIT, &stream, usize::MAX).0.swap_remove(5_000);
        let Body::AppendEntries(append) = wire::decode_message(frame).unwrap().body else { panic!() };
        command = append.entries[0].payload.clone();
    });
    assert_eq!(command, Payload::Normal(Bytes::from("a command")));
    assert!(memory.bytes_current as usize <= (4 << 10) + FEW_WORDS, "{memory:?}");
    assert!(memory.count_total < 300, "small frames share their allocations: {memory:?}");
}

#[test]
fn an_unshared_frame_pins_only_itself() {
    let (stream, mut kept) = (stream_of(&vec![Bytes::from("a frame"); 100]), Bytes::new());
    let memory = measure(|| {
        let (mut reader, mut rest) = (FrameReader::default().unshared(), &stream[..]);
        (0..50).for_each(|_| kept = next(&mut reader, &mut rest, usize::MAX).unwrap());
    });
    assert_eq!(kept, "a frame");
    assert!(memory.bytes_current as usize <= kept.len() + FEW_WORDS, "{memory:?}");
}

#[test]
fn the_memory_of_an_incomplete_frame_follows_the_bytes_that_arrived() {
    for arrived in [0, 1, 64 << 10, 100_000, 1 << 20] {
        let mut stream = (DEFAULT_FRAME_LIMIT as u32).to_be_bytes().to_vec();
        stream.resize(4 + arrived, 1);
        let mut reader = FrameReader::default();
        let memory =
            measure(|| assert_eq!(next(&mut reader, &mut &stream[..], 1_500), Err(FrameError::Truncated)));
        assert!(memory.bytes_current as usize <= (2 * arrived).max(64 << 10), "{memory:?} for {arrived}");
    }
}

#[test]
fn the_reader_accepts_its_limit_and_stays_failed_after_a_longer_frame() {
    let stream = stream_of(&["12345", "123456", "1"].map(Bytes::from));
    let (mut reader, mut stream) = (FrameReader::with_limit(5), &stream[..]);
    assert_eq!(next(&mut reader, &mut stream, 3), Ok(Bytes::from("12345")));
    for _ in 0..10 {
        assert_eq!(next(&mut reader, &mut stream, 3), Err(FrameError::TooLongToRead { len: 6, limit: 5 }));
    }
}

#[test]
fn no_limit_reaches_two_gibibytes() {
    let error = FrameError::TooLongToRead { len: 1 << 31, limit: (1 << 31) - 1 };
    assert_eq!(read_all(usize::MAX, &[0x80, 0, 0, 0], 4), (vec![], error));
}

#[test]
fn the_writer_accepts_its_limit_and_leaves_the_buffer_unchanged_for_a_longer_frame() {
    let message = message(Body::TimeoutNow);
    let contents = encoded(&message, wire::encode_message);
    let len = contents.len();
    for (limit, result) in [(len, Ok(())), (len - 1, Err(FrameError::TooLongToWrite { len, limit: len - 1 }))]
    {
        let (writer, mut buf) = (FrameWriter::with_limit(limit), BytesMut::from("earlier"));
        assert_eq!(writer.put(&contents, &mut buf), result);
        assert_eq!(writer.put_message(&message, &mut buf), result);
        assert_eq!(writer.put_with(&mut buf, |buf| buf.put_slice(&contents)), result);
        assert_eq!(buf.len(), 7 + if result.is_ok() { 3 * (4 + len) } else { 0 });
    }
}

#[test]
fn wrong_calls_are_refused() {
    let mut reader = FrameReader::default();
    assert_eq!(reader.advance(5), Err(FrameError::CountExceedsSpace { count: 5, space: 4 }));
    assert_eq!(next(&mut reader, &mut &b"\0\0\0\x01a"[..], 9), Ok(Bytes::from("a")));
    let cleared = FrameWriter::default().put_with(&mut BytesMut::new(), BytesMut::clear);
    assert_eq!(cleared, Err(FrameError::BufferShortened));
}

#[test]
fn other_data_can_follow_a_frame() {
    let (mut reader, mut stream) =
        (FrameReader::default(), BufReader::new(&b"\0\0\0\x01afile\0\0\0\x01b"[..]));
    assert_eq!(next(&mut reader, &mut stream, usize::MAX), Ok(Bytes::from("a")));
    let mut file = [0; 4];
    stream.read_exact(&mut file).unwrap();
    assert_eq!(&file, b"file");
    assert_eq!(next(&mut reader, &mut stream, usize::MAX), Ok(Bytes::from("b")));
}
