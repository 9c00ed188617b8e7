//! Checks admitted commands in parallel if that is slow, as their callers would have without overload.

use std::sync::LazyLock;
use std::thread::{self, Builder, available_parallelism};
use std::time::Duration;

use bytes::Bytes;
use raft_driver::WriteError;

/// The work for which another thread pays off.
const PER_THREAD: Duration = Duration::from_millis(5);

static CORES: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));

/// Returns the result for each command. `cost` is the time for checking and applying one.
pub(super) fn check_all(
    check_one: &(dyn Fn(&Bytes) -> Result<(), WriteError> + Sync),
    commands: &[Bytes],
    cost: Duration,
) -> Vec<Result<(), WriteError>> {
    let check = |commands: &[Bytes]| Vec::from_iter(commands.iter().map(check_one));
    let threads = (cost.div_duration_f64(PER_THREAD) * commands.len() as f64) as usize;
    if threads < 2 {
        return check(commands);
    }
    thread::scope(|scope| {
        let parts = commands.chunks(commands.len().div_ceil(threads.min(*CORES)));
        let spawn =
            |part| (part, Builder::new().name("check".to_owned()).spawn_scoped(scope, move || check(part)));
        let running = Vec::from_iter(parts.map(spawn)).into_iter();
        running
            .flat_map(|(part, thread)| {
                thread.ok().and_then(|it| it.join().ok()).unwrap_or_else(|| check(part))
            })
            .collect()
    })
}
