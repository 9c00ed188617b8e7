//! Lets a run begin at a high index: each initial voter first catches up from two stand-ins for the others.

use std::error::Error;
use std::mem::take;

use raft_core::{
    Bytes, ConfState, Config, HardState, Index, LogPosition, MemoryStorage, Message, NodeId, RawNode,
    Snapshot, Term,
};

use crate::duty::{Duty, Neglect, Verdict};
use crate::event_loop::{EventLoop, Input};
use crate::guard::guarded;
use crate::io::initial_voters;
use crate::monitor::Shared;
use crate::process::{Machine, Process};

/// The number of rounds of messages in which a node must have caught up.
const MAX_ROUNDS: usize = 1_000;

/// The highest term at which a run begins.
const MAX_TERM: u32 = 65_530;

/// Leaves the machine with the files of a voter that has caught up, unless the loop has no empty snapshot.
pub(crate) fn prepare<L: EventLoop>(machine: &mut Machine, shared: &mut Shared<L>, index: u32) -> Verdict {
    let position = LogPosition::new(Term::new(index.min(MAX_TERM).into()), Index::new(index.into()));
    let Some(first) = snapshot::<L>(position) else { return Ok(()) };
    let id = machine.identity.id;
    machine.identity.is_initial = false;
    shared.history.begin_at(position);
    let others = initial_voters().into_iter().filter(|it| *it != id);
    let mut others: Vec<_> = guarded(|| others.map(|id| stand_in(id, &first)).collect())?;
    let (mut process, mut network) = (Process::start(machine, shared, id.get())?, Vec::new());
    guarded(|| Ok(others[0].campaign()?))?;
    for _ in 0..MAX_ROUNDS {
        network.extend(process.work(machine, shared)?.map(|message| *message));
        guarded(|| others.iter_mut().try_for_each(|node| work::<L>(node, &mut network)))?;
        let (leader, view) = (&mut others[0], &process.monitor.view);
        let entries: Vec<_> = leader.storage().all_entries().cloned().collect();
        shared.history.on_sent(position, &entries);
        if network.is_empty() {
            if view.is_full && view.applied == leader.inspect().last_index() {
                process.discard();
                return Ok(());
            }
            leader.tick();
        }
        for message in take(&mut network) {
            match others.iter_mut().find(|node| node.id() == message.to) {
                Some(node) => guarded(|| Ok(node.step(message)?))?,
                None => process.push(Input::Message(message)),
            }
        }
    }
    Err(Neglect::new(Duty::Drive, format!("Node {id} doesn't catch up from a snapshot at index {index}")))
}

fn snapshot<L: EventLoop>(position: LogPosition) -> Option<Snapshot> {
    let mut snapshot = Snapshot::new(position, ConfState::of_voters(initial_voters()), Bytes::new());
    snapshot.data = L::empty_snapshot(&snapshot.metadata)?;
    Some(snapshot)
}

/// Inlined, so that a loop on `MemoryStorage` compiles its node only once.
#[inline]
fn stand_in(id: NodeId, snapshot: &Snapshot) -> Result<RawNode<MemoryStorage>, Box<dyn Error>> {
    let (mut storage, LogPosition { term, index }) = (MemoryStorage::joining(), snapshot.position());
    storage.apply_snapshot(snapshot.clone())?;
    storage.set_hard_state(HardState { term, commit: index, ..HardState::default() });
    Ok(RawNode::builder(Config::new(id, 0)).applied(snapshot.metadata.clone()).start(storage)?)
}

fn work<L: EventLoop>(
    node: &mut RawNode<MemoryStorage>,
    network: &mut Vec<Message>,
) -> Result<(), Box<dyn Error>> {
    while node.has_ready() {
        let mut ready = node.ready();
        node.storage_mut().persist(&ready)?;
        network.extend(ready.messages.drain(..).chain(ready.persisted_messages.drain(..)));
        node.advance(&ready)?;
        if let Some(snapshot) = ready.committed_entries.last().and_then(|last| snapshot::<L>(last.position()))
        {
            node.storage_mut().set_snapshot(snapshot);
        }
    }
    Ok(())
}
