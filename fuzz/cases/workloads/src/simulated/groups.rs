//! A machine returns to many groups, whose messages share one ordered connection from their leaders' machine.

use std::collections::VecDeque;

use bytes::Bytes;

use super::cluster::Cluster;
use super::model::{BYTE, CENTRE, Model, TICK};
use super::replica::{Packet, Replica, Work, Write};

const GROUPS: usize = 250;
/// The commands that the machine has missed in each group.
const COMMANDS: usize = 32;
static COMMAND: [u8; 64_000] = [0; 64_000];
/// The number of the machine that returns.
const RETURNING: usize = 2;
/// The ticks for which only the first machine has a clock, so that it leads all groups.
const HEAD_START: u64 = 40;

/// Returns the time until the machine has caught up, and the time that its link needs for the commands.
pub(super) fn machine_returns<R: Replica>() -> (u64, u64) {
    let mut cluster = Cluster::<Machine<R>>::new(Model { queue: usize::MAX, byte: 0, ..CENTRE }, 1);
    cluster.run(HEAD_START * TICK);
    (cluster.deaf, cluster.mute) = (Some(RETURNING), Some(RETURNING));
    (0..COMMANDS).for_each(|_| cluster.load(Bytes::from_static(&COMMAND)));
    cluster.run(20 * TICK);
    cluster.stop(RETURNING);
    cluster.resume(RETURNING);
    (cluster.deaf, cluster.mute, cluster.model.byte) = (None, None, BYTE);
    let start = cluster.now;
    let has_caught_up = cluster.run_until(6_000 * TICK, |it| it.applied(RETURNING) == GROUPS * COMMANDS);
    assert!(has_caught_up, "the machine doesn't catch up");
    (cluster.now - start, (GROUPS * COMMANDS * COMMAND.len()) as u64 * BYTE)
}

/// A replica of each group. All groups get the same requests.
struct Machine<R> {
    groups: Vec<R>,
    ignored_ticks: u64,
    /// The groups that may have work.
    due: VecDeque<usize>,
    /// The group of each write in progress.
    writes: VecDeque<usize>,
}

impl<R: Replica> Machine<R> {
    fn call_all(&mut self, call: impl FnMut(&mut R)) {
        self.groups.iter_mut().for_each(call);
        self.due = (0..GROUPS).collect();
    }
}

impl<R: Replica> Replica for Machine<R> {
    type Message = (usize, R::Message);

    fn start(number: usize, model: &Model, seed: u64) -> Self {
        let groups = (0..GROUPS).map(|group| R::start(number, model, seed ^ group as u64)).collect();
        let ignored_ticks = if number == 0 { 0 } else { HEAD_START };
        Machine { groups, ignored_ticks, due: VecDeque::new(), writes: VecDeque::new() }
    }

    fn restart(&mut self, seed: u64) {
        self.groups.iter_mut().zip(0..).for_each(|(replica, group)| replica.restart(seed ^ group));
        self.writes.clear();
    }

    fn tick(&mut self) {
        match self.ignored_ticks {
            0 => self.call_all(R::tick),
            _ => self.ignored_ticks -= 1,
        }
    }

    fn step(&mut self, (group, message): Self::Message) {
        self.groups[group].step(message);
        self.due.push_back(group);
    }

    fn propose(&mut self, commands: Vec<Bytes>) -> bool {
        self.call_all(|replica| assert!(replica.propose(commands.clone())));
        true
    }

    fn read(&mut self, context: Bytes) {
        self.call_all(|replica| replica.read(context.clone()));
    }

    fn transfer(&mut self, to: usize) {
        self.call_all(|replica| replica.transfer(to));
    }

    fn report_unreachable(&mut self, peer: usize) {
        self.call_all(|replica| replica.report_unreachable(peer));
    }

    fn leads(&self) -> bool {
        self.groups.iter().all(R::leads)
    }

    fn storage_reads(&self) -> u64 {
        self.groups.iter().map(R::storage_reads).sum()
    }

    fn work(&mut self) -> Option<Work<Self::Message>> {
        loop {
            let group = *self.due.front()?;
            let Some(Work { packets, restored, mut applied, reads, write }) = self.groups[group].work()
            else {
                self.due.pop_front();
                continue;
            };
            let wrap = |packets: Vec<Packet<R::Message>>| {
                let wrap = |Packet { to, bytes, message }| Packet { to, bytes, message: (group, message) };
                packets.into_iter().map(wrap).collect()
            };
            // The machines apply the groups in different orders, so only the equal commands count.
            applied.retain(|command| !command.is_empty());
            self.writes.push_back(group);
            let write =
                Write { number: write.number, must_sync: write.must_sync, packets: wrap(write.packets) };
            return Some(Work { packets: wrap(packets), restored, applied, reads, write });
        }
    }

    fn on_persisted(&mut self, number: u64) {
        let group = self.writes.pop_front().unwrap();
        self.groups[group].on_persisted(number);
        self.due.push_back(group);
    }
}
