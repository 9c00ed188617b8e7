//! The duties of an event loop.

use std::fmt;

macro_rules! duties {
    ($($variant:ident $name:literal $rule:literal)*) => {
        /// A duty of an event loop. It displays as its name in the checklist, `raft_core::guide::duties`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Duty {
            $(#[doc = $rule] $variant,)*
        }

        impl Duty {
            /// All duties, in the order of the checklist.
            pub const ALL: &[Duty] = &[$(Duty::$variant),*];

            /// Returns what the loop must do.
            pub fn rule(self) -> &'static str {
                match self {
                    $(Duty::$variant => $rule,)*
                }
            }
        }

        impl fmt::Display for Duty {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Duty::$variant => $name,)*
                })
            }
        }
    };
}

duties! {
    NewSeed "new-seed"
        "Give the node a new random seed at each start."
    BootstrapOnce "bootstrap-once"
        "Name the initial voters only in a new cluster. Start any other empty disk without members, and \
         don't vouch for it."
    RestoreAtStart "restore-at-start"
        "Start with the whole state of the stored snapshot, and set `Config::applied` to its index."
    StoreMembers "store-members"
        "Store the initial voters, and with each snapshot the members at its index. Start with them."
    DropTornWrite "drop-torn-write"
        "At a start, remove an incomplete write from the end of the log."
    RefuseDamage "refuse-damage"
        "Don't start from a damaged file, except for the log's last write. Treat the disk as lost."
    SyncAtStart "sync-at-start"
        "At a start, sync the files and their directory, because a killed process may not have done so."
    StoreHardState "store-hard-state"
        "Store all of `hard_state`: `term`, `vote`, `commit` and `catching_up`."
    StoreEntries "store-entries"
        "Store all `entries`, and make them readable in the `Storage` before you call `advance`."
    TruncateConflicts "truncate-conflicts"
        "Let `entries` replace the whole log from their first index on."
    StoreSnapshot "store-snapshot"
        "Store a received `snapshot`, and let it replace the whole log."
    WriteInOrder "write-in-order"
        "Write a `Ready` atomically, or its `steps()` in order, each hard state and snapshot atomically."
    Sync "sync"
        "Sync each write that has `must_sync`. Sync a file before you rename it, and the directory after \
         you create or rename a file."
    PersistBeforeSend "persist-before-send"
        "Send `persisted_messages` only when their `Ready` is durable."
    StopOnWriteError "stop-on-write-error"
        "Stop the node if a write or a sync fails. Don't repeat the sync."
    Drive "drive"
        "Call `tick` and `step`, take each `Ready`, and send its `messages` and `persisted_messages`."
    Advance "advance"
        "Acknowledge each `Ready` with `advance`, and stop if that fails."
    StopOnFatalError "stop-on-fatal-error"
        "Stop the node if an error of `step` is fatal, and continue after any other."
    RestoreSnapshot "restore-snapshot"
        "Restore the whole state from a received `snapshot`, before you apply any later entry."
    ApplyCommitted "apply-committed"
        "Apply each of the `committed_entries` once, in order, and no other entry."
    ApplyConfChange "apply-conf-change"
        "Pass each committed membership change to `apply_conf_change`."
    ProvideSnapshot "provide-snapshot"
        "Take a snapshot for the `Storage` to return when `snapshot_needed` is set."
    CompactSafely "compact-safely"
        "Remove only entries that a durable snapshot covers, and keep the hard state and the later entries \
         throughout."
    MatchWrites "match-writes"
        "Report a write as done only when an entry with its index and term is committed, and as failed only \
         if it never can be."
    AnswerWrites "answer-writes"
        "Reply to each write, also if a new leader drops it or a snapshot hides its outcome."
    RecogniseRepeats "recognise-repeats"
        "Let a command that a client repeats take effect once."
    ConfirmReads "confirm-reads"
        "Serve a read only when `read_index` has confirmed it and its index is applied."
    AnswerReads "answer-reads"
        "Reply to each read or repeat it, also if it is among the `dropped_reads`."
}

/// The evidence against a loop.
#[derive(Clone, Debug)]
pub(super) struct Neglect {
    /// `None` if the evidence alone points to no duty.
    pub(super) duty: Option<Duty>,
    pub(super) what: String,
}

pub(super) type Verdict<T = ()> = Result<T, Neglect>;

impl Neglect {
    /// Names a duty, whichever was named before.
    pub(super) fn blame(self, duty: Duty) -> Neglect {
        Neglect { duty: Some(duty), ..self }
    }

    /// Puts the circumstances before the evidence.
    pub(super) fn when(self, circumstances: impl fmt::Display) -> Neglect {
        Neglect { what: format!("{circumstances} {}", self.what), ..self }
    }
}

/// Returns a [`Neglect`] of the duty, with formatted evidence, unless the condition holds.
macro_rules! require {
    ($condition:expr, $duty:expr, $($evidence:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(super::duty::Neglect { duty: $duty.into(), what: format!($($evidence)+) });
        }
    };
}
pub(super) use require;
