//! CPU time of encoding and decoding: `cargo bench -p raft-proto --bench time`.

#[path = "../../raft-core/benches/harness/mod.rs"]
mod harness;
mod large;
mod ours;

fn main() {
    harness::clock::main(ours::all());
}
