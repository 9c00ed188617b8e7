//! The clients' requests, and the checks of their replies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{Index, NodeId};

use crate::duty::{Duty, Verdict, require};
use crate::event_loop::{EventLoop, Input};
use crate::guard::guarded;
use crate::history::History;
use crate::parts::Command;
use crate::recorder::Reply;

/// The events of a run that found nothing. Check it once, because a loop that refuses all reads passes too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of writes that were reported as done.
    pub writes: u64,
    /// The number of reads that returned a value.
    pub reads: u64,
    /// The number of committed membership changes.
    pub changes: u64,
    /// The number of snapshots that nodes received.
    pub snapshots: u64,
    /// The number of crashes.
    pub crashes: u64,
    /// The number of wiped disks.
    pub wipes: u64,
}

impl Summary {
    pub(crate) fn plus(self, other: Summary) -> Summary {
        Summary {
            writes: self.writes + other.writes,
            reads: self.reads + other.reads,
            changes: self.changes + other.changes,
            snapshots: self.snapshots + other.snapshots,
            crashes: self.crashes + other.crashes,
            wipes: self.wipes + other.wipes,
        }
    }
}

enum Request {
    Write(Bytes),
    /// A read, with the commit index when it began.
    Read(Index),
}

/// The requests with one command.
#[derive(Default)]
struct Attempts {
    /// The number of those that weren't reported as failed.
    possible: u32,
    is_written: bool,
}

#[derive(Default)]
pub(crate) struct Clients {
    /// The commands of each client, in order.
    commands: Vec<Vec<Bytes>>,
    /// The number of further bytes in the next command.
    pub(crate) padding: usize,
    attempts: BTreeMap<Bytes, Attempts>,
    waiting: BTreeMap<(u64, NodeId), Request>,
    /// The highest number of a request, and the nodes that have got it since their start.
    number: u64,
    numbered: BTreeSet<NodeId>,
    /// Whether a request takes that number again if its node hasn't got it. A server's own counters collide
    /// only now and then, but these numbers do so as often as they can.
    pub(crate) reuses_numbers: bool,
    pub(crate) summary: Summary,
}

impl Clients {
    /// Begins a new write, of a client that knows the outcome of its last one. `None` if all clients wait.
    pub(crate) fn write<L: EventLoop>(&mut self, node: NodeId) -> Verdict<Option<Input>> {
        let is_decided = |attempts: &Attempts| attempts.is_written || attempts.possible == 0;
        let at = self.last_commands().take_while(|command| !is_decided(&self.attempts[*command])).count();
        let Ok(client) = u8::try_from(at) else { return Ok(None) };
        self.commands.resize(self.commands.len().max(at + 1), Vec::new());
        let command = Command { client, sequence: self.commands[at].len() as u32 + 1 };
        let command = match std::mem::take(&mut self.padding) {
            0 => L::command(command),
            bytes => L::padded(command, bytes),
        };
        require!(
            !self.attempts.contains_key(&command),
            None,
            "`EventLoop::command` returns {command:?} twice: include the client and the sequence number"
        );
        self.commands[at].push(command.clone());
        Ok(Some(self.attempt(node, command)))
    }

    fn last_commands(&self) -> impl DoubleEndedIterator<Item = &Bytes> {
        self.commands.iter().filter_map(|commands| commands.last())
    }

    /// Repeats a client's last command, as after a lost reply.
    pub(crate) fn repeat(&mut self, node: NodeId) -> Option<Input> {
        let commands = self.last_commands().rev();
        let possible = commands.filter(|command| self.attempts[*command].possible > 0);
        let command = possible.min_by_key(|command| self.attempts[*command].possible)?.clone();
        Some(self.attempt(node, command))
    }

    fn attempt(&mut self, node: NodeId, command: Bytes) -> Input {
        self.attempts.entry(command.clone()).or_default().possible += 1;
        Input::Write(self.begin(node, Request::Write(command.clone())), command)
    }

    pub(crate) fn read(&mut self, node: NodeId, committed: Index) -> Input {
        Input::Read(self.begin(node, Request::Read(committed)))
    }

    fn begin(&mut self, node: NodeId, request: Request) -> u64 {
        // Number 0 is never used, so a loop may take it for its own requests.
        if !self.reuses_numbers || self.number == 0 || self.numbered.contains(&node) {
            self.number += 1;
            self.numbered.clear();
        }
        self.numbered.insert(node);
        self.waiting.insert((self.number, node), request);
        self.number
    }

