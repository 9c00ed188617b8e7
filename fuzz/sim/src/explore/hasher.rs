//! A quick hasher for small numbers. Unlike that of the standard library, it needn't resist attacks.

use std::hash::{BuildHasherDefault, Hasher};

/// Creates the hashers of a map or set.
pub(super) type Words = BuildHasherDefault<WordHasher>;

#[derive(Default)]
pub(super) struct WordHasher(u64);

impl Hasher for WordHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    /// Multiplies, and folds the upper half of the product into the lower one.
    fn write_u64(&mut self, value: u64) {
        const FACTOR: u128 = 0x9e37_79b9_7f4a_7c15;
        let product = u128::from(self.0 ^ value ^ 0x2545_f491_4f6c_dd1d) * FACTOR;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}
