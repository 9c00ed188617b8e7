//! A loop that keeps the hard state, the snapshot and the log in separate files, and writes in steps.

use std::cell::Cell;
use std::error::Error;

use bytes::{Buf, Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{Config, Entry, Index, LogPosition, MemoryStorage, RawNode, Ready, Snapshot, Storage};
use raft_kit::{Command, Duty, EventLoop, Input, Io, Plan, Reply};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The last byte of a record. A record is shorter than a sector, so zeros replace its start or its end.
const END: u8 = 0xff;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    None,
    NoSteps,
    StateInPlace,
    RenameBeforeSync,
    NoDirectorySync,
    SnapshotBeforeItsLog,
    NoSyncAtStart,
    NoSnapshotFile,
    DamagedStateIsDefault,
}

thread_local! {
    static MISTAKE: Cell<Mistake> = const { Cell::new(Mistake::None) };
}

/// It detects torn records but no damage, whatever `CHECKSUMS` claims.
struct Server<const CHECKSUMS: bool = false> {
    io: Io,
    node: RawNode<MemoryStorage>,
    sum: u64,
    applied: LogPosition,
    /// The index of the snapshot. It names the log, so one rename replaces both.
    saved: Index,
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> BytesMut {
    let mut buffer = BytesMut::new();
    encode(&mut buffer);
    buffer
}

fn records<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Vec<u8> {
    let bodies = entries.into_iter().map(|entry| encoded(|buffer| wire::encode_entry(entry, buffer)));
    bodies.flat_map(|body| [&[u8::try_from(body.len()).unwrap()], &body[..], &[END]].concat()).collect()
}

impl<const CHECKSUMS: bool> Server<CHECKSUMS> {
    fn replace(&self, name: &str, data: &[u8]) -> Outcome {
        let new = if MISTAKE.get() == Mistake::StateInPlace && name == "state" { name } else { "new" };
        self.io.write(new, data)?;
        if MISTAKE.get() == Mistake::RenameBeforeSync {
            self.io.rename(new, name)?;
            self.io.sync(name)?;
        } else {
            self.io.sync(new)?;
            self.io.rename(new, name)?;
        }
        if MISTAKE.get() != Mistake::NoDirectorySync {
            self.io.sync_directory()?;
        }
        Ok(())
    }

    fn save(&mut self, snapshot: &Snapshot, log: &[u8]) -> Outcome {
        let data = encoded(|buffer| wire::encode_snapshot(snapshot, buffer));
        let old = std::mem::replace(&mut self.saved, snapshot.metadata.index);
        if MISTAKE.get() == Mistake::SnapshotBeforeItsLog {
            self.replace("snapshot", &data)?;
        }
        self.replace(&format!("log-{}", self.saved), log)?;
        if MISTAKE.get() != Mistake::NoSnapshotFile || self.saved > self.applied.index {
            self.replace("snapshot", &data)?;
        }
        Ok(self.io.remove(&format!("log-{old}"))?)
    }

    fn write(&mut self, step: &Ready) -> Outcome {
        if let Some(snapshot) = &step.snapshot {
            self.save(snapshot, &[])?;
        }
        if !step.entries.is_empty() {
            self.io.append(&format!("log-{}", self.saved), &records(&step.entries))?;
            self.io.sync(&format!("log-{}", self.saved))?;
        }
        // A crash may lose any hard state without `must_sync`, and here each crash does.
        if let Some(state) = step.hard_state.filter(|_| step.must_sync) {
            self.replace("state", &encoded(|buffer| wire::encode_hard_state(&state, buffer)).repeat(2))?;
        }
        Ok(())
    }

    fn compact(&mut self) -> Outcome {
        let snapshot =
            Snapshot::new(self.applied, self.node.inspect().conf_state(), self.sum.to_be_bytes().to_vec());
        self.node.storage_mut().compact(self.applied.index)?;
        self.save(&snapshot, &records(self.node.storage().all_entries()))?;
        self.node.storage_mut().set_snapshot(snapshot);
        Ok(())
    }
}

impl<const CHECKSUMS: bool> EventLoop for Server<CHECKSUMS> {
    type Storage = MemoryStorage;
    type State = u64;

    const CHECKSUMS: bool = CHECKSUMS;
    const SESSIONS: bool = false;

    fn start(io: Io) -> Outcome<Self> {
        if io.is_new_cluster() {
            io.write("initial", b"")?;
        }
        let mut storage =
            MemoryStorage::new_cluster(io.read("initial").map_or(Vec::new(), |_| io.initial_voters()));
        let (mut sum, mut applied, mut restored) = Default::default();
        if let Ok(data) = io.read("snapshot") {
            let snapshot = wire::decode_snapshot(data.into())?;
            (sum, applied) = (snapshot.data.clone().try_get_u64()?, snapshot.position());
            restored = snapshot.metadata.clone();
            storage.apply_snapshot(snapshot)?;
        }
        if let Ok(data) = io.read("state") {
            let (state, copy) = data.split_at(data.len() / 2);
            if MISTAKE.get() != Mistake::DamagedStateIsDefault || state == copy {
                storage.set_hard_state(wire::decode_hard_state(state.to_vec().into())?);
            }
        }
        let name = format!("log-{}", applied.index);
        let mut rest = Bytes::from(io.read(&name).unwrap_or_default());
        while let Some(size) = rest
            .first()
            .map(|size| usize::from(*size))
            .filter(|size| *size > 0 && rest.get(size + 1) == Some(&END))
        {
            storage.append(&[wire::decode_entry(rest.split_to(size + 2).slice(1..=size))?].into())?;
        }
        if MISTAKE.get() != Mistake::NoSyncAtStart || storage.hard_state().term.is_zero() || !rest.is_empty()
        {
            io.write("new", &records(storage.all_entries()))?;
            io.sync("new")?;
            io.rename("new", &name)?;
            io.sync_directory()?;
        }
        let node = RawNode::builder(Config::new(io.id(), io.seed())).applied(restored).start(storage)?;
        Ok(Server { io, node, sum, applied, saved: applied.index })
    }

