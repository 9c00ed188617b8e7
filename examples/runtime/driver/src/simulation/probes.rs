//! Checks that a node which calls itself healthy serves writes and reads in time.

use std::collections::BTreeMap;

use raft_core::ReadMode;

use super::clients::Ended;
use super::outcome::{Check, Mark};
use super::place::Place;
use super::requests::Requests;
use super::settings::{ELECTION_TICKS, Remedy, TICK};
use crate::health::DETECTION_TIMEOUTS;

/// The time between two attempts of a client: one election timeout.
const RETRY_INTERVAL: u64 = ELECTION_TICKS * TICK;

/// The time within which a node must serve, or report a problem.
const DEADLINE: u64 = (DETECTION_TIMEOUTS as u64 + 2) * RETRY_INTERVAL;

/// Keeps all faults as they are, and retries a write and a read on each replica for as long as its node calls
/// itself healthy. The answers are checked like all others. Returns the replicas that have served both.
pub(super) fn check(requests: &mut Requests<'_>) -> Check<Vec<Place>> {
    let (settings, start) = (requests.cluster.settings, requests.cluster.now());
    requests.wait(0)?;
    // A replica that was removed from a further group is no longer a place for clients.
    let members = requests.cluster.members();
    let places =
        settings.ids().flat_map(|id| settings.places(id)).filter(|at| at.group == 0 || members.contains(at));
    let mut open: BTreeMap<Place, (bool, bool)> = places.map(|at| (at, (false, false))).collect();
    let mut served = Vec::new();
    loop {
        let cluster = &mut requests.cluster;
        open.retain(|at, (has_written, has_read)| {
            if *has_written && *has_read {
                cluster.report.add(Mark::HealthyServed);
                served.push(*at);
                return false;
            }
            let Some(replica) = cluster.replica(*at).filter(|it| it.has_member(at.id)) else { return false };
            let health = replica.driver.health();
            // A node may learn of its removal only from its peers, and then makes no claim about the group.
            let is_healthy =
                !settings.has(Remedy::Health) || (health.is_healthy() && !health.groups.is_empty());
            if !is_healthy {
                cluster.note(format_args!(
                    "{at} reports: {}",
                    health.fault().map_or("it is no member", |it| &it.detail)
                ));
                cluster.report.add(Mark::Unhealthy);
            }
            is_healthy
        });
        let Some((at, (has_written, _))) = open.first_key_value() else { return Ok(served) };
        let waited = cluster.now() - start;
        if waited >= DEADLINE {
            let call = if *has_written { "read" } else { "write" };
            return Err(format!(
                "{at} calls itself healthy, but has served no {call} for {} ms",
                waited / 1_000
            ));
        }
        for (at, (_, has_read)) in open.iter().filter(|_| waited.is_multiple_of(RETRY_INTERVAL)) {
            // Also after a success, which may predate the fault: health notices a stall by its writes.
            requests.write(*at, 1, 0)?;
            if !has_read {
                requests.read(*at, ReadMode::Quorum)?;
            }
        }
        for (at, ended) in requests.wait(2 * TICK)? {
            if let Some((has_written, has_read)) = open.get_mut(&at) {
                *has_written |= matches!(ended, Ended::Write(.., Ok(_)));
                *has_read |= matches!(ended, Ended::Read(Ok(())));
            }
        }
    }
}
