//! Each option of a call keeps its promise in every combination with the others.

use raft_host::{Consistency, LinkFault, ProposeError, ReadError, ReadOptions, RequestId, WriteOptions};

use super::*;

const DEADLINE: u64 = 1;
const SINGLE_ATTEMPT: u64 = 1 << 1;
const FAIL_FAST: u64 = 1 << 2;
// Only for reads.
const ALLOW_INCOMPLETE: u64 = 1 << 3;
// Only for writes.
const ID: u64 = 1 << 3;
const IDEMPOTENT: u64 = 1 << 4;
const LEADERLESS_TIMEOUT: u64 = 1 << 5;
const NUMBER: u64 = 1 << 6;

const BRIEFLY: Duration = Duration::from_millis(1);

/// Returns this set of options. A deadline is `time` away.
fn write_options(set: u64, node: &Host<InMemory>, time: Duration) -> WriteOptions {
    let has = |option| set & option != 0;
    let mut options = WriteOptions::new()
        .single_attempt(has(SINGLE_ATTEMPT))
        .fail_fast(has(FAIL_FAST))
        .idempotent(has(IDEMPOTENT));
    if has(DEADLINE) {
        options = options.deadline(tokio::time::Instant::now() + time);
    }
    if has(ID) {
        options = options.id(RequestId { client: set, serial: 1, since: node.applied_index() });
    }
    if has(LEADERLESS_TIMEOUT) {
        options = options.leaderless_timeout(Duration::MAX);
    }
    if has(NUMBER) {
        options = options.number(node.next_write());
    }
    options
}

fn read_options(set: u64, consistency: Consistency, time: Duration) -> ReadOptions {
    let has = |option| set & option != 0;
    let options = ReadOptions::new(consistency)
        .single_attempt(has(SINGLE_ATTEMPT))
        .fail_fast(has(FAIL_FAST))
        .allow_incomplete(has(ALLOW_INCOMPLETE));
    if has(DEADLINE) { options.deadline(tokio::time::Instant::now() + time) } else { options }
}

/// Starts a cluster in which no snapshot hides the outcome of a write.
async fn without_snapshots(voters: usize) -> (Site, Vec<Host<InMemory>>) {
    let site = Site::new(voters).await.with(|it| it.snapshot_every = 10_000);
    let nodes = site.run().await;
    (site, nodes)
}

#[tokio::test]
async fn only_the_handle_decides_on_forwarding_and_only_the_id_on_repetition() {
    let (_site, nodes) = without_snapshots(2).await;
    let [leader, follower] = [0, 1].map(|at| nodes[at].clone().without_forwarding());
    let mut count = 0;
    for set in 0..2 * NUMBER {
        let options = write_options(set, &leader, LIMIT);
        let write = async |node: &Host<InMemory>| node.write_with("+1", options).await.map(|it| it.output);
        let refusal = WriteError::NotProposed(ProposeError::NotLeader { leader: id(1) });
        assert_eq!(write(&follower).await, Err(refusal), "{options:?}");
        count += 1;
        assert_eq!(write(&leader).await, Ok(count), "{options:?}");
        count += u64::from(set & ID == 0);
        assert_eq!(write(&nodes[1]).await, Ok(count), "{options:?}");
    }
    for set in 0..2 * ALLOW_INCOMPLETE {
        count = leader.write("+1").await.unwrap();
        for consistency in [Linearizable, Consistency::Lease, Stale] {
            let options = read_options(set, consistency, LIMIT);
            assert_eq!(follower.read_with(options, InMemory::count).await, Ok(count), "{options:?}");
        }
    }
}

#[tokio::test]
async fn without_a_leader_a_deadline_or_a_single_attempt_ends_each_call() {
    let site = Site::new(2).await.with(|it| it.timeout = 2 * LIMIT);
    let node = site.start::<InMemory>(1).await;
    for set in (0..2 * NUMBER).filter(|set| set & (DEADLINE | SINGLE_ATTEMPT) != 0) {
        // A single attempt goes to the event loop, which needs time to refuse it.
        let options = write_options(set, &node, if set & SINGLE_ATTEMPT == 0 { BRIEFLY } else { LIMIT });
        let refused = soon(node.write_with("+1", options)).await;
        assert_eq!(refused, Err(WriteError::NotProposed(ProposeError::NoLeader)), "{options:?}");
    }
    for set in (0..2 * ALLOW_INCOMPLETE).filter(|set| set & (DEADLINE | SINGLE_ATTEMPT) != 0) {
        for consistency in [Linearizable, Consistency::Lease] {
            let refused = soon(node.confirm_with(read_options(set, consistency, BRIEFLY))).await;
            assert!(matches!(refused, Err(ReadError::NoLeader | ReadError::TimedOut)), "{set:b}");
        }
        let stale = soon(node.confirm_with(read_options(set | DEADLINE, Stale, BRIEFLY))).await;
        assert_eq!(stale.is_ok(), set & ALLOW_INCOMPLETE != 0, "{set:b}");
    }
}

#[tokio::test]
async fn a_deposed_leader_without_forwarding_never_overwrites_its_successor() {
    let (site, nodes) = without_snapshots(3).await;
    stop(nodes).await;
    // Node 1 doesn't notice its partition, and the others replace it.
    let old = site.start::<InMemory>(1).await.without_forwarding();
    let mut nodes = vec![old.clone()];
    for number in [2, 3] {
        nodes.push(site.start_with(number, electing).await);
    }
    until("the transfer", async || {
        let _ = nodes[1].transfer(Some(id(1)), tokio::time::Instant::now() + Duration::from_secs(2)).await;
        old.view().role == RoleKind::Leader
    })
    .await;
    let links = [(1, 2), (2, 1), (1, 3), (3, 1)].map(|(from, to)| ((id(from), id(to)), LinkFault::Cut));
    nodes.iter().for_each(|node| node.set_link_faults(links.into_iter().collect()));
    let mut writes = tokio::task::JoinSet::new();
    for set in 0..2 * NUMBER {
        let (old, options) = (old.clone(), write_options(set, &old, Duration::from_secs(5)));
        writes.spawn(async move { old.write_with("+1", options).await });
    }
    // These entries replace all of the old leader's.
    count_to(&nodes[1], 2 * NUMBER).await;
    nodes.iter().for_each(|node| node.set_link_faults(Default::default()));
    assert_eq!(writes.join_all().await.into_iter().find_map(Result::ok), None);
}

#[tokio::test]
async fn the_longest_timeout_sets_no_limit() {
    let site = Site::new(2).await.with(|it| it.timeout = Duration::MAX);
    let nodes = site.run::<InMemory>().await;
    assert_eq!(
        soon(nodes[1].write_once(RequestId { client: 1, serial: 1, since: raft_host::Index::ZERO }, "+1"))
            .await,
        Ok(1)
    );
    assert_eq!(soon(nodes[1].read(Linearizable, InMemory::count)).await, Ok(1));
    let _third = site.start::<InMemory>(3).await;
    soon(nodes[1].add_voter(id(3), site.addr(3))).await.unwrap();
    soon(nodes[1].administer("remove 3".parse().unwrap()).into_future()).await.unwrap();
}
