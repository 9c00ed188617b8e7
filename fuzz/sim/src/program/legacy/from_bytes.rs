//! Lets a fuzzer decide what happens in a cluster of programs.

use super::service::{Run, Service, run_through};
use crate::Failure;
use crate::choices::{Choices, padded};
use crate::network::NetworkConditions;
use crate::parts::{CLIENTS, StateMachine};
use crate::violation::Check;

/// The length to which a shorter input is continued.
const MIN_BYTES: usize = 500;

/// Runs a cluster in which `data` decides which node a client calls, which nodes crash, start or lose their
/// links, how the network and the disks behave, and how much time passes in between. When the bytes run out,
/// everything is repaired. Returns the number of answers. Call it from a fuzz target to fuzz your own event
/// loop. An input of less than 500 bytes is continued with random ones that depend on it.
///
/// The first two bytes are the seed for the nodes and for the fate of single messages. `disks` and `machine`
/// are those of [`run`](super::run), and so are the checks.
///
/// # Errors
/// Returns the first violation: a wrong answer, a program that fails, nodes that apply different commands, or
/// a repaired cluster that doesn't answer for a minute. The same bytes always fail in the same way.
#[deprecated(note = "implement `EventLoop`, and call `fuzz`")]
#[doc(hidden)]
pub fn run_bytes<P: Service, M: StateMachine>(
    data: &[u8],
    disks: impl Fn() -> Vec<P::Disk>,
    machine: impl Fn() -> M,
) -> Result<u64, Box<Failure>> {
    let data = padded(data, MIN_BYTES);
    let mut choices = Choices::new(&data);
    let seed = choices.below(1 << 16) as u64;
    run_through::<P, M>(seed, disks, machine, |run| {
        let mut choices = choices.clone();
        while !choices.is_empty() && run.cluster.size() > 0 {
            act(run, &mut choices)?;
        }
        Ok(())
    })
}

/// Performs the next action. Repairs are more likely than faults, so that random bytes make progress, too.
fn act<P: Service, M: StateMachine>(run: &mut Run<P, M>, choices: &mut Choices<'_>) -> Check {
    let cluster = &mut run.cluster;
    let at = choices.below(cluster.size());
    match choices.below(32) {
        0..8 => return run.wait(choices.pick([300, 3_000, 30_000, 300_000, 1_000_000])),
        8..14 => return run.send(choices.below(CLIENTS), Some(at)),
        14..20 => return (0..choices.pick([1, 5, 25])).try_for_each(|_| run.step()),
        20..25 => {
            cluster.connect(at);
            cluster.start(at)?;
        }
        25 => cluster.repair()?,
        26 => cluster.crash(at)?,
        27 => {
            cluster.crash(at)?;
            cluster.start(at)?;
        }
        28 => cluster.disconnect(at),
        29 => cluster.cut(at, choices.below(cluster.size())),
        30 => cluster.slowest_write = choices.pick([1_000, 30_000, 300_000]),
        _ => {
            cluster.conditions = NetworkConditions {
                loss: choices.pick([0, 50, 300]),
                repetition: choices.pick([0, 100]),
                min_delay: 100,
                max_delay: choices.pick([1_000, 20_000, 200_000]),
                straggler: choices.pick([0, 30]),
            };
        }
    }
    Ok(())
}
