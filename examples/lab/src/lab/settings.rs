//! The settings of a run: the simulated surroundings, and the options of the core.

use std::num::NonZeroU64;

use raft_core::Config;
use raft_proto::NodeId;
use serde::Serialize;

/// The longest run, in simulated milliseconds.
pub(super) const LONGEST: u64 = 300_000;

/// The settings of a run. [`LIST`] explains them. Times are in simulated milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settings {
    pub(super) nodes: u64,
    pub(super) tick: u64,
    pub(super) latency: u64,
    pub(super) jitter: u64,
    pub(super) disk: u64,
    pub(super) patience: u64,
    pub(super) load: u64,
    pub(super) snapshot_every: u64,
    pub(super) vouch: bool,
    /// The core's options. Its seed is that of the run. Each node adds its id.
    pub(super) core: Config,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            nodes: 3,
            tick: 100,
            latency: 40,
            jitter: 10,
            disk: 10,
            patience: 3_000,
            load: 0,
            snapshot_every: 0,
            vouch: true,
            core: Config::new(NodeId::from(NonZeroU64::MIN), 1),
        }
    }
}

/// A setting's name, its range of values, and its meaning.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    range: (u64, u64),
    /// Whether it can change while the nodes run.
    pub(super) any_time: bool,
    help: &'static str,
    field: fn(&mut Settings) -> Field<'_>,
}

