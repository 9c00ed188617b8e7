//! Interventions in the simulated cluster, and their notation in the text of a run.

use std::fmt;

use raft_proto::NodeId;
use serde::Serialize;

use super::machine::{pair, quoted};
use super::settings::{Change, LONGEST};

/// The highest id of a node.
pub(super) const HIGHEST: u64 = 9;
/// The longest key or value, in characters.
const WORD: usize = 32;

/// Something that the user does to the cluster. Messages are named by their numbers.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Intervention {
    Kill(NodeId),
    Restart(NodeId),
    Pause(NodeId),
    Resume(NodeId),
    Wipe(NodeId),
    Cut(NodeId, Option<NodeId>),
    Heal(Option<NodeId>, Option<NodeId>),
    /// Slows a link down, by a time in milliseconds.
    Delay(NodeId, NodeId, u64),
    Drop(u64),
    /// Delays one message, by a time in milliseconds.
    Hold(u64, u64),
    Timeout(NodeId),
    /// Sets a node's current election timeout, in ticks.
    Timer(NodeId, u32),
    Align,
    Spread,
    /// Sends a client's request to a node, or to the leader.
    Ask(Request, Option<NodeId>),
    Transfer(NodeId),
    /// Adds a node. `None` takes a new id.
    Add(Option<NodeId>),
    AddLearner(Option<NodeId>),
    Remove(NodeId),
    Replace(NodeId, Option<NodeId>),
    /// Changes a setting everywhere, or an option of the core on one node.
    Set(Change, Option<NodeId>),
}

/// A client's request.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Request {
    Write(String, String),
    /// A read that a majority confirms.
    Read(String),
    /// A read that relies on the leader's lease.
    LeaseRead(String),
    /// A read of the node's own state, which may be old.
    StaleRead(String),
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Write(key, value) => write!(f, "write {}", pair(key, value)),
            Request::Read(key) => write!(f, "read {}", quoted(key)),
            Request::LeaseRead(key) => write!(f, "lease read of {}", quoted(key)),
            Request::StaleRead(key) => write!(f, "stale read of {}", quoted(key)),
        }
    }
}

/// The notation of an intervention, for the page and for error messages.
#[derive(Debug, Serialize)]
pub(super) struct Form {
    pub(super) name: &'static str,
    /// The arguments, separated by commas. Those in brackets can be left out.
    pub(super) arguments: &'static str,
    help: &'static str,
}

const fn form(name: &'static str, arguments: &'static str, help: &'static str) -> Form {
    Form { name, arguments, help }
}

/// All interventions, in the order in which the page lists them.
pub(super) static FORMS: &[Form] = &[
    form("kill", "NODE", "stop a node at once; only finished disk writes survive"),
    form("restart", "NODE", "start a node from its disk, after killing it if it runs"),
    form("pause", "NODE", "suspend a node, with everything that it has received"),
    form("resume", "NODE", "continue a paused node"),
    form("wipe", "NODE", "kill a node and erase its disk"),
    form("cut", "NODE[,TO]", "lose all messages from and to a node, or only those from it to another"),
    form("heal", "[NODE[,TO]]", "repair all links, those of a node, or one"),
    form("delay", "NODE,TO,MS", "delay all messages from a node to another"),
    form("drop", "MESSAGE", "lose a message that is in flight"),
    form("hold", "MESSAGE,MS", "delay a message that is in flight"),
    form("timeout", "NODE", "let a node's election timeout expire now"),
    form("timer", "NODE,TICKS", "set a node's election timeout"),
    form("align", "", "let all election timeouts expire at the same time"),
    form("spread", "", "let the election timeouts expire one after the other"),
    form("write", "[KEY[,VALUE[,NODE]]]", "send a client's write to the leader, or to a node"),
    form("read", "[KEY[,NODE]]", "send a client's read, which a majority confirms"),
    form("lease_read", "[KEY[,NODE]]", "send a client's read, which relies on the leader's lease"),
    form("stale_read", "[KEY[,NODE]]", "send a client's read, which a node answers from its own state"),
    form("transfer", "NODE", "let the leader transfer its leadership"),
    form("add", "[NODE]", "add a node, which votes as soon as it has caught up"),
    form("add_learner", "[NODE]", "add a node that doesn't vote"),
    form("remove", "NODE", "remove a node from the cluster"),
    form("replace", "NODE[,NEW]", "replace a node by a new one, in one joint change"),
    form("set", "OPTION,VALUE[,NODE]", "change an option during the run, everywhere or on a node"),
];

