//! A few of the benchmark's random worlds. `raft-core/benches/worlds` runs many more.

use workloads::simulated::Ours;
use workloads::simulated::worlds::draw::World;
use workloads::simulated::worlds::judge::{Trials, trace};

#[test]
fn trouble_leaves_no_trace() {
    for world in (1..=cases::of(12)).map(World::draw) {
        assert_eq!(trace(&world, &mut Trials::of::<Ours>(world)), None, "{world}");
    }
}
