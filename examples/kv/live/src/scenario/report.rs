//! The output: titles, steps, events and claims.
//!
//! Every line about a node is made only from an [`Event`] of its log or from its response to a request.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use raft_kv_client::{Exit, say};

use super::logs::Event;

/// A claim that doesn't hold, or another reason why a scenario failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    expected: String,
    saw: String,
}

impl Failure {
    pub(super) fn new(expected: impl fmt::Display, saw: impl fmt::Display) -> Failure {
        Failure { expected: expected.to_string(), saw: saw.to_string() }
    }

    /// Creates a failure that isn't about a claim.
    pub(super) fn trouble(what: impl fmt::Display) -> Failure {
        Failure::new("the scenario to run", what)
    }
}

impl From<Exit> for Failure {
    fn from(exit: Exit) -> Failure {
        Failure::trouble(exit.message())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected {}; saw: {}", self.expected, self.saw)
    }
}

/// Checks a claim.
///
/// # Errors
/// Returns a [`Failure`] if it doesn't hold.
pub(super) fn claim(holds: bool, expected: impl fmt::Display, saw: impl fmt::Display) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(Failure::new(expected, saw)) }
}

/// Returns the time in milliseconds since 1970, as in the logs.
pub(super) fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64() * 1e3)
}

/// Prints the report of a scenario.
pub(super) struct Report {
    began: f64,
    steps: u32,
}

impl Report {
    pub(super) fn begin(name: &str, title: &str) -> Report {
        say!("\n=== {name}: {title}");
        Report { began: now(), steps: 0 }
    }

    pub(super) fn step(&mut self, text: impl fmt::Display) {
        self.steps += 1;
        say!("\n{}. {text}", self.steps);
    }

    /// Prints an event of a node.
    pub(super) fn event(&self, event: &Event) {
        self.line(&format!("node {}", event.node), event.ts, &phrase(event));
    }

    /// Prints a line about something else than a node, with the current time.
    pub(super) fn note(&self, who: &str, text: impl fmt::Display) {
        self.line(who, now(), &text.to_string());
    }

    fn line(&self, who: &str, ts: f64, text: &str) {
        say!("   {who:<8} | {} | {text}", seconds(ts - self.began));
    }

    /// Prints the rule that explains a claim, with its paragraph in the Raft paper.
    pub(super) fn explain(&self, mut paragraph: &str, text: &str) {
        for line in text.lines() {
            say!("   {paragraph:<8} : {line}");
            paragraph = "";
        }
    }

    /// Prints a claim that holds.
    pub(super) fn ok(&self, text: impl fmt::Display) {
        say!("   OK       : {text}");
    }
}

/// Formats milliseconds as seconds, such as `00.412s`.
fn seconds(millis: f64) -> String {
    format!("{:06.3}s", millis / 1e3)
}

/// Describes an event of the log.
pub(super) fn phrase(event: &Event) -> String {
    let at = |key: &str| event.text(key);
    match event.msg.as_str() {
        "server starting" => {
            format!("starts as process {}, serves clients at http://{}", at("pid"), at("http"))
        }
        "started" => format!(
            "has loaded its log: term {}, last entry {}, commit index {}",
            at("term"),
            at("last"),
            at("commit")
        ),
        "election timeout" => {
            format!("has no contact with a leader for {} ticks in term {}", at("ticks"), at("term"))
        }
        "role" => role(event),
        "vote received" => format!(
            "{} from node {} {}: has {}, needs {} (term {})",
            if at("pre_vote") == "true" { "pre-vote" } else { "vote" },
            at("from"),
            if at("granted") == "true" { "granted" } else { "refused" },
            at("have"),
            at("needed"),
            at("term")
        ),
        "vote granted" => format!("votes for node {} in term {}", at("to"), at("term")),
        "vote refused" => format!(
            "refuses to vote for node {} in term {}: that node's log ends at {}, its own at {} (term/index)",
            at("to"),
            at("term"),
            at("their_last"),
            at("our_last")
        ),
        "leader found" => format!("follows node {} in term {}", at("leader"), at("term")),
        "quorum lost" => {
            format!(
                "has no contact with nodes {} and steps down as leader of term {}",
                at("silent"),
                at("term")
            )
        }
        "receive" => format!("receives {} of term {} from node {}", at("kind"), at("term"), at("from")),
        "write received" => format!(
            "receives from a client: {} of key `{}`, {} bytes (write {})",
            at("op"),
            at("key"),
            at("bytes"),
            at("write")
        ),
        "write appended" => format!(
            "appends write {} to its own log: term {}, index {}",
            at("write"),
            at("term"),
            at("index")
        ),
        "entries sent" => format!(
            "sends {} to node {} (term {}, commit {})",
            entries(event),
            at("peer"),
            at("term"),
            at("commit")
        ),
        "entries received" => format!(
            "receives {} from node {} (term {}, commit {})",
            entries(event),
            at("peer"),
            at("term"),
            at("commit")
        ),
        "entries durable" => format!("has {} on disk", entries(event)),
        "peer acknowledged" => {
            format!("gets an acknowledgement from node {} up to entry {}", at("peer"), at("match"))
        }
        "peer rejected" => {
            format!(
                "gets a rejection from node {}: its log lacks entry {} (it has {})",
                at("peer"),
                at("at"),
                at("hint")
            )
        }
        "commit index advanced" => format!("advances its commit index to {}", at("commit")),
        "entry applied" => {
            format!("applies entry {} of term {} ({} bytes)", at("index"), at("term"), at("bytes"))
        }
        "write answered" => {
            format!("completes write {}: {} at index {}", at("write"), at("result"), at("index"))
        }
        "reply sent" => format!("answers write {} with HTTP {}", at("write"), at("status")),
        "commit index sent" => format!("sends commit index {} to node {}", at("commit"), at("peer")),
        "commit index received" => {
            format!("receives commit index {} from node {}", at("commit"), at("peer"))
        }
        other => format!("{other}: {}", event.values()),
    }
}

fn role(event: &Event) -> String {
    let (role, term) = (event.text("role"), event.text("term"));
    match role.as_str() {
        "pre-candidate" => {
            format!("becomes pre-candidate and stays in term {term}: it only asks whether it would get votes")
        }
        "candidate" => format!("becomes candidate of term {term}"),
        "leader" => format!("becomes leader of term {term}"),
        _ => match event.text("leader").as_str() {
            "none" => format!("becomes follower in term {term}, knows no leader"),
            leader => format!("becomes follower of node {leader} in term {term}"),
        },
    }
}

fn entries(event: &Event) -> String {
    let (first, last) = (event.text("first"), event.text("last"));
    if first == last { format!("entry {first}") } else { format!("entries {first} to {last}") }
}
