//! Overloads a group: its commands take long, and its clients write more than it can apply.

use std::time::Duration;

use super::clients::Ended;
use super::outcome::{Check, Mark};
use super::place::Place;
use super::requests::Requests;
use super::settings::{SECOND, TICK};
use crate::write::WriteError;

/// The time of a command. It is long, so that a few commands suffice.
const COST: u64 = 4 * TICK;
/// The timeout of the writes.
const TIMEOUT: u64 = 3 * SECOND;
/// The time that a write may take once the load has been gone for that timeout.
const NORMAL: u64 = COST + 4 * TICK;
/// A node admits a write when in doubt, so the start of an overload may cost a timeout's work in unknown
/// outcomes.
const MAX_EARLY_UNKNOWN: u64 = TIMEOUT / COST;
/// The limit for the writes that begin after the first timeout, when the node has measured its rate.
const MAX_LATE_UNKNOWN: u64 = 3;

/// Offers three times the capacity for this long, on these nodes in turn. Commands stay slow until the faults
/// of their node end. Returns the calls that have ended meanwhile.
pub(super) fn offer(requests: &mut Requests<'_>, places: &[Place], time: u64) -> Check<Vec<(Place, Ended)>> {
    requests.cluster.note(format_args!("each command takes {} ms, and clients write too many", COST / 1_000));
    requests.cluster.nodes.iter_mut().for_each(|node| node.command_cost = COST);
    let mut ended = Vec::new();
    for at in places.iter().cycle().take((3 * time / COST) as usize) {
        requests.write_within(*at, Duration::from_micros(TIMEOUT))?;
        ended.extend(requests.wait(COST / 3)?);
    }
    Ok(ended)
}

/// Overloads the first group of a healthy cluster. Describes what is wrong with its rate, its answers, or its
/// latency afterwards.
pub(super) fn judge(requests: &mut Requests<'_>, members: &[Place]) -> Check<Option<String>> {
    let Some(&at) = requests.cluster.rng.choice(Vec::from_iter(members.iter().filter(|at| at.group == 0)))
    else {
        return Ok(None);
    };
    // The writes of the first half time out while the load lasts, and the others afterwards.
    let phases = [offer(requests, &[at], 2 * TIMEOUT)?, requests.wait(TIMEOUT)?];
    let (mut succeeded, mut early, mut late) = (0, 0, 0);
    for (phase, unknown) in phases.into_iter().zip([&mut early, &mut late]) {
        for (_, ended) in phase.into_iter().filter(|(node, _)| *node == at) {
            match ended {
                Ended::Write(.., Ok(_)) => succeeded += 1,
                Ended::Write(.., Err(WriteError::Unknown(_))) => *unknown += 1,
                Ended::Write(.., Err(WriteError::Overloaded)) => {
                    requests.cluster.report.add(Mark::Overloaded)
                }
                Ended::Write(..) | Ended::Read(_) => {}
            }
        }
    }
    requests.write_within(at, Duration::from_micros(TIMEOUT))?;
    let is_normal = requests.wait(NORMAL)?.iter().any(|(_, ended)| matches!(ended, Ended::Write(.., Ok(_))));
    requests.cluster.nodes.iter_mut().for_each(|node| node.command_cost = 0);
    let possible = 2 * TIMEOUT / COST;
    if succeeded * 100 < possible * 85 || early > MAX_EARLY_UNKNOWN || late > MAX_LATE_UNKNOWN {
        return Ok(Some(format!(
            "{at} is overloaded: {succeeded} of {possible} possible writes succeed, and {early} early and \
             {late} late ones are unknown"
        )));
    }
    Ok((!is_normal).then(|| format!("a write on {at} is still slow after an overload")))
}
