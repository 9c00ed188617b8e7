//! Uses the public items of commit e958010 that no program of that commit uses: see `.ci/released-programs`.
//! Together they cover the whole public interface of that commit, with which this program compiles, too.

use bytes::Bytes;
use raft_core::quorum::{JointQuorum, MajorityQuorum};
use raft_core::{
    ConfState, Configuration, EntryBatches, EntryBatchesIter, Index, MemoryStorage, NodeId, PeerState,
    RawNode, SnapshotStatus, Term,
};
use raft_host::disk::snapshot::{SnapshotReader, SnapshotState, SnapshotWriter};
use raft_host::disk::{self, LogWriter};
use raft_host::driver::{DiskWrite, Driver, ElectionTimer, Sleep, SnapshotJob};
use raft_host::{PeerLink, StateMachine};
use raft_kv::machine::{Machine, Versioned};
use raft_proto::{ConfChange, ConfChangeV2, Entries, Payload};
use raft_sim::cluster::{CrashPoint, LogModel, LogRecord, Node, NodeOptions, Raw, windows_of};
use raft_sim::coverage::{Coverage, Mark};
use raft_sim::disk::{Disk, ReadFault};
use raft_sim::members::Members;
use raft_sim::network::{Links, NetworkConditions, Summary};
use raft_sim::oracle::{Clients, Oracle, Seen};
use raft_sim::parts::{Own, Parts};
use raft_sim::storage_suite::{Expected, StorageUnderTest};
use raft_sim::store::Store;

/// Checks that an enum has these variants.
macro_rules! has {
    ($enum:path: $($variant:ident)+) => {{
        type It = $enum;
        let _ = |it: &It| matches!(it, $(It::$variant { .. })|+);
    }};
}

/// Checks that threads can share a type, and that it survives a panic.
fn shared<T: Send + Sync>() {}
fn unwinds<T: std::panic::UnwindSafe>() {}

fn main() {
    shared::<(RawNode<MemoryStorage>, raft_core::Ready, raft_core::Status, raft_core::Config)>();
    shared::<(Driver<Machine, MemoryStorage>, raft_host::Host<Machine>, raft_host::Status, raft_host::Options)>(
    );
    shared::<(disk::LogReader, disk::LogWriter, disk::SnapshotStore, Machine)>();
    unwinds::<raft_host::Recording>();
    let _ = (core, proto, host::<Machine>, disk_of_host, kv);
    let _ = (cluster::<Own>, simulated_disk::<()>, oracle, clients, storage::<()>, network);
    has!(raft_core::ConfigError: AppliedOutOfRange DriftLeavesNoLease ElectionNotAboveHeartbeat
        ElectionTooLong LeaseNeedsCheckQuorum NoSnapshotRetry NothingInFlight NothingUncommitted);
    has!(raft_core::Inconsistency: LastBeforeFirst MoreThanAsked NothingForRange SnapshotForOthers
        SnapshotTooOld);
    has!(raft_core::StepError: ProposalOfLeadersOwn);
    has!(raft_core::Violation: CursorsOutOfOrder LeaderWithoutOwnVote MatchBeyondLog MatchNotBelowNext
        NotDurableAndForgotten ProgressIsNotOfMembers ReadyOverlooked SleepsTooLong WindowExceeded);
    has!(raft_core::WhyNotCommitted: NotTold);
    has!(raft_core::WhyNotLeader: Follows WillCampaign);
    has!(raft_core::WhyPaused: SnapshotOnItsWay);
    has!(raft_host::Fatal: UnknownCommand);
    has!(raft_host::StartError: Core Thread);
    has!(raft_host::disk::Corruption: LastBelowCommit MissingEntry TermOutOfOrder);
    has!(raft_host::disk::WriteRefusal: SnapshotOutdated);
    has!(raft_host::disk::snapshot::SnapshotError: BadDescriptor UnknownVersion);
    has!(raft_kv::command::CommandError: BadFlag ClientIdLength TrailingBytes UnknownTag
        UnknownVersion);
    has!(raft_kv::machine::RestoreError: BadRecord NotAMachine UnknownVersion WrongCounts);
    has!(raft_sim::Fault: CorruptDisk Echo LeaseRace Mend NetworkConditions Outage Partition Rivals
        Stranded Stuck);
    has!(raft_sim::cluster::CrashPoint: Released Taken);
    has!(raft_sim::coverage::Mark: AppendBeforeCommit AppliedAhead AutoLeft CallerBusy CampaignIgnored
        CandidateFollows CandidateTriesAgain ChangeImpossible ChangeInJoint ChangeRefused CommitLearned
        CommitOfEarlierTerm CrashAfterWrite CrashBeforeAdvance CrashBeforeApply CrashBeforeWrite
        CrashInJoint CrashWithSnapshot Demoted Deposed DiskCorrupt DiskReplaced Echo ElectedAlone
        ElectedInJoint ElectedUnapplied ElectedWithTail GrantToLeader JointEntered LateAck LateCommit
        LateGrant LateReply LeaderRemoved LeaseRace LedAgain LeftExplicitly LimitReached LossNoticed
        OldAppend PreVoteLost Promoted ProposalForwarded ProposalLost QuorumLost ReadByLease
        ReadByQuorum ReadDropped ReadEarly ReadFailed ReadForwarded ReadTimedOut ReadWaits Readmitted
        Reconfigured Removed Renewed RestartedAhead RestartedUnapplied Rivals SentTwice SnapshotDemotes
        SnapshotInJoint SnapshotKnown SnapshotLost SnapshotOld SnapshotToNewcomer SnapshotTwice
        SnapshotWhileApplying SnapshotWithTail Straggler Stranded StrangerAnswers TailReplaced
        ThreeVersions TimeoutNowLate TransferDone TransferRefusesProposal TransferSuperseded
        TransferTargetRemoved TransferTimedOut TransferWaits TwoLeaders VoteRefused VoterWiped
        WriteHalved WriteLost WriteVoided);
    has!(raft_sim::invariant::Invariant: Addressing AppliedBeforeCampaign CampaignRules CheckQuorum
        CommitWithinAppend ConfigurationAgreement CurrentTermCommit CursorOrder ElectionQuorum
        ElectionRestriction ElectionSafety HeartbeatContents HonestPeers InflightWindow
        InternalConsistency LeaderAppendOnly LeaderCompleteness LeaderElected LeaderStability
        LeadersCommit LeadershipTransfer LeaseExclusivity LogMatching MatchAccuracy MessageBound
        Monotonicity NoPanic PersistBeforeSend PreVotePurity QuorumMatch QuorumOverlap Reconfiguration
        Simulation SnapshotRequest StorageContract UncommittedBytes UnreachablePeer VotersCampaign
        VotingLeader);
    has!(raft_sim::network::Kind: AppendReply);
    has!(raft_sim::oracle::Cause: Configured);
}