/// The place of a setting's value.
enum Field<'a> {
    Switch(&'a mut bool),
    Count(&'a mut u32),
    Number(&'a mut u64),
    Signed(&'a mut i64),
}

/// The range of settings that are on or off.
const SWITCH: (u64, u64) = (0, 1);

/// Lists settings, each with the type and the range of its value. Those marked `any_time` can change while
/// the nodes run. Those in `core` are the core's options.
macro_rules! settings {
    ($($when:ident $name:ident $(in $core:ident)?: $kind:ident $range:tt, $help:literal;)*) => {
        &[$(Setting {
            name: stringify!($name),
            range: $range,
            any_time: settings!($when),
            help: $help,
            field: |all| Field::$kind(&mut all.$($core.)?$name),
        }),*]
    };
    (any_time) => { true };
    (fixed) => { false };
}

/// All settings, in the order in which the page lists them.
pub(super) static LIST: &[Setting] = settings! {
    fixed nodes: Number (1, 7), "number of nodes at the start";
    fixed seed in core: Number (0, 999_999_999), "decides everything that is random";
    fixed tick: Number (20, 1_000), "milliseconds between two ticks of a node's clock";
    any_time latency: Number (1, 10_000), "shortest time that a message is in flight, in milliseconds";
    any_time jitter: Number (0, 10_000), "longest random delay on top of it, in milliseconds";
    any_time disk: Number (1, 10_000), "duration of a disk write, in milliseconds";
    any_time patience: Number (1, 60_000), "time that a client waits for an answer, in milliseconds";
    fixed load: Number (0, 10_000), "milliseconds between two writes of a busy client; 0 for none";
    any_time snapshot_every: Number (0, 1_000), "applied entries between two snapshots; 0 makes none";
    fixed vouch: Switch SWITCH, "treat the first disks as new; otherwise the first election needs all nodes";
    fixed election_ticks in core: Count (2, 1_000),
        "shortest election timeout, in ticks; the longest is nearly twice that";
    fixed heartbeat_ticks in core: Count (1, 999), "ticks between two heartbeats of the leader";
    any_time pre_vote in core: Switch SWITCH, "a node asks whether it could win before it starts an election";
    any_time check_quorum in core: Switch SWITCH, "a leader that has lost contact to the majority steps down";
    any_time check_quorum_each_tick in core: Switch SWITCH,
        "the leader checks that at each tick, not once per election timeout";
    any_time priority in core: Signed (0, 100),
        "of two nodes with equal logs, the one with the higher priority wins";
    fixed lease_reads in core: Switch SWITCH, "allow reads that rely on clocks instead of a majority";
    any_time lease_drift_ticks in core: Count (0, 1_000), "safety margin of these reads, in ticks";
    any_time forward_proposals in core: Switch SWITCH, "followers forward writes to the leader";
    any_time commit_on_followers in core: Switch SWITCH, "a follower commits once its own disk completes a majority";
    fixed async_writes in core: Switch SWITCH, "a node continues while its disk writes";
    any_time max_apply_ahead in core: Count (0, 1_000),
        "committed entries that a node applies before they are on its own disk";
    any_time max_message_bytes in core: Number (0, 1 << 20),
        "size of a message; 0 sends each entry in a message of its own";
    any_time max_inflight_messages in core: Count (1, 256), "messages with entries in flight to a follower";
    any_time max_inflight_bytes in core: Number (1, 1 << 26), "bytes of entries in flight to a follower";
    any_time max_committed_bytes in core: Number (1, 1 << 26),
        "bytes of entries that a node applies at a time";
    any_time max_uncommitted_bytes in core: Number (1, 1 << 30),
        "bytes of writes that a leader accepts before it applies them";
    any_time snapshot_retry_ticks in core: Count (1, 10_000), "ticks after which a snapshot is sent again";
    any_time batch_messages in core: Switch SWITCH,
        "send everything that is due to a follower in one message";
    any_time skip_commit_broadcast in core: Switch SWITCH,
        "followers learn of commits only with the next entries or heartbeat";
    any_time step_down_on_removal in core: Switch SWITCH,
        "a leader that is removed from the cluster steps down";
    any_time disable_conf_change_validation in core: Switch SWITCH, "allow membership changes that overlap";
};

impl Settings {
    /// Changes a setting.
    pub(super) fn set(&mut self, change: Change) {
        // The range of each setting fits its type.
        match (change.setting.field)(self) {
            Field::Switch(on) => *on = change.value != 0,
            Field::Count(count) => *count = change.value.try_into().unwrap_or(u32::MAX),
            Field::Number(number) => *number = change.value,
            Field::Signed(number) => *number = change.value.try_into().unwrap_or(i64::MAX),
        }
    }
}

/// A setting, as the page receives it.
#[derive(Debug, Serialize)]
pub(super) struct Described {
    name: &'static str,
    /// `switch` or `number`.
    #[serde(rename = "type")]
    kind: &'static str,
    default: u64,
    min: u64,
    max: u64,
    /// Whether the intervention `set` can change it.
    any_time: bool,
    help: &'static str,
}

/// Describes all settings.
pub(super) fn describe() -> Vec<Described> {
    let mut defaults = Settings::default();
    let describe = |setting: &'static Setting| {
        let default = match (setting.field)(&mut defaults) {
            Field::Switch(on) => u64::from(*on),
            Field::Count(count) => u64::from(*count),
            Field::Number(number) => *number,
            Field::Signed(number) => number.unsigned_abs(),
        };
        let Setting { name, range: (min, max), any_time, help, .. } = *setting;
        let kind = if setting.range == SWITCH { "switch" } else { "number" };
        Described { name, kind, default, min, max, any_time, help }
    };
    LIST.iter().map(describe).collect()
}

/// A new value for a setting.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) setting: &'static Setting,
    value: u64,
}

impl PartialEq for Change {
    fn eq(&self, other: &Change) -> bool {
        (self.setting.name, self.value) == (other.setting.name, other.value)
    }
}

impl Change {
    /// Parses a setting's name and its new value.
    ///
    /// # Errors
    /// Returns what is wrong, and what is allowed.
    pub(super) fn parse(name: &str, value: &str) -> Result<Change, String> {
        let Some(setting) = LIST.iter().find(|setting| setting.name == name) else {
            let names: Vec<_> = LIST.iter().map(|setting| setting.name).collect();
            return Err(format!("there is no option `{name}`; choose one of {}", names.join(", ")));
        };
        let (min, max) = setting.range;
        match value.parse() {
            Ok(value) if (min..=max).contains(&value) => Ok(Change { setting, value }),
            _ if setting.range == SWITCH => Err(format!("`{name}` must be 1 (on) or 0 (off), not `{value}`")),
            _ => Err(format!("`{name}` must be a number from {min} to {max}, not `{value}`")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_of_the_core_can_be_set() {
        // The derived text of a structure names all its fields, one on each line.
        let text = format!("{:#?}", Settings::default().core);
        let fields: Vec<_> =
            text.lines().filter_map(|line| line.strip_prefix("    ")?.split_once(": ")).collect();
        assert!(fields.len() > 20, "{text}");
        for (field, _) in fields {
            let internal = field.starts_with(' ') || ["id", "imitates"].contains(&field);
            assert!(internal || LIST.iter().any(|setting| setting.name == field), "{field} is missing");
        }
    }
}
