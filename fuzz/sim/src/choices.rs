//! Turns a fuzzer's bytes into decisions.

use fastrand::Rng;

use crate::hash::mix;

/// Continues an input to at least `length` bytes, with random ones that depend on all of it. A fuzzer begins
/// with inputs of a few bytes, in which a cluster wouldn't even elect a leader.
#[doc(hidden)]
pub fn padded(data: &[u8], length: usize) -> Vec<u8> {
    let mut rng =
        Rng::with_seed(data.iter().fold(data.len() as u64, |hash, byte| mix(hash, u64::from(*byte))));
    data.iter().copied().chain((data.len()..length).map(|_| rng.u8(..))).collect()
}

/// Reads bytes as decisions, from the first to the last. When they run out, each decision is the first
/// choice.
///
/// A changed byte changes no earlier decision, so a fuzzer can build on an input that got far.
#[derive(Clone, Debug)]
pub struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    /// Returns the decisions in these bytes.
    pub fn new(data: &'a [u8]) -> Choices<'a> {
        Choices(data)
    }

    /// Returns whether the bytes have run out.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the bytes that no decision has used yet.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Returns a number below `count`, or zero if `count` is zero. Uses one byte, or two for more than 256
    /// choices, so the number is below 65,536.
    pub fn below(&mut self, count: usize) -> usize {
        let mut number = 0;
        for _ in 0..=usize::from(count > 256) {
            if let Some((first, rest)) = self.0.split_first() {
                (number, self.0) = (number << 8 | usize::from(*first), rest);
            }
        }
        number % count.max(1)
    }

    /// Returns one of the choices. An empty array doesn't compile.
    pub fn pick<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        const { assert!(N > 0) };
        choices[self.below(N)]
    }

    /// Decides between yes and no.
    pub fn flag(&mut self) -> bool {
        self.below(2) == 1
    }
}