fn core(joint: &JointQuorum, majority: &MajorityQuorum, id: NodeId, change: &ConfChangeV2) {
    let _: [bool; 4] = [
        joint.is_blocking(|id| id.get() == 1),
        joint.is_group_quorum(|id| Some(id.get())),
        joint.is_only(id),
        joint.is_quorum(|id| id.get() == 1),
    ];
    let _: bool = majority.is_group_quorum(|id| Some(id.get()));
    if let Ok(configuration) = Configuration::from_conf_state(&ConfState::default()) {
        let _: (bool, Vec<NodeId>) = (configuration.leaves_by_itself(), configuration.renewed_by(change));
    }
    let _: for<'a> fn(&'a EntryBatches) -> EntryBatchesIter<'a> = EntryBatches::iter;
}

fn proto(change: &ConfChange, entries: &Entries, payload: &Payload) {
    let _: ConfChangeV2 = change.to_v2();
    let _: [bool; 2] = [entries.has_conf_change(), payload.is_conf_change()];
}

fn host<M: StateMachine>(driver: &mut Driver<M, MemoryStorage>, id: NodeId, link: &PeerLink) {
    let _: Option<(&ConfState, &raft_host::Book)> = driver.changed_members();
    let _: (bool, Option<Index>, u32) = (driver.is_asleep(), driver.kept_after(), driver.max_missed_ticks());
    driver.snapshot_damaged();
    driver.snapshot_sent(id, true);
    let sleep = Sleep { term: Term::ZERO, last: Index::ZERO };
    let Sleep { term: _, last: _ } = sleep;
    let ElectionTimer { elapsed, timeout } = ElectionTimer { elapsed: 1, timeout: 2 };
    let _: u64 = link.messages_dropped + u64::from(elapsed + timeout);
    if let Some(SnapshotJob { book: _, metadata: _, write: _ }) = driver.due_snapshot() {}
    if let Ok(Some(work)) = driver.work()
        && let Some(DiskWrite { batch: _, messages: _, number: _, sync: _ }) = work.write
    {}
}

