//! The methods that explain why a node doesn't lead, an index isn't committed, a peer is paused, or a read
//! waits.

use raft_core::{CampaignError, ReadMode, RoleKind, WhyNotCommitted, WhyNotLeader, WhyPaused, WhyReadWaits};

use crate::cluster::{Cluster, disk_with, figure_2};
use crate::helpers::*;

#[test]
fn why_not_leader_gives_the_reason() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], figure_2);
    let status = cluster.status(1);
    let ticks = status.election_timeout - status.election_elapsed;
    let why = |cluster: &Cluster, n| cluster.node(n).inspect().why_not_leader().map(|why| why.to_string());
    assert_eq!(
        why(&cluster, 1).unwrap(),
        format!("no leader is known; this node campaigns in {ticks} ticks")
    );
    assert!(matches!(
        cluster.node(4).inspect().why_not_leader(),
        Some(WhyNotLeader::CannotCampaign { reason: CampaignError::NotAVoter })
    ));
    cluster.isolate(3);
    cluster.campaign(1);
    assert_eq!(
        why(&cluster, 1).unwrap(),
        "this node is asking for votes: granted by [1], refused by [], no answer from [2, 3]"
    );
    cluster.settle();
    assert_eq!(why(&cluster, 1), None);
    assert_eq!(why(&cluster, 2).unwrap(), "node 1 leads");
}

#[test]
fn why_not_committed_gives_the_reason() {
    let mut cluster = Cluster::elected(3, figure_2);
    assert_eq!(cluster.node(1).inspect().why_not_committed(index(1)), None);
    assert_eq!(
        cluster.node(1).inspect().why_not_committed(index(9)),
        Some(WhyNotCommitted::BeyondLog { last: index(1) })
    );
    cluster.isolate(1);
    cluster.propose(1, "x").unwrap();
    let why = cluster.node(1).inspect().why_not_committed(index(2)).unwrap();
    assert_eq!(why, WhyNotCommitted::NotOnQuorum { have: ids(&[1]), lack: ids(&[2, 3]) });
    assert_eq!(why.to_string(), "durable on [1], not confirmed by [2, 3]");
}

#[test]
fn why_not_committed_names_a_missing_commit_group() {
    let mut cluster = Cluster::elected(3, figure_2);
    let zones = [(id(1), 1), (id(2), 1), (id(3), 2)];
    cluster.node_mut(1).set_commit_groups(Some(zones.into()));
    cluster.isolate(3);
    cluster.propose(1, "x").unwrap();
    let why = cluster.node(1).inspect().why_not_committed(index(2)).unwrap();
    assert_eq!(why, WhyNotCommitted::NotOnQuorum { have: ids(&[1]), lack: ids(&[2, 3]) });
    cluster.settle();
    let why = cluster.node(1).inspect().why_not_committed(index(2)).unwrap();
    assert_eq!(why, WhyNotCommitted::NotInTwoGroups { have: ids(&[1, 2]), lack: ids(&[3]) });
    assert_eq!(why.to_string(), "durable on [1, 2], but not in two commit groups, not confirmed by [3]");
    cluster.heal();
    cluster.rounds(2);
    assert_eq!(cluster.node(1).inspect().why_not_committed(index(2)), None);
}

/// Node 1 was just elected in term 3. Its entries 1 and 2 are from earlier terms, and nothing is committed.
fn just_elected() -> Cluster {
    let mut cluster = Cluster::from_disks([(1, disk_with(&[1, 2, 3], &[1, 2], 0))], figure_2);
    cluster.campaign(1);
    cluster.step(message(2, 1, 3, granted())).unwrap();
    assert_eq!((cluster.role(1), cluster.last(1)), (RoleKind::Leader, 3));
    cluster
}

#[test]
fn why_not_committed_explains_entries_of_earlier_terms() {
    let mut cluster = just_elected();
    cluster.step(message(2, 1, 3, accepted(2))).unwrap();
    let why = cluster.node(1).inspect().why_not_committed(index(2)).unwrap();
    assert_eq!(why, WhyNotCommitted::OfEarlierTerm { first_of_term: index(3) });
    assert_eq!(
        why.to_string(),
        "the entry is from an earlier term and will be committed together with index 3"
    );
    cluster.step(message(2, 1, 3, accepted(3))).unwrap();
    assert_eq!(cluster.node(1).inspect().why_not_committed(index(2)), None);
}

#[test]
fn why_paused_gives_the_reason() {
    let mut cluster = Cluster::elected(3, |config| {
        figure_2(config);
        config.max_inflight_messages = 2;
    });
    assert_eq!(cluster.node(1).inspect().why_paused(id(2)), None);
    assert_eq!(cluster.node(1).inspect().why_paused(id(9)), Some(WhyPaused::UnknownPeer));
    assert_eq!(cluster.node(2).inspect().why_paused(id(1)), Some(WhyPaused::NotLeader));
    cluster.isolate(2);
    cluster.propose_all(1, &["a", "b", "c"]);
    assert!(matches!(
        cluster.node(1).inspect().why_paused(id(2)),
        Some(WhyPaused::WindowFull { messages: 2, .. })
    ));
    cluster.node_mut(1).report_unreachable(id(2));
    assert_eq!(cluster.node(1).inspect().why_paused(id(2)), None, "no probe is sent yet");
    cluster.propose(1, "d").unwrap();
    let why = cluster.node(1).inspect().why_paused(id(2)).unwrap();
    assert_eq!(why, WhyPaused::ProbeUnanswered { next: index(2) });
    assert_eq!(why.to_string(), "the probe at index 2 isn't answered yet");
}

#[test]
fn why_read_waits_gives_the_reason() {
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.read(1, "r", ReadMode::Quorum).unwrap();
    let round = WhyReadWaits::Round { answered: ids(&[1]), silent: ids(&[2, 3]) };
    assert_eq!(cluster.node(1).inspect().why_read_waits(b"r"), Some(round));
    assert_eq!([1, 2].map(|n| cluster.node(n).inspect().pending_reads()), [1, 0]);
    assert_eq!(cluster.node(1).inspect().why_read_waits(b"other"), None);
    cluster.settle();
    assert_eq!(cluster.node(1).inspect().why_read_waits(b"r"), None);

    cluster.read(2, "f", ReadMode::Quorum).unwrap();
    assert_eq!(
        cluster.node(2).inspect().why_read_waits(b"f"),
        Some(WhyReadWaits::LeaderAsked { leader: Some(id(1)) })
    );

    let mut cluster = just_elected();
    cluster.read(1, "early", ReadMode::Quorum).unwrap();
    let why = WhyReadWaits::FirstCommitOfTerm { first_of_term: index(3) };
    assert_eq!(cluster.node(1).inspect().why_read_waits(b"early"), Some(why));
    assert_eq!(cluster.node(1).inspect().why_read_waits(b"other"), None);
}
