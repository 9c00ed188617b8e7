//! Tells people who follow the talk what the node does, and where it differs from the talk's program.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_host::{Host, Inspection, PeerLink, Status};
use raft_kv::machine::Replica;
use raft_kv_client::say;
use tokio::time::{Instant, timeout};

use crate::options::{LogTo, ServeOptions};

/// The interval at which the connections to other nodes are checked.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time after the start in which other nodes aren't missed yet.
const SETTLING: Duration = Duration::from_secs(1);

const PRE_VOTE: &str = "Unlike in the talk, the term doesn't grow while this node can't win, because it asks \
    for pre-votes first. To see the term grow, add --pre-vote=false.";
const FOUNDERS: &str = "Unlike in the talk, a new cluster waits for all of its nodes, because an empty data \
    directory could be a lost disk. Start the others. To let a majority begin, add --vouch on each node that \
    runs, but never after you deleted only some of the directories.";

/// Decides which lines to print.
#[derive(Default)]
struct Narrator {
    /// The lines that describe the previous state.
    state: Vec<String>,
    /// The differences that were explained.
    explained: BTreeSet<&'static str>,
}

impl Narrator {
    /// Returns the lines about everything that has changed.
    fn news(&mut self, node: &Status, links: &[PeerLink]) -> Vec<String> {
        let Status { id, role, term, .. } = node;
        let leader = node.leader.filter(|leader| leader != id).map(|leader| format!(" of node {leader}"));
        let mut state = vec![format!("term {term}: node {id} is {role}{}", leader.unwrap_or_default())];
        state.extend(links.iter().filter_map(|link| match &link.error {
            _ if link.connected => Some(format!("node {} is connected", link.id)),
            Some(why) => Some(format!("node {} can't be reached: {why}", link.id)),
            None => None,
        }));
        let mut news: Vec<String> = state.iter().filter(|line| !self.state.contains(line)).cloned().collect();
        self.state = state;
        let missing = links.iter().filter(|link| !link.connected && link.error.is_some()).count();
        let lacks_majority = 2 * missing >= node.conf_state.voters.len();
        let is_founding = node.commit == 0 && node.standing != "full" && missing > 0;
        for (applies, difference) in
            [(role == "pre-candidate" && lacks_majority, PRE_VOTE), (is_founding, FOUNDERS)]
        {
            if applies && self.explained.insert(difference) {
                news.push(difference.to_owned());
            }
        }
        news
    }
}

/// Returns the text for the start.
fn introduction(options: &ServeOptions) -> String {
    let (http, dir) = (options.advertised(), options.data_dir.display());
    let mut text = format!(
        "Its data is in {dir}. Once there is a leader, try:\n  \
         curl 'http://{http}/set?key=color&value=blue'\n  \
         curl 'http://{http}/get?key=color'\n\
         Differences from the talk:\n  \
         - Any node accepts /set, and forwards it to the leader.\n  \
         - /get needs a majority, so it never returns an old value. &consistency=stale reads this node's copy."
    );
    let (pre_vote, in_file) = (options.tuning.pre_vote, options.tuning.log_to == LogTo::File);
    for (applies, difference) in [
        (pre_vote, "A node raises its term only if it can win. --pre-vote=false turns that off."),
        (!options.vouch, "A new cluster waits for all of its nodes. With --vouch, a majority is enough."),
        (in_file, "The log is in log.jsonl there. --log-to=stderr --log-level=debug shows each step here."),
    ] {
        if applies {
            text.push_str(&format!("\n  - {difference}"));
        }
    }
    text
}

/// Prints the introduction, and then the news until the node stops.
pub(super) async fn run(options: ServeOptions, node: Host<Replica>) {
    print(vec![introduction(&options)]).await;
    let (mut narrator, mut events) = (Narrator::default(), node.events().without_progress());
    let settled = Instant::now() + SETTLING;
    while let Some(Inspection { status, links, .. }) = node.inspect().await {
        let links = if Instant::now() < settled { Vec::new() } else { links };
        print(narrator.news(&status, &links)).await;
        if matches!(timeout(INTERVAL, events.next()).await, Ok(None)) {
            return;
        }
    }
}

/// Prints on another thread, because a terminal that is on hold must not keep requests waiting.
async fn print(lines: Vec<String>) {
    if !lines.is_empty() {
        let _ = crate::task::spawn_blocking(move || say!("{}", lines.join("\n"))).await;
    }
}
