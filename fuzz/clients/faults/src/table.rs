//! The rows and their outcomes, and the limits for raft-kv.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The longest pause that raft-kv may cause, in seconds.
const MAX_PAUSE: f64 = 5.0;
/// The same if only large packets are lost. The core gives way within five election timeouts, and a client
/// may need one more timeout of its own after the election.
const MAX_STALL: f64 = 7.0;
/// The time in which raft-kv must replace a slow or stuck leader, in seconds.
const MAX_SUCCESSION: f64 = 15.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Fault {
    FlippedBit,
    DamagedFile,
    TruncatedFile,
    MissingFile,
    SlowSyncs,
    HungMachine,
    DeclaredCopy,
    UndeclaredCopy,
    WipedDisk,
    FullDisk,
    Pause,
    OneWayOut,
    OneWayIn,
    LargePackets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Role {
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum System {
    RaftKv,
    Etcd,
}

/// One system's half of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Case {
    pub(crate) fault: Fault,
    pub(crate) role: Role,
    pub(crate) system: System,
}

impl Case {
    /// Returns whether the leader stays in contact, although another node would lead better.
    pub(crate) fn needs_successor(&self) -> bool {
        self.role == Role::Leader && matches!(self.fault, Fault::SlowSyncs | Fault::HungMachine)
    }

    pub(crate) fn is_possible(&self) -> bool {
        (self.system, self.fault) != (System::Etcd, Fault::DeclaredCopy)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} on the {}", name(&self.system), name(&self.fault), name(&self.role))
    }
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The number of acknowledged writes that a serving node lacks at the end.
    pub(crate) lost: usize,
    /// The longest time between two acknowledgements on another node, in seconds.
    pub(crate) pause: f64,
    pub(crate) manual_steps: usize,
    /// The time until another node led in place of a slow or stuck leader, in seconds.
    pub(crate) succession: Option<f64>,
    /// Whether the node with the other history stopped serving and said why, if there were two histories.
    pub(crate) detected: Option<bool>,
    /// The directory with the servers' data and logs.
    pub(crate) dir: String,
}

impl Outcome {
    /// Returns the first limit that raft-kv exceeds.
    pub(crate) fn violation(&self, case: Case) -> Option<String> {
        let max_pause = if case.fault == Fault::LargePackets { MAX_STALL } else { MAX_PAUSE };
        if case.system == System::Etcd {
            None
        } else if let Some(detected) = self.detected {
            (!detected).then(|| "the different histories weren't detected".to_owned())
        } else if self.lost > 0 {
            Some(format!("{} acknowledged writes are lost", self.lost))
        } else if self.pause > max_pause {
            Some(format!("clients waited {:.1} s (limit {max_pause} s)", self.pause))
        } else if self.manual_steps > 0 {
            Some(format!("{} manual steps were needed", self.manual_steps))
        } else if case.needs_successor() && self.succession.is_none_or(|time| time > MAX_SUCCESSION) {
            Some(format!("no other node led within {MAX_SUCCESSION} s"))
        } else {
            None
        }
    }

    pub(crate) fn cells(&self) -> [String; 3] {
        let detected = self.detected.map_or("", |is| if is { ", detected" } else { ", undetected" });
        let succession = self.succession.map(|time| format!(" (replaced after {time:.0} s)"));
        [
            format!("{}{detected}", self.lost),
            format!("{:.1} s{}", self.pause, succession.unwrap_or_default()),
            self.manual_steps.to_string(),
        ]
    }
}

/// Returns the table in Markdown.
pub(crate) fn render(outcomes: &BTreeMap<Case, Outcome>) -> String {
    let columns = "lost writes | longest pause | manual steps";
    let mut text = format!("| fault | on | raft-kv: {columns} | etcd: {columns} |\n|{}", "---|".repeat(8));
    for (fault, role) in outcomes.keys().map(|case| (case.fault, case.role)).collect::<BTreeSet<_>>() {
        text += &format!("\n| {} | {} |", name(&fault), name(&role));
        for &system in System::value_variants() {
            let case = Case { fault, role, system };
            text += &match outcomes.get(&case) {
                Some(outcome) => format!(" {} |", outcome.cells().join(" | ")),
                None if case.is_possible() => " not measured | | |".to_owned(),
                None => " has no such option | | |".to_owned(),
            };
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_fails_raft_kv_but_not_etcd() {
        let good = || Outcome { pause: 5.0, succession: Some(15.0), ..Outcome::default() };
        let case = Case { fault: Fault::SlowSyncs, role: Role::Leader, system: System::RaftKv };
        assert_eq!(good().violation(case), None);
        for bad in [
            Outcome { lost: 1, ..good() },
            Outcome { pause: 5.1, ..good() },
            Outcome { manual_steps: 1, ..good() },
            Outcome { succession: None, ..good() },
            Outcome { succession: Some(15.1), ..good() },
        ] {
            assert!(bad.violation(case).is_some(), "{bad:?}");
            assert_eq!(bad.violation(Case { system: System::Etcd, ..case }), None);
        }
    }

    #[test]
    fn different_histories_need_only_be_detected() {
        let case = Case { fault: Fault::UndeclaredCopy, role: Role::Leader, system: System::RaftKv };
        let outcome = |detected| Outcome { lost: 9, manual_steps: 3, detected, ..Outcome::default() };
        let fails = [Some(true), Some(false), None].map(|it| outcome(it).violation(case).is_some());
        assert_eq!(fails, [false, true, true]);
    }
}