fn disk_of_host(writer: &LogWriter, state: &SnapshotState, _: &SnapshotReader, _: &SnapshotWriter) {
    let _: Result<(disk::Disk, disk::Identity), disk::DiskError> = disk::Disk::open_existing("data");
    let _: (Result<(), disk::DiskError>, bool) = (writer.fill_reserve(), writer.release_reserve());
    let _: &Bytes = state.attachment();
    let _ = disk::Options { reserve_bytes: 1, ..disk::Options::default() };
}

fn kv(found: Versioned) -> (Bytes, Index, [usize; 2]) {
    let Versioned { value, modified } = found;
    (value, modified, [raft_kv::command::MAX_KEY, raft_kv::machine::MAX_SESSION_BYTES])
}

fn cluster<P: Parts>(node: &mut Node<P>, raw: &Raw<P>) {
    let _ = (&node.crash_point, &node.last_hard_state, node.lossy, &node.second_group, &node.to_apply);
    let _: (u32, u64) = windows_of(raw.config());
    let _ = (Node::<P>::has_full_standing, Node::<P>::is_async, Node::<P>::is_forgetful);
    let _ = (Node::<P>::is_recovering, Node::<P>::make_snapshot_if_due, Node::<P>::make_wanted_snapshot);
    let _ = (Node::<P>::may_count_on, Node::<P>::pack, Node::<P>::unpack, Node::<P>::wipe_disk);
    let NodeOptions { advances: _, config: _, durable_machine: _, keep_entries: _, page: _, .. } =
        node.options;
    let _ = (node.options.snapshot_every, node.options.tick_every);
}

fn simulated_disk<S: Store>(disk: &Disk<S>) {
    disk.fail_reads(1, ReadFault::Error);
    let _ =
        (Disk::<S>::check_reads, Disk::<S>::complete_one, Disk::<S>::give_at_most, Disk::<S>::keep_snapshot);
    let _ = (Disk::<S>::lose_vote, Disk::<S>::newest_snapshot, Disk::<S>::queued_snapshot);
    let _ = (Disk::<S>::snapshots_asked, Disk::<S>::submit, Disk::<S>::take_wants_snapshot);
    let _ = (Disk::<S>::take_was_fetching, Disk::<S>::write_now);
}

fn oracle(oracle: &Oracle, raw: &RawNode<MemoryStorage>, _: &Seen) {
    let _ = (Oracle::after_event::<Own>, Oracle::after_step::<Own>, Oracle::before_step::<Own>);
    let _ = (Oracle::changed_at, Oracle::changes_made, Oracle::newest_members, Oracle::on_call::<Own>);
    let _ = (Oracle::on_durable::<Own>, Oracle::on_outcome, Oracle::on_ready::<Own>, Oracle::on_restored);
    let _ =
        (Oracle::on_send::<Own>, Oracle::on_tick::<Own>, Oracle::on_timeout_set, Oracle::on_transfer_asked);
    let _ = oracle.on_proposed(raw, 1);
    let _ = Oracle::on_report(raw, raw.id(), PeerState::Probe, SnapshotStatus::Failed);
    let record = LogRecord { chain: 1, is_change: false, payload: 2, term: Term::ZERO };
    let _: LogModel = LogModel::starting_after(Index::ZERO, record);
    let _: u64 = raft_sim::hash::entry_hash(&raft_core::Entry::normal(Term::ZERO, Index::ZERO, Bytes::new()));
    let _ = (Members::is_apart_from, Members::is_quorum, Members::of_state, Members::renewed_by);
}

fn clients(coverage: &Coverage) {
    let _ = (Clients::give_up_all, Clients::into_operations, Clients::next_command, Clients::next_context);
    let _ = (Clients::on_confirmed, Clients::on_crash, Clients::on_dropped);
    coverage.hit(Mark::Echo);
    coverage.hit_if(true, Mark::Echo);
}

fn storage<S: Store>(store: &S, stored: &MemoryStorage, expected: &Expected) {
    let _: Result<(), String> = store.compare_end(stored);
    let _: &ConfState = expected.at_first;
}

fn network(links: &Links, summary: Summary) -> (bool, CrashPoint) {
    let calm = NetworkConditions { loss: 0, max_delay: 1, min_delay: 1, repetition: 0, straggler: 0 };
    let Summary { from: _, granted, kind: _, term: _ } = summary;
    (granted && links.is_cut(0, 1) && calm.loss == 0, CrashPoint::Taken)
}

fn fetched(storage: &mut impl StorageUnderTest) {
    storage.wait_until_fetched();
}