impl Intervention {
    /// Parses an intervention's name and its arguments.
    ///
    /// # Errors
    /// Returns what is wrong, and what is allowed.
    pub(super) fn parse(text: &str) -> Result<Intervention, String> {
        let (name, rest) = text.split_once('=').unwrap_or((text, ""));
        let Some(form) = FORMS.iter().find(|form| form.name == name) else {
            let names: Vec<_> = FORMS.iter().map(|form| form.name).collect();
            return Err(format!("there is no intervention `{name}`; choose one of {}", names.join(", ")));
        };
        let mut rest = Arguments { form, rest: rest.split(',') };
        let intervention = rest.intervention()?;
        match rest.optional() {
            None => Ok(intervention),
            Some(word) => Err(format!("`{word}` is too much; {}", rest.usage())),
        }
    }
}

/// The arguments that aren't parsed yet.
struct Arguments<'a> {
    form: &'static Form,
    rest: std::str::Split<'a, char>,
}

impl<'a> Arguments<'a> {
    fn intervention(&mut self) -> Result<Intervention, String> {
        Ok(match self.form.name {
            "kill" => Intervention::Kill(self.node()?),
            "restart" => Intervention::Restart(self.node()?),
            "pause" => Intervention::Pause(self.node()?),
            "resume" => Intervention::Resume(self.node()?),
            "wipe" => Intervention::Wipe(self.node()?),
            "cut" => Intervention::Cut(self.node()?, self.any_node()?),
            "heal" => Intervention::Heal(self.any_node()?, self.any_node()?),
            "delay" => Intervention::Delay(self.node()?, self.node()?, self.number(0, LONGEST)?),
            "drop" => Intervention::Drop(self.number(1, u64::MAX)?),
            "hold" => Intervention::Hold(self.number(1, u64::MAX)?, self.number(1, LONGEST)?),
            "timeout" => Intervention::Timeout(self.node()?),
            "timer" => {
                Intervention::Timer(self.node()?, self.number(1, 10_000)?.try_into().unwrap_or(u32::MAX))
            }
            "align" => Intervention::Align,
            "spread" => Intervention::Spread,
            "write" => {
                let request = Request::Write(self.key()?, self.word("1")?);
                Intervention::Ask(request, self.any_node()?)
            }
            "read" => Intervention::Ask(Request::Read(self.key()?), self.any_node()?),
            "lease_read" => Intervention::Ask(Request::LeaseRead(self.key()?), self.any_node()?),
            "stale_read" => Intervention::Ask(Request::StaleRead(self.key()?), self.any_node()?),
            "transfer" => Intervention::Transfer(self.node()?),
            "add" => Intervention::Add(self.any_node()?),
            "add_learner" => Intervention::AddLearner(self.any_node()?),
            "remove" => Intervention::Remove(self.node()?),
            "replace" => Intervention::Replace(self.node()?, self.any_node()?),
            _ => {
                let change = Change::parse(self.next()?, self.next()?)?;
                if !change.setting.any_time {
                    let name = change.setting.name;
                    return Err(format!("`{name}` can't change during a run; set it at the beginning"));
                }
                Intervention::Set(change, self.any_node()?)
            }
        })
    }

    fn usage(&self) -> String {
        match self.form.arguments {
            "" => format!("write `{}`", self.form.name),
            arguments => format!("write `{}={arguments}`", self.form.name),
        }
    }

    fn optional(&mut self) -> Option<&'a str> {
        self.rest.next().filter(|word| !word.is_empty())
    }

    fn next(&mut self) -> Result<&'a str, String> {
        self.optional().ok_or_else(|| format!("an argument is missing; {}", self.usage()))
    }

    fn number(&mut self, min: u64, max: u64) -> Result<u64, String> {
        let word = self.next()?;
        let number = word.parse().ok().filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| format!("`{word}` must be a number from {min} to {max}; {}", self.usage()))
    }

    fn node(&mut self) -> Result<NodeId, String> {
        self.any_node()?.ok_or_else(|| format!("a node is missing; {}", self.usage()))
    }

    fn any_node(&mut self) -> Result<Option<NodeId>, String> {
        let Some(word) = self.optional() else { return Ok(None) };
        let id = word.parse().ok().filter(|id| *id <= HIGHEST).and_then(NodeId::new);
        id.map(Some).ok_or_else(|| format!("`{word}` must be a node from 1 to {HIGHEST}; {}", self.usage()))
    }

    fn key(&mut self) -> Result<String, String> {
        self.word("").map(|key| if key.is_empty() { "x".to_owned() } else { key })
    }

    /// Parses a key or a value, which may be empty. `~` and two hexadecimal digits stand for an ASCII
    /// character, because a `%` would be decoded with the link.
    fn word(&mut self, default: &str) -> Result<String, String> {
        let mut parts = self.rest.next().unwrap_or(default).split('~');
        let mut word = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (digits, rest) = part.split_at_checked(2).unwrap_or_default();
            let code = u8::from_str_radix(digits, 16).ok().filter(u8::is_ascii);
            word.push(code.ok_or("`~` must be followed by a code from `00` to `7F`")?.into());
            word.push_str(rest);
        }
        if word.chars().count() > WORD {
            return Err(format!("keys and values must have at most {WORD} characters"));
        }
        Ok(word)
    }
}
