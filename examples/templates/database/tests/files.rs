//! Runs a single node on redb and real files.

use std::{cell::RefCell, fs, path::Path};

use raft_core::{ConfState, Config, Message, NodeId, Storage};
use raft_example_database::database::{Batch, Database, Result};
use raft_example_database::server::{Network, Reply, Server};
use raft_example_database::tables::Tables;
use raft_example_database::{machine, on_redb};

#[derive(Default)]
struct Client(RefCell<Option<Reply>>);

impl Network for &Client {
    fn send(&self, message: Message) {
        panic!("a single node sends {message:?}");
    }

    fn reply(&self, _: u64, reply: Reply) {
        self.0.replace(Some(reply));
    }
}

fn bootstrap(directory: &Path) -> Result<()> {
    Tables::bootstrap(&mut on_redb::open(directory)?, ConfState::of_voters(NodeId::new(1)))
}

impl Client {
    fn start(&self, directory: &Path) -> Server<redb::Database, &Client> {
        let (id, database) = (NodeId::new(1).unwrap(), on_redb::open(directory).unwrap());
        let mut server = Server::start(Config::new(id, 1), 2, database, self).unwrap();
        for _ in 0..30 {
            server.node.tick();
            server.work().unwrap();
        }
        server
    }

    fn expect(&self, server: &mut Server<redb::Database, &Client>, command: &[u8], count: u64) {
        server.write(1, command);
        server.work().unwrap();
        assert_eq!(self.0.take(), Some(Reply::Count(count)));
    }
}

#[test]
fn the_count_and_the_sessions_survive_a_restart() {
    let (directory, client) = (tempfile::tempdir().unwrap(), Client::default());
    assert!(client.start(directory.path()).node.membership().is_empty(), "a start creates no cluster");
    bootstrap(directory.path()).unwrap();
    let mut server = client.start(directory.path());
    (1..=10).for_each(|sequence| client.expect(&mut server, &machine::command(7, sequence), sequence));
    drop(server);
    assert!(bootstrap(directory.path()).unwrap_err().to_string().contains("just start this node"));

    let mut server = client.start(directory.path());
    assert!(server.node.storage().first_index().unwrap().get() > 5);
    client.expect(&mut server, &machine::command(7, 10), 10);
    client.expect(&mut server, b"invalid", 10);
    client.expect(&mut server, &machine::command(7, 11), 11);
}

#[test]
fn an_interrupted_creation_is_repeated_but_a_damaged_database_is_refused() {
    let (directory, client) = (tempfile::tempdir().unwrap(), Client::default());
    fs::write(directory.path().join("raft.redb.new"), [0; 4096]).unwrap();
    bootstrap(directory.path()).unwrap();
    client.expect(&mut client.start(directory.path()), &machine::command(7, 1), 1);

    fs::write(directory.path().join("raft.redb"), [0; 4096]).unwrap();
    assert!(on_redb::open(directory.path()).is_err());
}

#[test]
fn a_flipped_bit_is_refused_after_a_clean_shutdown() {
    let (directory, value) = (tempfile::tempdir().unwrap(), b"a synced value");
    let batch = Batch::from([(b"key".to_vec(), Some(value.to_vec()))]);
    on_redb::open(directory.path()).unwrap().write(batch, true).unwrap();

    let path = directory.path().join("raft.redb");
    let mut content = fs::read(&path).unwrap();
    let offset = content.windows(value.len()).position(|bytes| bytes == value).unwrap();
    content[offset] ^= 1;
    fs::write(path, content).unwrap();
    assert!(on_redb::open(directory.path()).is_err());
}
