//! Carries the table on `Host`s, with sockets, files and real time.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;

use raft_host::admin::{self, Response};
use raft_host::{AddressBook, LinkFault, LinkFaults, ReadOptions, Status, WriteOptions};

use super::requests::{Operation, Request, describe, describe_change};
use super::steps::Carrier;
use crate::nodes::*;

pub(super) struct Hosts {
    nodes: BTreeMap<usize, Host<Durable>>,
    site: Site,
    faults: LinkFaults,
    started: Instant,
}

impl Carrier for Hosts {
    const IS_HOST: bool = true;

    async fn new(voters: usize) -> Hosts {
        let site = Site::new(voters).await.with(|it| it.snapshot_every = 10_000);
        Hosts { nodes: BTreeMap::new(), site, faults: LinkFaults::new(), started: Instant::now() }
    }

    async fn start(&mut self, number: usize, campaigns: bool) {
        let adjust = |it: &mut Settings| if campaigns { it.election_ticks = 25 } else { steady(it) };
        let node = self.site.start_with(number, adjust).await;
        node.set_link_faults(self.faults.clone());
        self.nodes.insert(number, node);
    }

    async fn stop(&mut self, number: usize) {
        stop(self.nodes.remove(&number)).await;
    }

    fn wipe_log(&mut self, number: usize) {
        fs::remove_dir_all(self.site.data_dir(number)).unwrap();
    }

    fn place(&mut self, number: usize) -> &mut Place {
        &mut self.site.places[number - 1]
    }

    async fn settle(&mut self) {
        establish(&Vec::from_iter(self.nodes.values().cloned())).await;
    }

    fn isolate(&mut self, number: Option<usize>) {
        let links =
            |number| (1..=5).flat_map(move |other| [(id(number), id(other)), (id(other), id(number))]);
        self.faults = number.into_iter().flat_map(links).map(|link| (link, LinkFault::Cut)).collect();
        self.nodes.values().for_each(|node| node.set_link_faults(self.faults.clone()));
    }

    fn begin(&mut self, number: usize, mut request: Request, result: Sender<String>) {
        let addrs =
            Vec::from_iter(self.site.addrs.iter().map(|(id, addr)| (format!("node:{id}"), addr.clone())));
        if let Operation::SetMember(Member { addr: Some(addr), .. }) = &mut request.operation
            && let Some((_, real)) = addrs.iter().find(|(name, _)| name == addr)
        {
            addr.clone_from(real);
        }
        let node = self.nodes[&number].clone();
        let node = if request.forwards { node } else { node.without_forwarding() };
        tokio::spawn(async move {
            let text = if request.is_administered {
                administer(node, request).await
            } else {
                call(node, request).await
            };
            result.send(addrs.iter().fold(text, |text, (name, real)| text.replace(real, name)))
        });
    }

    async fn status(&self, number: usize) -> Status {
        status(&self.nodes[&number]).await
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn pass_time(&mut self) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn call(node: Host<Durable>, request: Request) -> String {
    let deadline = tokio::time::Instant::now() + request.time.unwrap_or(LIMIT);
    match request.operation {
        Operation::Write(command) => {
            let options = WriteOptions::new().deadline(deadline);
            let options = options.single_attempt(request.single_attempt).fail_fast(request.fail_fast);
            let options = request.id.map_or(options, |id| options.id(id));
            let options = request.leaderless_timeout.map_or(options, |it| options.leaderless_timeout(it));
            describe(node.write_with(command, options).await.map(|written| written.output))
        }
        Operation::Read => {
            let options = ReadOptions::new(Linearizable).deadline(deadline).fail_fast(request.fail_fast);
            describe(node.read_with(options, Durable::count).await)
        }
        Operation::SetMember(member) => describe_change(node.set_member_with(member, |_| ()).await),
        Operation::Remove(id) => describe_change(node.remove(id).await),
        Operation::Change(changes) => {
            describe_change(node.change(changes, AddressBook::default(), false, deadline).await)
        }
        Operation::Transfer(to) => describe(node.transfer(Some(to), deadline).await),
    }
}

async fn administer(node: Host<Durable>, request: Request) -> String {
    let mut order = node.administer(match request.operation {
        Operation::SetMember(member) => admin::Request::SetMember(member),
        Operation::Remove(id) => admin::Request::Remove { id, force: false },
        other => panic!("the table doesn't administer {other:?}"),
    });
    if let Some(time) = request.time {
        order = order.deadline(tokio::time::Instant::now() + time);
    }
    match order.await {
        Ok(ref response @ Response::Changed(ref change)) => {
            format!("{}: {response}", describe_change(Ok(change.changed.clone())))
        }
        other => describe(other),
    }
}
