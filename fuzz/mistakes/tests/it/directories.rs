//! Each directory has its own names, and needs its own sync.

use std::error::Error;

use raft_core::{Bytes, NodeId, RawNode};
use raft_disk::DiskStorage;
use raft_kit::{Command, EventLoop, Input, Io};

use crate::short_report;
use raft_example_journal::glue::Simulated as Journal;

/// The journal on `DiskStorage`, with a file of its own that it needs as soon as it has a term.
struct WithFile<const SYNCS_DIRECTORY: bool>(Journal);

#[rustfmt::skip]
impl<const SYNCS_DIRECTORY: bool> EventLoop for WithFile<SYNCS_DIRECTORY> {
    type Storage = DiskStorage;
    type State = <Journal as EventLoop>::State;

    const SESSIONS: bool = Journal::SESSIONS;
    const THREADS: usize = Journal::THREADS;

    fn start(io: Io) -> Result<Self, Box<dyn Error>> {
        if io.list().is_empty() && io.directory("raft").list().is_empty() {
            io.write("marker", b"")?;
        }
        if SYNCS_DIRECTORY {
            io.sync_directory()?;
        }
        let journal = Journal::start(io.clone())?;
        if !journal.node().term().is_zero() {
            io.read("marker")?;
        }
        Ok(WithFile(journal))
    }
    fn handle(&mut self, input: Input) -> Result<(), Box<dyn Error>> { self.0.handle(input) }
    fn work(&mut self) -> Result<(), Box<dyn Error>> { self.0.work() }
    fn background(&mut self, thread: usize) -> Result<bool, Box<dyn Error>> { self.0.background(thread) }
    fn node(&self) -> &RawNode<DiskStorage> { self.0.node() }
    fn state(&self) -> Self::State { self.0.state() }
    fn command(command: Command) -> Bytes { Journal::command(command) }
    fn apply(state: &mut Self::State, command: &Bytes) { Journal::apply(state, command) }
    fn query(state: &Self::State) -> String { Journal::query(state) }
}

#[test]
fn the_syncs_of_the_ready_made_storage_do_not_cover_other_files() {
    let report = short_report::<WithFile<false>>();
    assert!(report.starts_with("neglected duty `sync`"), "{report}");
    assert!(report.contains("no file \"marker\"") && report.contains("the directory."), "{report}");
    for seed in 1..4 {
        raft_kit::Plan::from_seed(seed).run::<WithFile<true>>().unwrap();
    }
}

#[test]
fn a_sync_covers_the_names_in_its_directory_only() {
    let io = Io::empty_directory(NodeId::new(1).unwrap(), 0);
    let (one, two) = (io.directory("one"), io.directory("two"));
    // The first of these is no file of the directory `one`.
    for (directory, name) in [(&io, "one/file"), (&one, "file"), (&two, "old")] {
        directory.write(name, name.as_bytes()).unwrap();
        directory.sync(name).unwrap();
    }
    two.sync_directory().unwrap();
    two.remove("old").unwrap();
    two.write("new", b"").unwrap();
    two.remove("new").unwrap();
    io.sync_directory().unwrap();

    let crashes = Vec::from_iter((0..50).map(|seed| io.after_crash(seed)));
    assert!(crashes.iter().all(|left| left.list() == ["one/file"]));
    assert!(crashes.iter().any(|left| left.directory("one").list().is_empty()));
    assert!(crashes.iter().any(|left| left.directory("one").read("file").is_ok_and(|it| it == b"file")));
    assert!(crashes.iter().any(|left| left.directory("two").read("old").is_ok_and(|it| it == b"old")));
    assert!(crashes.iter().any(|left| left.directory("two").read("new").is_ok()));
}
