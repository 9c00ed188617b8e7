//! A machine returns to many groups, whose messages share one ordered connection from their leaders' machine.

use std::collections::VecDeque;

use bytes::Bytes;

use super::model::{BYTE, CENTRE, TICK};
use super::replica::{Packet, Replica};

const GROUPS: usize = 250;
/// The commands that the machine has missed in each group.
const COMMANDS: usize = 32;
static COMMAND: [u8; 64_000] = [0; 64_000];
/// The numbers of the leaders' machine, and of the one that returns.
const LEADER: usize = 0;
const RETURNING: usize = 2;

/// Only the connection to the returning machine takes time.
struct Machines<R: Replica> {
    now: u64,
    groups: Vec<[R; 3]>,
    is_down: bool,
    /// The messages on that connection, each with the time of its arrival and its group.
    queue: VecDeque<(u64, usize, R::Message)>,
    /// The commands that the returning machine has applied.
    applied: usize,
}

/// Returns the time until the machine has caught up, and the time that its link needs for the commands.
pub(super) fn machine_returns<R: Replica>() -> (u64, u64) {
    let group = |group: usize| [0, 1, 2].map(|number| R::start(number, &CENTRE, (3 * group + number) as u64));
    let groups = (0..GROUPS).map(group).collect();
    let mut machines = Machines { now: 0, groups, is_down: false, queue: VecDeque::new(), applied: 0 };
    (0..40).for_each(|_| machines.tick(&[LEADER]));
    machines.is_down = true;
    for group in 0..GROUPS {
        assert!(machines.groups[group][LEADER].propose(vec![Bytes::from_static(&COMMAND); COMMANDS]));
        machines.work(group);
    }
    (0..20).for_each(|_| machines.tick(&[LEADER, 1]));
    machines.groups.iter_mut().zip(0..).for_each(|(group, seed)| group[RETURNING].restart(seed));
    machines.is_down = false;
    let start = machines.now;
    while machines.applied < GROUPS * COMMANDS {
        assert!(machines.now - start < 6_000 * TICK, "the machine doesn't catch up");
        machines.tick(&[LEADER, 1, RETURNING]);
    }
    (machines.now - start, (GROUPS * COMMANDS * COMMAND.len()) as u64 * BYTE)
}

impl<R: Replica> Machines<R> {
    /// Ticks these machines, and lets the time of a tick pass.
    fn tick(&mut self, machines: &[usize]) {
        let end = self.now + TICK;
        for group in 0..GROUPS {
            machines.iter().for_each(|machine| self.groups[group][*machine].tick());
            self.work(group);
        }
        while self.queue.front().is_some_and(|(arrival, ..)| *arrival <= end)
            && let Some((arrival, group, message)) = self.queue.pop_front()
        {
            self.now = arrival;
            self.groups[group][RETURNING].step(message);
            self.work(group);
        }
        self.now = end;
    }

    /// Runs the nodes of a group until they have nothing to do.
    fn work(&mut self, group: usize) {
        while let Some((from, work)) = (0..3).find_map(|at| Some((at, self.groups[group][at].work()?))) {
            self.groups[group][from].on_persisted(work.write.number);
            if from == RETURNING {
                self.applied += work.applied.iter().filter(|command| !command.is_empty()).count();
            }
            for Packet { to, bytes, message } in work.packets.into_iter().chain(work.write.packets) {
                if to == RETURNING && self.is_down {
                    continue;
                }
                if (from, to) == (LEADER, RETURNING) {
                    let free_at = self.queue.back().map_or(self.now, |(arrival, ..)| *arrival);
                    self.queue.push_back((free_at + bytes * BYTE, group, message));
                } else {
                    self.groups[group][to].step(message);
                }
            }
        }
    }
}
