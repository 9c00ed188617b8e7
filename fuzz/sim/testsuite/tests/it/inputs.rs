//! Random inputs, in place of a fuzzer's.

use fastrand::Rng;

/// Returns this many inputs. They are the same in each call.
pub fn inputs(count: u64) -> impl Iterator<Item = Vec<u8>> {
    (0..count).map(|seed| {
        let mut rng = Rng::with_seed(seed);
        (0..1_000).map(|_| rng.u8(..)).collect()
    })
}