    pub(crate) fn on_crash(&mut self, node: NodeId) {
        self.waiting.retain(|(_, asked), _| *asked != node);
        self.numbered.remove(&node);
    }

    pub(crate) fn on_reply<L: EventLoop>(
        &mut self,
        node: NodeId,
        number: u64,
        reply: &Reply,
        history: &History<L>,
    ) -> Verdict {
        let advice = "Other nodes and earlier processes may use the same number: see \"Request numbers\" in the \
                      docs of `Input`";
        self.check_reply(node, number, reply, history)
            .map_err(|it| if self.reuses_numbers { it.note(advice) } else { it })
    }

    fn check_reply<L: EventLoop>(
        &mut self,
        node: NodeId,
        number: u64,
        reply: &Reply,
        history: &History<L>,
    ) -> Verdict {
        match (self.waiting.remove(&(number, node)), reply) {
            (Some(Request::Write(command)), Reply::Written | Reply::Value(_)) => {
                require!(
                    history.commands.contains_key(&command),
                    Duty::MatchWrites,
                    "reports request {number} as done, but no committed entry consists of {command:?}. If \
                     you wrap commands, implement `EventLoop::unwrap`"
                );
                if let (Reply::Value(value), Some(results)) = (reply, history.results.get(&command)) {
                    require!(
                        results.contains(value),
                        Duty::ReturnResults,
                        "replies {value:?} to request {number}, but the result of {command:?} is {:?}",
                        results[0]
                    );
                }
                self.attempts.entry(command).or_default().is_written = true;
                self.summary.writes += 1;
            }
            (Some(Request::Write(command)), Reply::Failed) => {
                self.attempts.entry(command).or_default().possible -= 1
            }
            (Some(Request::Read(index)), Reply::Value(value)) => {
                require!(
                    history.since(index).iter().any(|point| L::query(&point.state) == *value),
                    Duty::ConfirmReads,
                    "replies {value:?} to request {number}, but {:?} was committed at index {index} \
                     before the read began",
                    L::query(&history.at(index).state)
                );
                self.summary.reads += 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that no command has had more effect than its client expects.
    pub(crate) fn check_effects<L: EventLoop>(&self, history: &History<L>) -> Verdict {
        // raft-rs forwards proposals, and relies on a transport that duplicates none.
        for (command, index) in history.doubled.iter().filter(|_| L::SESSIONS || !L::VOUCHES) {
            require!(
                !self.attempts.contains_key(command),
                Duty::RecogniseRepeats,
                "The command {command:?} takes effect at index {} and again at {index}. If your clients \
                 never repeat a command, set `EventLoop::SESSIONS` to false",
                history.commands[command]
            );
        }
        for (command, _) in self.attempts.iter().filter(|(_, attempts)| attempts.possible == 0) {
            require!(
                !history.commands.contains_key(command),
                Duty::MatchWrites,
                "The command {command:?} was reported as failed, but is committed at index {}",
                history.commands[command]
            );
        }
        if L::SESSIONS { self.check_late_repeats(history) } else { Ok(()) }
    }

    /// Checks that a repeat has no effect even if it arrives after its client's next command.
    fn check_late_repeats<L: EventLoop>(&self, history: &History<L>) -> Verdict {
        let newest = &history.newest().state;
        for commands in &self.commands {
            let Some(command) = commands.iter().rev().filter(|it| history.commands.contains_key(*it)).nth(1)
            else {
                continue;
            };
            let value = guarded(|| {
                let mut state = newest.clone();
                L::apply_at(&mut state, history.committed().next(), command);
                Ok(L::query(&state))
            })?;
            require!(
                value == L::query(newest),
                Duty::RecogniseRepeats,
                "The command {command:?} takes effect again if a repeat arrives after its client's next \
                 command. If your clients never repeat a command, set `EventLoop::SESSIONS` to false"
            );
        }
        Ok(())
    }

    /// Checks that no request to one of these nodes waits.
    pub(crate) fn check_answered(&self, is_member: impl Fn(NodeId) -> bool) -> Verdict {
        for ((number, node), request) in &self.waiting {
            let duty =
                if matches!(request, Request::Write(_)) { Duty::AnswerWrites } else { Duty::AnswerReads };
            require!(!is_member(*node), duty, "node {node} hasn't replied to request {number}");
        }
        Ok(())
    }
}
