//! CPU time of encoding and decoding: `cargo bench -p raft-proto --bench time`.

use workloads::{harness, our_codec};

fn main() {
    harness::clock::main(our_codec::all());
}
