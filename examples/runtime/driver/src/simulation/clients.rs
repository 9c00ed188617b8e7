//! The calls that clients wait for, and the checks of their outcomes.

use std::any::Any;

use bytes::Bytes;
use futures_channel::oneshot::{self, Canceled, Receiver, Sender};
use raft_core::ReadError;
use raft_proto::{Index, LogPosition};

use super::ledger::Ledger;
use super::outcome::{Check, Mark, Report};
use super::place::Place;
use super::reference::Reference;
use super::remembered::Effect;
use super::subject::{AnyWriteResult, Output};
use crate::machine::Envelope;
use crate::write::{Applied, Write, WriteError};

/// Returns a command without its stamp, which has a setting of the node that has sent it.
pub(super) fn unstamped(command: &Bytes) -> Bytes {
    Envelope::open(command).map_or_else(
        || command.clone(),
        |(envelope, inner)| Envelope { stamp: None, ..envelope }.wrap(&inner),
    )
}

/// Receives the outcome of a write once it is checked.
pub(super) type OnChecked = Box<dyn FnOnce(AnyWriteResult) + Send + Sync>;

/// Returns a caller that gives the output its type back, and passes the outcome to `done`.
pub(super) fn typed_caller<T: Output>(
    done: impl FnOnce(Result<Applied<T>, WriteError>) + Send + Sync + 'static,
) -> OnChecked {
    Box::new(|result: AnyWriteResult| match result {
        Ok(Applied { term, index, output }) => {
            let output: Box<dyn Any> = output;
            debug_assert!(output.is::<T>(), "all writes of a run have one type of output");
            if let Ok(output) = output.downcast() {
                done(Ok(Applied { term, index, output: *output }));
            }
        }
        Err(error) => done(Err(error)),
    })
}

struct WriteCall {
    number: u64,
    node: Place,
    /// The command with its id, but [without a stamp](unstamped).
    command: Bytes,
    /// The last index that was committed before the call.
    after: Index,
    is_forwarded: bool,
    outcome: Box<dyn FnMut() -> Result<Option<AnyWriteResult>, Canceled>>,
    /// The service, if the write is its own.
    caller: Option<OnChecked>,
}

struct ReadCall {
    node: Place,
    /// The index of the last command that took effect before the call.
    least: Index,
    outcome: Receiver<Result<(), ReadError>>,
}

/// A call that has ended.
pub(super) enum Ended {
    /// The write with this number and this command was acknowledged or has failed.
    Write(u64, Bytes, Result<Index, WriteError>),
    Read(Result<(), ReadError>),
}

/// The unfinished calls.
pub(super) struct Clients {
    writes: Vec<WriteCall>,
    reads: Vec<ReadCall>,
    written: u64,
    ledger: Ledger,
}

impl Clients {
    pub(super) fn new() -> Clients {
        Clients { writes: Vec::new(), reads: Vec::new(), written: 0, ledger: Ledger::default() }
    }

