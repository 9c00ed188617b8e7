//! A counter that three processes replicate. Create the cluster once:
//!
//! ```text
//! for id in 1 2 3; do
//!   cargo run -p raft-example-counter -- bootstrap $id \
//!     counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! done
//! ```
//!
//! Then start each node in a terminal of its own:
//!
//! ```text
//! cargo run -p raft-example-counter -- start 1 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! cargo run -p raft-example-counter -- start 2 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! cargo run -p raft-example-counter -- start 3 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! ```
//!
//! Type `+1` or `get`. Kill any process with `kill -9`, continue on the other two, and start it again.
//! You may also delete its file first. `+1 CLIENT SEQUENCE`, with two numbers, is safe to repeat. On the
//! leader, `remove ID` and `add ID ADDRESS` change the voters. Start a new node with a list that ends with
//! its own address.

mod network;

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::BufRead;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use raft_core::{ConfChangeV2, Message, NodeId};
use raft_example_counter::counter::{introduction, session};
use raft_example_counter::server::{Network, Reply, Server, Settings, bootstrap};

use network::Peers;

const USAGE: &str = "usage: raft-example-counter bootstrap|start ID DIRECTORY ADDRESS...";

const TICK: Duration = Duration::from_millis(50);

/// The capacity of each queue.
const QUEUE: usize = 1024;

enum Input {
    Message(Message),
    /// A node has connected, and listens at this address.
    Peer(NodeId, SocketAddr),
    /// The connection to a peer has broken.
    Unreachable(NodeId),
    /// A line that was typed.
    Line(Vec<u8>),
}

/// The only client is the terminal.
impl Network for &Peers {
    fn send(&self, message: Message) {
        self.enqueue(message);
    }

    fn reply(&self, _: u64, reply: Reply) {
        match reply {
            Reply::Written(count) | Reply::Read(count) => println!("{count}"),
            Reply::NotLeader(leader) => println!("node {leader} leads, type it there"),
            Reply::Unknown => println!("unknown: this node missed the outcome"),
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [verb, id, directory, addresses @ ..] = arguments.as_slice() else { return Err(USAGE.into()) };
    if verb != "bootstrap" && verb != "start" {
        return Err(USAGE.into());
    }
    let id: NodeId = id.parse()?;
    let addresses: Vec<SocketAddr> =
        addresses.iter().map(|address| address.parse()).collect::<Result<_, _>>()?;
    let mut nodes: BTreeMap<NodeId, SocketAddr> = (1..).filter_map(NodeId::new).zip(addresses).collect();
    let voters = nodes.keys().copied().collect();
    let own = nodes.remove(&id).ok_or("there is no address for this id")?;
    // Only one process can have the address, so no other one uses the node's file.
    let listener = TcpListener::bind(own).map_err(|error| format!("can't listen on {own}: {error}"))?;
    std::fs::create_dir_all(directory)?;
    if verb == "bootstrap" {
        return bootstrap(id, voters, PathBuf::from(directory));
    }

    let (sender, inputs) = mpsc::sync_channel(QUEUE);
    network::listen(listener, sender.clone());
    let peers = Peers::new((id, own), sender.clone());
    thread::spawn(move || {
        for line in std::io::stdin().lock().split(b'\n').map_while(Result::ok) {
            let _ = sender.send(Input::Line(line));
        }
    });
    let settings = Settings { id, seed: RandomState::new().build_hasher().finish(), voters, log_length: 100 };
    let mut server = Server::start(settings, PathBuf::from(directory), &peers)?;
    if server.node.membership().is_empty() {
        eprintln!("this node has no members, so it waits for a leader; a new cluster needs `bootstrap`");
    }

    let mut next_tick = Instant::now() + TICK;
    loop {
        // The command line overrides the replicated addresses, and those override what a peer says.
        let added = server.counter.addresses.iter().filter(|(id, _)| !nodes.contains_key(id));
        added.chain(&nodes).for_each(|(id, address)| peers.set_address(*id, *address));
        let first = inputs.recv_timeout(next_tick.saturating_duration_since(Instant::now()));
        // Take all inputs that have queued up, so that one `Ready` and one sync cover them.
        for input in first.into_iter().chain(inputs.try_iter().take(QUEUE)) {
            match input {
                Input::Line(line) => process(&mut server, &line).unwrap_or_else(|error| println!("{error}")),
                Input::Message(message) => server.step(message)?,
                Input::Peer(id, address) if !peers.knows(id) => peers.set_address(id, address),
                Input::Peer(..) => {}
                Input::Unreachable(id) => server.node.report_unreachable(id),
            }
        }
        if Instant::now() >= next_tick {
            server.tick();
            next_tick = Instant::now() + TICK;
        }
        server.work()?;
    }
}

/// Starts a command. Its result is printed when it is known.
fn process(server: &mut Server<PathBuf, &Peers>, line: &[u8]) -> Result<(), Box<dyn Error>> {
    // Files from Windows may start with a byte order mark, and end their lines with CR LF.
    let line = std::str::from_utf8(line)?.trim_start_matches('\u{feff}').trim_end();
    match line.split_once(' ') {
        Some(("add", node)) if node.contains(' ') => {
            let (id, _) = introduction(node.as_bytes()).ok_or("type add ID IP:PORT")?;
            server.change(ConfChangeV2 { context: node.to_owned().into(), ..ConfChangeV2::add_voter(id) })?;
        }
        Some(("add", id)) => server.change(ConfChangeV2::add_voter(id.parse()?))?,
        Some(("remove", id)) => server.change(ConfChangeV2::remove(id.parse()?))?,
        _ if line == "get" => server.read(0),
        _ if line == "+1" || session(line.as_bytes()).is_some() => server.write(0, line.to_owned().into()),
        _ => println!("type +1 or get"),
    }
    Ok(())
}
