//! Tests the reader and the writer of length-prefixed frames.

use bytes::{BufMut, Bytes, BytesMut};
use raft_proto::wire::{DEFAULT_FRAME_LIMIT, FrameError, FrameReader, FrameWriter};

use super::dice::Dice;

/// Compares the reader with a parser that sees the whole stream at once.
///
/// The stream mixes the writer's frames with arbitrary bytes, may end anywhere, and arrives in pieces of any
/// size. The frames are compared at the end, so a frame that a later one overwrites is noticed too.
pub fn wire_frames(data: &[u8]) {
    let dice = &mut Dice::new(data);
    let limit = dice.pick(&[DEFAULT_FRAME_LIMIT, 0, 100, 512, 70_000]);
    let mut steps = dice.list(3, |dice| 1 + dice.index(3_000));
    steps.push(dice.pick(&[usize::MAX, 1, 3]));
    let missing = dice.index(8);

    let mut stream = BytesMut::new();
    while !dice.is_spent() && stream.len() < 200_000 {
        if dice.one_in(16) {
            stream.put(dice.bytes(8));
        } else {
            write(dice, limit, &mut stream);
        }
    }
    let stream = &stream[..stream.len().saturating_sub(missing)];
    let ((frames, end), (expected, expected_end)) = (read(stream, limit, &steps), parse(stream, limit));
    assert_eq!((frames.len(), end), (expected.len(), expected_end));
    assert!(frames == expected, "a frame has other contents than the stream");
}

/// Writes a frame, which is refused exactly if it is above the limit.
fn write(dice: &mut Dice, limit: usize, stream: &mut BytesMut) {
    let longest = dice.pick(&[4, 100, 600, 600, 600, 5_000, 5_000, 150_000]);
    let len = dice.index(longest);
    // Each byte depends on its position in the stream, so that misplaced bytes differ.
    let before = stream.len();
    let contents: Vec<u8> = (before..before + len).map(|at| (at % 251) as u8).collect();
    let writer = FrameWriter::with_limit(limit);
    let result = match dice.one_in(2) {
        true => writer.put_with(stream, |buf| buf.put_slice(&contents)),
        false => writer.put(&contents, stream),
    };
    if len > limit {
        assert_eq!((result, stream.len()), (Err(FrameError::TooLongToWrite { len, limit }), before));
    } else {
        assert_eq!(result, Ok(()));
        assert!(parse(&stream[before..], limit) == (vec![&contents[..]], FrameError::Closed));
    }
}

/// Returns the frames and the final error of a reader that gets at most `steps` bytes at a time, in a cycle.
fn read(mut stream: &[u8], limit: usize, steps: &[usize]) -> (Vec<Bytes>, FrameError) {
    let (mut reader, mut frames, mut reads) = (FrameReader::with_limit(limit), Vec::new(), 0);
    loop {
        let space = reader.space();
        assert!(!space.is_empty(), "a read into no space would look like the end of the stream");
        let (piece, rest) = stream.split_at(steps[reads % steps.len()].min(space.len()).min(stream.len()));
        space[..piece.len()].copy_from_slice(piece);
        (stream, reads) = (rest, reads + 1);
        assert!(reader.advance(usize::MAX).is_err(), "a count beyond the space is refused");
        match reader.advance(piece.len()) {
            Ok(frame) => frames.extend(frame),
            Err(error) => return (frames, error),
        }
    }
}

fn parse(mut stream: &[u8], limit: usize) -> (Vec<&[u8]>, FrameError) {
    let mut frames = Vec::new();
    while let Some((prefix, rest)) = stream.split_first_chunk() {
        let len = u32::from_be_bytes(*prefix) as usize;
        if len > limit {
            return (frames, FrameError::TooLongToRead { len, limit });
        }
        let Some((frame, rest)) = rest.split_at_checked(len) else { break };
        frames.push(frame);
        stream = rest;
    }
    (frames, if stream.is_empty() { FrameError::Closed } else { FrameError::Truncated })
}