    /// Begins a write on a node, when the log is committed up to `after`. `hide` converts its output.
    pub(super) fn write<T: 'static>(
        &mut self,
        node: Place,
        command: Bytes,
        after: Index,
        is_forwarded: bool,
        hide: fn(Applied<T>) -> Applied<Box<dyn Output>>,
    ) -> Write<T> {
        self.written += 1;
        self.ledger.on_sent(&command);
        let number = self.written;
        let (answer, mut answered) = oneshot::channel::<Result<_, WriteError>>();
        let outcome = Box::new(move || Ok(answered.try_recv()?.map(|it| it.map(hide))));
        self.writes.push(WriteCall {
            number,
            node,
            command: command.clone(),
            after,
            is_forwarded,
            outcome,
            caller: None,
        });
        Write { number, command, answer }
    }

    /// Passes the outcome of the latest write on, once it is checked.
    pub(super) fn report_last_to(&mut self, caller: OnChecked) {
        if let Some(call) = self.writes.last_mut() {
            call.caller = Some(caller);
        }
    }

    /// Begins a read on a node, which must see the command at index `least`.
    pub(super) fn read(&mut self, node: Place, least: Index) -> Sender<Result<(), ReadError>> {
        let (answer, outcome) = oneshot::channel();
        self.reads.push(ReadCall { node, least, outcome });
        answer
    }

    /// Stops waiting for a node. Its writes may still take effect.
    pub(super) fn abandon(&mut self, node: Place) {
        self.writes.retain(|call| call.node != node);
        self.reads.retain(|call| call.node != node);
    }

    /// Describes a call that waits on this node, if there is one.
    pub(super) fn waiting_on(&self, node: Place) -> Option<String> {
        let write = self.writes.iter().find(|call| call.node == node);
        let read = || self.reads.iter().any(|call| call.node == node).then(|| "a read".to_owned());
        write.map(|call| format!("write {}", call.number)).or_else(read)
    }

    /// Checks that a caller must expect this command to take effect.
    pub(super) fn on_committed(&mut self, command: &Bytes) -> Check {
        self.ledger.on_committed(&unstamped(command))
    }

    /// Checks and returns the calls that have ended on a node, whose machine has applied this index.
    pub(super) fn collect(
        &mut self,
        (node, applied): (Place, Index),
        reference: &Reference<'_>,
        report: &mut Report,
    ) -> Check<Vec<Ended>> {
        let mut ended = Vec::new();
        while let Some((call, outcome)) =
            take_ended(&mut self.writes, |it| (it.node == node).then(&mut it.outcome))
        {
            let outcome =
                outcome.ok_or_else(|| format!("{node} drops write {} without an outcome", call.number))?;
            match &outcome {
                Ok(done) => {
                    self.check_applied(&call, done, applied, reference, report).map_err(|problem| {
                        let (number, index) = (call.number, done.index);
                        format!("{node} acknowledges write {number} at index {index}, but {problem}")
                    })?
                }
                Err(error) => self.check_error(&call, error, reference, report)?,
            }
            let index = outcome.as_ref().map(|done| done.index).map_err(WriteError::clone);
            ended.push(Ended::Write(call.number, call.command, index));
            if let Some(caller) = call.caller {
                caller(outcome);
            }
        }
        while let Some((call, outcome)) =
            take_ended(&mut self.reads, |it| (it.node == node).then(|| it.outcome.try_recv()))
        {
            match outcome {
                Some(Ok(())) if applied < call.least => {
                    return Err(format!(
                        "{node} serves a read at index {applied}, but the command at index {} was \
                         committed before the read began",
                        call.least
                    ));
                }
                Some(outcome) => {
                    report.reads += u64::from(outcome.is_ok());
                    ended.push(Ended::Read(outcome));
                }
                None => {
                    return Err(format!("{node} drops a read without an outcome"));
                }
            }
        }
        Ok(ended)
    }

    fn check_applied(
        &mut self,
        call: &WriteCall,
        &Applied { term, index, ref output }: &Applied<Box<dyn Output>>,
        applied: Index,
        reference: &Reference<'_>,
        report: &mut Report,
    ) -> Check {
        let committed = reference.command_at(index).filter(|committed| {
            unstamped(&committed.bytes) == call.command && committed.position == LogPosition::new(term, index)
        });
        let Some(committed) = committed.filter(|_| index > call.after && self.ledger.claim(index)) else {
            return Err("that entry isn't this write's".to_owned());
        };
        if applied < index {
            return Err(format!("its machine has applied only index {applied}"));
        }
        let output = format!("{output:?}");
        report.acknowledged += 1;
        report.forwarded += u64::from(call.is_forwarded);
        report.repeated += u64::from(matches!(committed.effect, Effect::Repeated(_)));
        match &committed.effect {
            Effect::Applied(right) | Effect::Repeated(right) if *right == output => Ok(()),
            Effect::Applied(right) => {
                Err(format!("its output is {output}, and applying each command once gives {right}"))
            }
            Effect::Repeated(right) => {
                Err(format!("it repeats a `write_once` whose output was {right}, and now returns {output}"))
            }
            Effect::Forgotten => Err("it may repeat the `write_once` of a forgotten client".to_owned()),
            Effect::Reused => Err("another command has used its id".to_owned()),
            Effect::Outdated => Err("a later `write_once` of its client came before it".to_owned()),
        }
    }

    fn check_error(
        &mut self,
        call: &WriteCall,
        error: &WriteError,
        reference: &Reference<'_>,
        report: &mut Report,
    ) -> Check {
        let told = format!("write {} on {} failed with \"{error}\"", call.number, call.node);
        let had = |effect| {
            reference
                .commands_after(call.after)
                .any(|it| it.effect == effect && unstamped(&it.bytes) == call.command)
        };
        match error {
            WriteError::Unknown(_) => report.unknown += 1,
            WriteError::Expired(_) if had(Effect::Outdated) => {}
            WriteError::Expired(_) if had(Effect::Forgotten) => report.add(Mark::ForgottenClient),
            WriteError::IdReused if had(Effect::Reused) => report.add(Mark::ReusedId),
            WriteError::Expired(_) | WriteError::IdReused => {
                return Err(format!("{told}, but it is its client's latest `write_once`"));
            }
            _ => {
                report.never_applied += 1;
                self.ledger.on_denied(&call.command, told)?;
            }
        }
        Ok(())
    }
}

/// Removes the first call that has ended among those that `poll` looks at. Also returns its outcome.
fn take_ended<C, T>(
    calls: &mut Vec<C>,
    poll: impl Fn(&mut C) -> Option<Result<Option<T>, Canceled>>,
) -> Option<(C, Option<T>)> {
    for at in 0..calls.len() {
        match poll(&mut calls[at]) {
            None | Some(Ok(None)) => {}
            Some(outcome) => return Some((calls.remove(at), outcome.ok().flatten())),
        }
    }
    None
}
