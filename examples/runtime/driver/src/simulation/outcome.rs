//! The result of a simulation.

use std::fmt;

/// The result of a step of a simulation. The error says what went wrong.
pub(super) type Check<T = ()> = Result<T, String>;

/// The counts of a simulation that found nothing wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The commands that took effect.
    pub commands: u64,
    /// The writes that returned an output.
    pub acknowledged: u64,
    /// Those of them that a follower had forwarded.
    pub forwarded: u64,
    /// Those of them that repeated the output of an earlier `write_once`.
    pub repeated: u64,
    /// The writes that failed with the promise that they are never applied.
    pub never_applied: u64,
    /// The writes whose outcome was reported as unknown.
    pub unknown: u64,
    /// The confirmed reads.
    pub reads: u64,
    /// The crashes.
    pub crashes: u64,
    /// The starts at which a machine on disk was ahead of the stored commit index.
    pub starts_ahead: u64,
    /// The snapshots that nodes received and installed.
    pub installed: u64,
    /// The committed changes of the voters or learners.
    pub changes: u64,
    /// The commands that were drawn for clients, but skipped because the machine's `check` refused them. If
    /// your `command` returns only valid ones, assert that this is zero.
    pub refused_by_check: u64,
    marks: Counts,
}

/// A count for each mark. Arrays of this length have no default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counts([u64; Mark::ALL.len()]);

impl Default for Counts {
    fn default() -> Counts {
        Counts([0; Mark::ALL.len()])
    }
}

impl Report {
    /// Returns how often a fault or a remedy has occurred.
    pub fn count(&self, mark: Mark) -> u64 {
        self.marks.0[mark as usize]
    }

    pub(super) fn add(&mut self, mark: Mark) {
        self.marks.0[mark as usize] += 1;
    }
}

macro_rules! marks {
    ($(#[$doc:meta] $name:ident,)*) => {
        /// A coverage mark: a fault or a remedy that a [`Report`] counts.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Mark {
            $(#[$doc] $name,)*
        }

        impl Mark {
            /// All marks.
            pub const ALL: &[Mark] = &[$(Mark::$name),*];
        }
    };
}

marks! {
    /// A power failure during a write has lost unsynced sectors.
    TornWrite,
    /// A write has found no space, and was repeated.
    NoSpace,
    /// The links of a node have passed heartbeats, but no entries.
    LostLargePackets,
    /// An idle group has stopped its clock.
    FellAsleep,
    /// A command was committed while a member wasn't upgraded.
    OldMember,
    /// A command of the latest version was committed.
    NewCommand,
    /// A node that was rolled back has refused to run.
    RefusedRollback,
    /// A leader has refused a forwarded command.
    RefusedForwarded,
    /// A `write_once` has expired, because the group had forgotten clients.
    ForgottenClient,
    /// A `write_once` was refused, because another command had used its id.
    ReusedId,
    /// A read has succeeded after a change of the leader had failed an attempt.
    RetriedRead,
    /// A node has refused reads and backups after an error or a panic in `apply`.
    FailedApply,
    /// A bit has flipped in a file of a running node.
    FlippedWhileRunning,
    /// A node has started with a flipped bit.
    FlippedAtStart,
    /// A node has started with a truncated file.
    TruncatedFile,
    /// A node has started without one of its files.
    MissingFile,
    /// A node has lost all of its files.
    WipedDisk,
    /// A node was restored from a copy, which was declared.
    DeclaredCopy,
    /// A node was restored from a copy, which wasn't declared.
    UndeclaredCopy,
    /// Such a copy has been repaired without a lost write, because a peer had seen a later state.
    WitnessedCopy,
    /// The nodes of a lost cluster have returned after its recovery, and have elected no leader.
    YieldedToRecovery,
    /// A recovered node hasn't begun its cluster, because a member had one.
    RefusedRecovery,
    /// A cluster has kept serving beside a drill on one of its nodes.
    Drill,
    /// A node has applied another command than the others.
    OtherState,
    /// A running node has replaced a damaged file.
    Healed,
    /// A node has set its files aside.
    Repaired,
    /// Damaged nodes without a healthy majority have left their files in place.
    KeptLastCopy,
    /// A data directory that was replaced has been kept out of the cluster.
    RefusedOldDisk,
    /// A node has computed the digest of its state.
    Digest,
    /// A node has stopped because its log has diverged.
    OtherLogFound,
    /// A node has stopped because of its digest.
    OtherStateFound,
    /// Leadership has left a node with a slow disk.
    LeftSlowDisk,
    /// Leadership has left a node with a full disk.
    LeftFullDisk,
    /// Leadership has left a node whose state machine hangs.
    LeftHungMachine,
    /// Leadership has stayed while all disks were slow.
    StayedWhileAllSlow,
    /// Leadership has returned to the preferred node.
    ReturnedToPreferred,
    /// A node that called itself healthy has served a write and a read in time.
    HealthyServed,
    /// A node has reported a problem instead.
    Unhealthy,
    /// A node was stopped because the cluster's health allowed that.
    StoppedSpareNode,
    /// A process was suspended for several election timeouts.
    Suspended,
    /// A group was deleted.
    DeletedGroup,
    /// A node has stopped because it had bootstrapped a second cluster.
    SecondClusterFound,
    /// A node that was bootstrapped with another list has joined the cluster.
    StrayBootstrap,
    /// A healthy cluster has refused a write because of overload.
    Overloaded,
    /// A follower has committed an entry before its leader.
    FollowerCommittedFirst,
    /// A follower has done so while another voter ran without `commit_on_followers`.
    FollowerCommittedAmongOthers,
    /// A follower has acknowledged a write that its leader hadn't committed yet.
    AcknowledgedBeforeLeader,
}

/// A simulation that found a bug. Print it to see what happened, and how to repeat it.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed, or `None` for a run from bytes.
    pub seed: Option<u64>,
    /// The description of what went wrong.
    pub reason: String,
    /// The last events before that, each with its simulated time.
    pub trail: Vec<String>,
    /// The requests and faults that the failure needs, for [`replay`](super::replay).
    pub plan: String,
}

impl Failure {
    pub(super) fn of(reason: String) -> Failure {
        Failure { seed: None, reason, trail: Vec::new(), plan: String::new() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.reason)?;
        if !self.trail.is_empty() {
            writeln!(f, "The last events:\n{}\n", self.trail.join("\n"))?;
        }
        if !self.plan.is_empty() {
            writeln!(f, "To keep this case in a test, with your three functions or your `Simulation`:")?;
            writeln!(f, "replay({:?}, open, command, view).unwrap();\n", self.plan)?;
        }
        match self.seed {
            Some(seed) => write!(f, "To repeat this run, call `simulate` with seed {seed}."),
            None if self.plan.is_empty() => Ok(()),
            None => write!(f, "To repeat this run, call `simulate_bytes` with the same bytes."),
        }
    }
}

/// Prints the same text as `Display`, so that `unwrap` and `?` in a test are readable.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}
