//! A few of the benchmark's random worlds. `raft-core/benches/worlds` runs many more.

use crate::simulated::Ours;
use crate::simulated::worlds::draw::World;
use crate::simulated::worlds::judge::{Trials, trace};

#[test]
fn trouble_leaves_no_trace() {
    for world in (1..=cases::of(12)).map(World::draw) {
        assert_eq!(trace(&world, &mut Trials::of::<Ours>(world)), None, "{world}");
    }
}
