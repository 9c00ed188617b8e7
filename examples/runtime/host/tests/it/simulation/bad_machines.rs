//! Bad machines, together with several groups and a rolling upgrade.

use std::fmt::Debug;

use raft_host::Machine;
use raft_host::simulation::{Mark, Remedy, Rng, Simulation};

use super::durable::{Behaviour, Database};
use super::in_memory::Chain;
use super::{Outcome, number, seeds};

fn bad<M: Machine<Output: Debug>, V: PartialEq + Debug>(
    simulation: Simulation<'_, M, V>,
) -> Simulation<'_, M, V> {
    simulation.bad_machines(true).command_versions(|command| 1 + u32::from(command[0] % 2))
}

fn chain() -> Simulation<'static, Chain, u64> {
    bad(Simulation::new(|_| Ok(Chain::default()), number, |chain: &Chain| chain.hash))
}

/// Runs either kind of machine, with one to three groups.
fn mixed(seed: u64) -> Outcome {
    let groups = [1, 2, 1, 2, 3][seed as usize % 5];
    if !seed.is_multiple_of(3) {
        return chain().groups(groups).simulate(seed);
    }
    database(seed).groups(groups).simulate(seed)
}

fn database(seed: u64) -> Simulation<'static, impl Machine<Output: Debug>, impl PartialEq + Debug> {
    let behaviour = [Behaviour::WritesEachBatch, Behaviour::WritesAtSync][seed as usize % 2];
    bad(Simulation::new(move |directory| Database::open(directory, behaviour), number, Database::state))
}

/// Returns a plan of this many random bytes, after the one that chooses the lasting fault.
fn input(lasting: u8, seed: u64, len: usize) -> String {
    let mut rng = Rng::with_seed(seed);
    [lasting].into_iter().chain((0..len).map(|_| rng.u8(..))).map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn correct_machines_pass_and_each_fault_and_each_remedy_occurs() {
    let mut reports: Vec<_> = (0..seeds(12)).map(|seed| mixed(seed).unwrap()).collect();
    // Reaching every mark takes minutes.
    if !cases::are_all() {
        return;
    }
    // Shorter runs try each lasting fault in turn, until all marks are reached.
    let mut more = 0..200;
    for &mark in Mark::ALL {
        while reports.iter().all(|report| report.count(mark) == 0) {
            let next = more.next().unwrap_or_else(|| panic!("never reached: {mark:?}"));
            reports.push(chain().replay(&input(next, next.into(), 400)).unwrap());
        }
    }
    assert!(reports.iter().any(|it| it.changes > 0 && it.installed > 0 && it.count(Mark::Repaired) > 0));
}

#[test]
fn a_wiped_node_bootstraps_no_group_again() {
    for seed in 0..cases::of(4) {
        let report = chain().groups(2).replay(&input(7, seed, 100)).unwrap();
        assert!(report.count(Mark::WipedDisk) > 0);
    }
}

#[test]
fn a_deleted_group_stays_deleted() {
    for seed in 0..cases::of(3) {
        let report = chain().groups(2).replay(&input(16, seed, 100)).unwrap();
        assert!(report.count(Mark::DeletedGroup) > 0);
        // Its machine keeps its files, which fit no log any more.
        database(seed).groups(2).replay(&input(16, seed, 100)).unwrap();
    }
}

#[test]
fn copies_and_recoveries_begin_no_second_history() {
    for (lasting, mark) in [(18, Mark::WitnessedCopy), (19, Mark::YieldedToRecovery), (20, Mark::Drill)] {
        for seed in 0..cases::of(4) {
            let (plan, groups) = (input(lasting, seed, 100), 1 + seed as usize % 2);
            let report = match seed % 3 {
                1 => database(seed).groups(groups).replay(&plan),
                _ => chain().groups(groups).replay(&plan),
            };
            assert!(report.unwrap().count(mark) > 0, "{mark:?}, seed {seed}");
        }
    }
}

#[test]
fn a_seed_determines_the_whole_run() {
    assert_eq!(mixed(6).unwrap(), mixed(6).unwrap());
}

#[test]
fn the_checks_fail_without_each_remedy() {
    for (remedy, lasting, len, words) in [
        (Remedy::Repair, 5, 500, "can't use its files"),
        (Remedy::Healing, 5, 300, "still has a damaged file"),
        (Remedy::LeaderPolicy, 0, 10, "got a slow disk"),
        (Remedy::LeaderPolicy, 2, 10, "got a hung state machine"),
        (Remedy::LeaderPolicy, 4, 10, "the preferred node 2 doesn't lead"),
        (Remedy::Health, 2, 10, "calls itself healthy"),
        (Remedy::Handshake, 7, 10, "a data directory that was replaced"),
        (Remedy::Handshake, 18, 10, "an older copy"),
        (Remedy::DivergenceDetection, 8, 10, "has diverged unnoticed"),
        (Remedy::DivergenceDetection, 9, 10, "has diverged unnoticed"),
    ] {
        let fails =
            |data: &String| chain().without(remedy).replay(data).is_err_and(|it| it.reason.contains(words));
        let data = (0..100).map(|seed| input(lasting, seed, len)).find(fails);
        chain().replay(&data.unwrap_or_else(|| panic!("not found without {remedy:?}: {words}"))).unwrap();
    }
}

/// Few random plans restore a copy at a harmful moment, so this one is staged.
#[test]
fn the_checks_fail_if_a_restored_copy_is_not_declared() {
    let (wait, write) = ("003f0000", "0112000000");
    let actions = [
        &wait.repeat(4),  // Node 2 becomes the leader.
        "000000010001",   // The disk of node 1 is copied.
        "02330300",       // Node 3 is partitioned.
        write,            // Only nodes 1 and 2 store this write.
        "00000301000407", // Node 1 is restored.
        "01330000",       // Node 2 crashes.
        "022b00",         // Node 3 returns.
        &wait.repeat(3),
    ];
    // Three nodes, of which node 2 is preferred. The seed chooses the commands and the delays.
    let plan = |seed: u16| format!("05{seed:04x}00030000000001{}", actions.concat());
    let fails = |plan: &String| chain().without(Remedy::Declaration).replay(plan).is_err();
    chain().replay(&(0..20).map(plan).find(fails).unwrap()).unwrap();
}

#[test]
fn the_calls_keep_their_promises() {
    for (lasting, len, mark) in [
        (12, 10, Mark::RetriedRead),
        (13, 10, Mark::RefusedForwarded),
        (14, 10, Mark::RefusedRollback),
        (15, 10, Mark::FailedApply),
        (15, 600, Mark::ForgottenClient),
        (15, 600, Mark::ReusedId),
    ] {
        let reports = (0..100).map(|seed| chain().replay(&input(lasting, seed, len)).unwrap());
        assert_eq!(reports.filter(|report| report.count(mark) > 0).take(4).count(), 4, "{mark:?}");
    }
}
