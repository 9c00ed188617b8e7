//! Lists the steps of the protocol in a run: campaigns, votes, acknowledgements, commits and lost disks.

use std::cell::RefCell;
use std::rc::Rc;

use raft_core::{AppendEntriesReply, Body, Index, Message, RoleKind, Standing, Term, VoteReply};

use crate::simulation::{Failure, Moment, Options, observe};

/// Runs a seed, and returns its first `count` steps as a TLA+ module with the name `Run`. Each step is a
/// tuple of the action, the node, the term and a number: the candidate of a vote, an index, or zero.
///
/// # Errors
/// As [`run`](crate::run).
pub fn record(seed: u64, options: &Options, count: usize) -> Result<String, Box<Failure>> {
    let recorder = Rc::new(RefCell::new(Recorder::default()));
    let shared = Rc::clone(&recorder);
    observe(seed, options, move |moment| shared.borrow_mut().see(moment))?;
    let Recorder { mut steps, nodes } = recorder.take();
    steps.truncate(count);
    let (nodes, steps) = (nodes.len(), steps.join(",\n    "));
    Ok(format!(
        "---- MODULE Run ----\nEXTENDS Naturals\nRunNodes == 1..{nodes}\nRunSteps == <<\n    {steps}\n>>\n====\n"
    ))
}

/// The state of a node when it last ran.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    disks: u32,
    role: Option<(RoleKind, Term)>,
    commit: Index,
    is_catching_up: bool,
}

#[derive(Debug, Default)]
struct Recorder {
    steps: Vec<String>,
    nodes: Vec<Seen>,
}

impl Recorder {
    fn see(&mut self, moment: &Moment<'_>) {
        let mut step = |action: &str, node, term, number: u64| {
            self.steps.push(format!("<<\"{action}\", {node}, {term}, {number}>>"));
        };
        self.nodes.resize(moment.nodes.len(), Seen::default());
        for (node, seen) in moment.nodes.iter().zip(&mut self.nodes) {
            let Some(now) = node.raw.as_ref().map(|raw| raw.inspect().basic_status()) else { continue };
            let (role, is_catching_up) = (Some((now.role, now.term)), now.standing == Standing::CatchingUp);
            let leads = now.role == RoleKind::Leader;
            let actions = [
                (node.disks > seen.disks, "wipe", 0),
                (seen.is_catching_up && now.standing == Standing::Full, "catch up", 0),
                (role != seen.role && now.role == RoleKind::Candidate, "campaign", 0),
                (role != seen.role && leads, "win", 0),
                (now.commit > seen.commit, if leads { "commit" } else { "learn" }, now.commit.get()),
            ];
            for (_, action, number) in actions.into_iter().filter(|(happened, ..)| *happened) {
                step(action, node.id, now.term, number);
            }
            *seen = Seen { disks: node.disks, role, commit: now.commit, is_catching_up };
        }
        for (_, &Message { from, to, term, ref body }) in moment.sent() {
            match body {
                Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional) => {
                    step("vote", from, term, to.get());
                }
                Body::AppendEntriesReply(
                    AppendEntriesReply::Accepted { index }
                    | AppendEntriesReply::AcceptedProvisionally { index },
                ) => step("accept", from, term, index.get()),
                _ => {}
            }
        }
    }
}
