//! Sorts the worlds into kinds, so that a gain in one kind can't hide a loss in another.

use super::draw::{Bulk, Disturbance, World};
use crate::simulated::model::{DEFAULT_TIMING, Log, SECOND, Streams, TICK};

/// Returns the kinds of a world: its disturbance, and each trait of its network, load and settings.
pub(super) fn of(world: &World) -> Vec<String> {
    use Disturbance::{Dark, Deaf, Loss, Mute};

    let World { model, disturbance, bulk, .. } = *world;
    let drops_appends = [Dark, Loss, if world.hits_leader { Mute } else { Deaf }].contains(&disturbance);
    let traits = [
        ("any disturbance", true),
        ("a disturbance that recurs", world.count > 1),
        ("one stream", model.streams == Streams::One),
        ("two streams", model.streams == Streams::Two),
        ("a stream for each message", model.streams == Streams::PerMessage),
        ("a link that reorders", model.reorders),
        ("a long round trip", world.is_slow()),
        ("a short queue", model.queue <= 32),
        ("a large command", matches!(bulk, Bulk::Single(_))),
        ("unreported loss of large appends", drops_appends && world.has_large_appends()),
        ("a long unreported outage", [Deaf, Mute, Dark].contains(&disturbance) && !world.is_short()),
        ("a long timeout on a lossy link", disturbance == Loss && model.timing.timeout() >= 5 * SECOND),
        ("writes through a follower", model.precommits),
        ("an import", matches!(bulk, Bulk::Import(_))),
        ("regular large commands", matches!(bulk, Bulk::Regular(_))),
        ("the default timing", model.timing == DEFAULT_TIMING),
        ("short ticks", model.timing.tick < TICK),
        ("several ticks between heartbeats", model.timing.heartbeat_ticks > 1),
        ("a cold log", matches!(model.log, Log::Cold { .. })),
        ("slow snapshots", model.log == Log::Compacted),
    ];
    let names = traits.into_iter().filter(|(_, holds)| *holds).map(|(name, _)| name.to_owned());
    names.chain([format!("{disturbance:?}")]).collect()
}
