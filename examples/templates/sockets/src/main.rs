//! A durable, replicated counter on one blocking thread and real sockets, with all protections.
//!
//! ```text
//! cargo run -p raft-example-sockets -- 1 bootstrap   # once, and likewise for nodes 2 and 3
//! cargo run -p raft-example-sockets -- 1             # each node in its own terminal
//! ```
//!
//! Type `+1` to count, or anything else to read.

#[cfg(test)]
mod tests;

use std::io::{self, BufRead};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use raft_driver::node::{Action, Input, Request, uptime};
use raft_driver::{Node, NodeSettings, ReadMode};
use raft_example_sockets::counter::Counter;
use raft_example_sockets::transport::Transport;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Runs the node until a client sends `None`.
fn serve(
    settings: NodeSettings,
    mut transport: Transport,
    clients: &Receiver<Option<Request<Counter>>>,
) -> Result<()> {
    let mut node = Node::start(settings, Counter(0), uptime())?;
    loop {
        while let Some(action) = node.poll(uptime())? {
            match action {
                Action::Send(addr, datagram) => transport.send(&addr, &datagram),
                Action::Run(job) => node.handle(uptime(), Input::Done(job.run())),
                Action::Restart => node = node.restart(Counter(0), uptime())?,
                _ => {}
            }
        }
        for input in transport.wait(node.next_deadline().saturating_sub(uptime()))? {
            node.handle(uptime(), input);
        }
        for request in clients.try_iter() {
            let Some(request) = request else { return Ok(node.stop()?) };
            node.handle(uptime(), Input::Request(request));
        }
    }
}

fn main() -> Result<()> {
    let id = std::env::args().nth(1).ok_or("usage: sockets ID [bootstrap]")?.parse()?;
    let members = [(1, "127.0.0.1:7401"), (2, "127.0.0.1:7402"), (3, "127.0.0.1:7403")];
    let settings = NodeSettings::new(id, format!("data/sockets-{id}"), members);
    if std::env::args().any(|argument| argument == "bootstrap") {
        return Ok(settings.bootstrap()?);
    }
    let listener = TcpListener::bind(settings.members.get(&id).ok_or("the id must be 1, 2 or 3")?)?;
    let ((transport, waker), (requests, clients)) = (Transport::new(listener)?, channel());
    std::thread::spawn(move || -> Option<()> {
        for line in io::stdin().lock().split(b'\n') {
            // Files from Windows may start with a byte order mark.
            let request = match String::from_utf8(line.ok()?) {
                Ok(line) if line.trim_start_matches('\u{feff}').trim() == "+1" => {
                    Request::write("+1", |count| println!("{count:?}"))
                }
                Ok(_) => Request::read(ReadMode::Quorum, |counter| println!("{counter:?}")),
                Err(error) => {
                    println!("error: {error}");
                    continue;
                }
            };
            requests.send(Some(request)).ok().and(waker.wake().ok())?;
        }
        None
    });
    serve(settings, transport, &clients)
}