    fn handle(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => self.node.tick(),
            Input::Message(message) => {
                self.node.step(message).or_else(|it| if it.is_fatal() { Err(it) } else { Ok(()) })?
            }
            Input::Write(request, command) => {
                self.io.reply(request, self.node.propose(command).map_or(Reply::Failed, |_| Reply::Unknown));
            }
            Input::Read(request) => self.io.reply(request, Reply::Failed),
            Input::Change(change) => _ = self.node.propose_conf_change(change),
            _ => {}
        }
        Ok(())
    }

    fn work(&mut self) -> Outcome {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            ready.messages.drain(..).for_each(|message| self.io.send(message));
            if MISTAKE.get() == Mistake::NoSteps {
                self.write(&ready)?;
            } else {
                ready.steps().iter().try_for_each(|step| self.write(step))?;
            }
            self.node.storage_mut().persist(&ready)?;
            ready.persisted_messages.drain(..).for_each(|message| self.io.send(message));
            if let Some(snapshot) = &ready.snapshot {
                (self.sum, self.applied) = (snapshot.data.clone().try_get_u64()?, snapshot.position());
            }
            for entry in &ready.committed_entries {
                entry.data().into_iter().for_each(|command| Self::apply(&mut self.sum, command));
                if let Some(change) = entry.payload.as_conf_change() {
                    let _ = self.node.apply_conf_change(&change);
                }
                self.applied = entry.position();
            }
            self.node.advance(&ready)?;
            let unsaved = self.applied.index.next().since(self.node.storage().first_index()?);
            if unsaved >= if ready.snapshot_needed.is_some() { 1 } else { 10 } {
                self.compact()?;
            }
        }
        Ok(())
    }

    fn node(&self) -> &RawNode<MemoryStorage> {
        &self.node
    }

    fn state(&self) -> u64 {
        self.sum
    }

    fn command(command: Command) -> Bytes {
        command.value().to_be_bytes().to_vec().into()
    }

    fn apply(sum: &mut u64, command: &Bytes) {
        *sum += command.clone().get_u64();
    }

    fn query(sum: &u64) -> String {
        sum.to_string()
    }
}

#[test]
fn writing_in_steps_raises_no_alarm() {
    MISTAKE.set(Mistake::None);
    for seed in 0..10 {
        Plan::from_seed(seed).run::<Server>().unwrap_or_else(|it| panic!("{}", it.shrink::<Server>()));
    }
}

#[test]
fn mistakes_with_separate_files_are_named() {
    for (mistake, duty) in [
        (Mistake::NoSteps, Duty::WriteInOrder),
        (Mistake::StateInPlace, Duty::WriteInOrder),
        (Mistake::RenameBeforeSync, Duty::Sync),
        (Mistake::NoDirectorySync, Duty::Sync),
        (Mistake::SnapshotBeforeItsLog, Duty::CompactSafely),
        (Mistake::NoSyncAtStart, Duty::SyncAtStart),
        (Mistake::NoSnapshotFile, Duty::CompactSafely),
    ] {
        MISTAKE.set(mistake);
        let finding = (0..200).find_map(|seed| Plan::from_seed(seed).run::<Server>().err());
        assert_eq!(finding.as_ref().and_then(|it| it.duty()), Some(duty), "{mistake:?}: {finding:?}");
    }
}

#[test]
fn damage_is_found_in_each_file() {
    MISTAKE.set(Mistake::None);
    let mut missing = vec!["in \"log-", "in \"snapshot\"", "in \"state\""];
    for finding in (0..200).filter_map(|seed| Plan::from_seed(seed).run::<Server<true>>().err()) {
        assert_eq!(finding.duty(), Some(Duty::RefuseDamage), "{finding}");
        missing.retain(|place| !finding.to_string().contains(place));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no flipped bit was reported {missing:?}");
}

#[test]
fn a_default_in_place_of_a_damaged_hard_state_is_found() {
    MISTAKE.set(Mistake::DamagedStateIsDefault);
    let mut findings = (0..200).filter_map(|seed| Plan::from_seed(seed).run::<Server<true>>().err());
    let finding = findings.find(|finding| finding.to_string().contains("in \"state\", and"));
    assert_eq!(finding.and_then(|it| it.duty()), Some(Duty::RefuseDamage));
}
