//! Checks that everything finishes once the faults have ended.

use std::collections::BTreeSet;

use raft_core::ReadMode;

use super::clients::Ended;
use super::cluster::Group;
use super::outcome::Check;
use super::place::Place;
use super::requests::Requests;
use super::settings::{SECOND, TICK};
use super::{damage, operator};

/// The time within which everything must finish, in seconds.
const PATIENCE: u64 = 60;

/// The time between two attempts.
const PAUSE: u64 = 4 * TICK;

/// The time after which attempts become ten times as rare. If a command exceeds the limit of the log, a
/// cluster applies only a few in a second, and the attempts alone would overload it. The operator
/// doesn't intervene earlier.
const HURRY: u64 = 10 * SECOND;

/// The nodes that have served a client since the faults ended.
#[derive(Default)]
struct Served {
    writes: BTreeSet<Place>,
    reads: BTreeSet<Place>,
}

/// Ends all faults. Then each member must serve a write and a read, finish its earlier calls, and apply all
/// commands, and each `write_once` must succeed. A bad machine must become healthy by itself.
pub(super) fn check(requests: &mut Requests<'_>) -> Check {
    requests.cluster.end_all_faults()?;
    requests.cluster.settings.ids().try_for_each(|id| requests.cluster.upgrade(id))?;
    requests.wait(PAUSE)?;
    let (start, mut served) = (requests.cluster.now(), Served::default());
    while let Some(missing) = attempt(requests, &served)? {
        let waited = requests.cluster.now() - start;
        if waited > PATIENCE * SECOND {
            return Err(format!("{missing}, although all faults ended {PATIENCE} s ago"));
        }
        if waited >= HURRY {
            operator::renew_former_founders(&mut requests.cluster)?;
        }
        for (id, ended) in requests.wait(if waited < HURRY { PAUSE } else { 10 * PAUSE })? {
            match ended {
                Ended::Write(.., Ok(_)) => served.writes.insert(id),
                Ended::Read(Ok(())) => served.reads.insert(id),
                Ended::Write(..) | Ended::Read(_) => false,
            };
        }
    }
    Ok(())
}

/// Makes the requests that haven't succeeded yet. Describes something that is unfinished, if there is any.
fn attempt(requests: &mut Requests<'_>, served: &Served) -> Check<Option<String>> {
    let (settings, mut missing) = (requests.cluster.settings, None);
    for group in settings.groups() {
        let Some(leader) = requests.cluster.leader(group) else {
            return Ok(Some(format!("there is no leader in group {group}")));
        };
        if let Some(client) = requests.unfinished(group) {
            requests.write_once(leader, client, 0)?;
            missing = Some(format!("the `write_once` of client {client} doesn't succeed"));
        }
    }
    for at in requests.cluster.members() {
        let Group { clients, reference } = &requests.cluster.groups[at.group];
        let (last, waiting) = (reference.last_effect(), clients.waiting_on(at));
        let machine = requests.cluster.replica(at).map(|replica| &replica.machine);
        let (applied, version) =
            machine.map(|it| (it.applier.applied(), it.facts.command_version())).unwrap_or_default();
        // Only the reply to a later write shows that the leader has forgotten an earlier one.
        if !served.writes.contains(&at) || waiting.is_some() {
            requests.write(at, 1, 0)?;
        }
        if !served.reads.contains(&at) {
            requests.read(at, ReadMode::Quorum)?;
        }
        let fault = settings.setup.bad_machines.then(|| requests.cluster.node(at.id).fault()).flatten();
        let problems = [
            fault.map(|fault| format!("node {} {fault}", at.id)),
            (applied < last).then(|| format!("{at} has applied index {applied} of {last}")),
            waiting.map(|call| format!("{call} on {at} doesn't end")),
            (!served.writes.contains(&at)).then(|| format!("no write succeeds on {at}")),
            (!served.reads.contains(&at)).then(|| format!("no read succeeds on {at}")),
            (version < requests.cluster.subject.profile().commands)
                .then(|| format!("{at} allows only commands of version {version}")),
        ];
        missing = missing.or(problems.into_iter().flatten().next());
        if missing.is_none() && !damage::has_recovered(&mut requests.cluster, at.id, true)? {
            missing = Some(format!("node {} still has a damaged file", at.id));
        }
    }
    Ok(missing.or(requests.cluster.is_administered().then(|| "a membership change doesn't end".to_owned())))
}
