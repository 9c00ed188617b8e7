//! The same counter on a `Node` with its default settings, in a blocking loop. The writer runs in that loop.

use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use mio::Waker;
use raft_driver::logging::{self, Level};
use raft_driver::node::{Action, Input, Request, uptime};
use raft_driver::{GroupId, NodeId, NodeSettings, ReadMode};
use raft_example_sockets::transport::Transport;

use crate::hosted::Counter;
use crate::node::{Node, Result, SIZE};

type Task = Box<dyn FnOnce(&mut Loop) + Send>;

struct Loop {
    node: raft_driver::Node<Counter>,
    transport: Transport,
}

impl Loop {
    /// Runs the node until a value arrives.
    fn until<T>(&mut self, values: &Receiver<T>) -> Result<T> {
        loop {
            while let Some(action) = self.node.poll(uptime())? {
                match action {
                    Action::Send(addr, datagram) => self.transport.send(&addr, &datagram),
                    Action::Run(job) => self.node.handle(uptime(), Input::Done(job.run())),
                    _ => return Err("a node needs a repair".into()),
                }
            }
            if let Ok(value) = values.try_recv() {
                return Ok(value);
            }
            for input in self.transport.wait(self.node.next_deadline().saturating_sub(uptime()))? {
                self.node.handle(uptime(), input);
            }
        }
    }

    fn ask<T>(&mut self, request: impl FnOnce(Sender<T>) -> Request<Counter>) -> Result<T> {
        let (answer, answered) = channel();
        self.node.handle(uptime(), Input::Request(request(answer)));
        self.until(&answered)
    }

    /// Returns the count, and whether node 1 leads.
    fn read(&mut self) -> Result<(u64, bool)> {
        let read = |to: Sender<_>| {
            Request::<Counter>::read(ReadMode::Quorum, move |it| _ = to.send(it.map(|it| it.0)))
        };
        Ok((self.ask(read)??, self.node.view(GroupId::FIRST).is_some_and(|it| it.leader == NodeId::new(1))))
    }

    fn write_until(&mut self, deadline: Instant) -> Result<u64> {
        let ((answer, answered), mut writes) = (channel(), 0);
        while writes == 0 || Instant::now() < deadline {
            let answer = answer.clone();
            let write = Request::write(vec![1; SIZE], move |result| drop(answer.send(result)));
            self.node.handle(uptime(), Input::Request(write));
            self.until(&answered)??;
            writes += 1;
        }
        Ok(writes)
    }
}

/// A handle to the loop's thread.
pub(crate) struct Looped(Sender<Task>, Waker);

impl Looped {
    fn call<T: Send + 'static>(
        &self,
        task: impl FnOnce(&mut Loop) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (answer, answered) = channel();
        let _ = self.0.send(Box::new(move |it| drop(answer.send(task(it)))));
        self.1.wake()?;
        answered.recv()?
    }
}

impl Node for Looped {
    fn start(id: u64, listener: TcpListener, addrs: &[&str], dir: &Path) -> Result<Looped> {
        let mut settings = NodeSettings::new(id, dir, (1..).zip(addrs.iter().copied()));
        settings.log = logging::stderr(Level::Error);
        settings.bootstrap()?;
        let ((transport, waker), (tasks, queued)) = (Transport::new(listener)?, channel::<Task>());
        let mut own =
            Loop { node: raft_driver::Node::start(settings, Counter::default(), uptime())?, transport };
        std::thread::spawn(move || {
            while let Ok(task) = own.until(&queued) {
                task(&mut own);
            }
        });
        let looped = Looped(tasks, waker);
        while !looped.call(Loop::read)?.1 {
            // This fails on the nodes that don't lead.
            let _ = looped
                .call(|it| it.ask(|to| Request::transfer(NodeId::new(1), move |it| drop(to.send(it)))))?;
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(looped)
    }

    fn write(&mut self, _: usize, deadline: Instant) -> Result<u64> {
        self.call(move |it| it.write_until(deadline))
    }

    fn finish(&self, writes: u64) -> Result<()> {
        match self.call(Loop::read)? {
            (_, false) => Err("the leader has changed: run this on an idle machine".into()),
            (count, _) if count != writes => Err(format!("a node has {count} of {writes} writes").into()),
            _ => Ok(()),
        }
    }
}
