//! Three nodes with default settings, whose commands, disks and links take simulated time.

use std::cell::Cell;

use raft_proto::NodeId;

use super::*;
use crate::disk::internal::simulated::Guard;
use crate::node::job::Outcome;

thread_local! {
    /// The calls of `check` and of `apply` on the present node, since its machine's last job.
    static CALLS: Cell<(u32, u32)> = const { Cell::new((0, 0)) };
}

pub(super) struct Count(pub(super) usize);

impl StateMachine for Count {
    type Output = ();

    fn check(&self, _: &Bytes) -> Result<(), String> {
        CALLS.set((CALLS.get().0 + 1, CALLS.get().1));
        Ok(())
    }

    fn apply(&mut self, _: Index, _: &Bytes) {
        CALLS.set((CALLS.get().0, CALLS.get().1 + 1));
        self.0 += 1;
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| write!(to, "{count}"))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Count> {
        io::read_to_string(from)?.parse().map(Count).map_err(io::Error::other)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Costs {
    /// The leader's comes first.
    pub(super) apply: [Duration; 3],
    pub(super) check: Duration,
    /// Whether the nodes can't time single commands, as if a database did all work in its commit.
    pub(super) is_hidden: bool,
    pub(super) sync: Duration,
    pub(super) disk_byte: Duration,
    pub(super) delay: Duration,
    pub(super) link_byte: Duration,
}

pub(super) struct Plant {
    pub(super) nodes: Vec<Node<Count>>,
    pub(super) now: Duration,
    /// The timeouts of the writes, in turn.
    pub(super) timeouts: Vec<Duration>,
    costs: Costs,
    inputs: BTreeMap<(Duration, u64), (usize, Input<Count>)>,
    scheduled: u64,
    calls: [(u32, u32); 3],
    /// The time until which each lane is busy.
    lanes: BTreeMap<(usize, usize, bool), Duration>,
    _files: (TempDir, Guard),
}

impl Plant {
    /// Starts two groups, which the first node leads.
    pub(super) fn new(costs: Costs) -> Plant {
        let files = (scratch(), Guard::new(1));
        let start = |(node, apply): (u64, Duration)| {
            let members = (1..=3).map(|it| (it, format!("node:{it}")));
            let mut settings = NodeSettings::new(node, files.0.path().join(node.to_string()), members);
            (settings.log, settings.verify_rate) = (logging::with(logging::Level::Error, |_, _| ()), 0);
            settings.tuning.command_cost = Some((apply + costs.check) * u32::from(!costs.is_hidden));
            settings.bootstrap().unwrap();
            let mut node = Node::start(settings, Count(0), Duration::ZERO).unwrap();
            node.add_group(SECOND, [1, 2, 3].map(id), Count(0)).unwrap();
            node
        };
        let (nodes, (now, inputs, scheduled, calls, lanes)) =
            ((1..).zip(costs.apply).map(start).collect(), Default::default());
        let timeouts = vec![ms(10_000)];
        let mut plant = Plant { nodes, now, timeouts, costs, inputs, scheduled, calls, lanes, _files: files };
        for group in [FIRST, SECOND] {
            while plant.nodes[0].view(group).unwrap().leader != Some(id(1)) {
                plant.ask(0, Request::transfer(Some(id(1)), drop).in_group(group));
                plant.run(ms(2_000));
            }
        }
        plant.run(ms(2_000));
        plant
    }

    /// Changes the time that each node needs to apply a command.
    pub(super) fn set_apply_costs(&mut self, apply: [Duration; 3]) {
        self.costs.apply = apply;
        for (node, cost) in self.nodes.iter().zip(apply) {
            for group in node.groups.all.values() {
                group.applier.lock().unwrap().simulated_cost = Some(cost + self.costs.check);
            }
        }
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.nodes[0].view(FIRST)?.leader
    }

    pub(super) fn ask(&mut self, node: usize, request: Request<Count>) {
        self.schedule(self.now, node, Input::Request(request));
    }

    fn schedule(&mut self, at: Duration, node: usize, input: Input<Count>) {
        self.scheduled += 1;
        self.inputs.insert((at, self.scheduled), (node, input));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            while let Some(next) = self.inputs.first_entry().filter(|it| it.key().0 <= self.now) {
                let (node, input) = next.remove();
                self.nodes[node].handle(self.now, input);
            }
            for node in 0..3 {
                CALLS.set(self.calls[node]);
                self.poll(node);
                self.calls[node] = CALLS.get();
            }
            let input = self.inputs.keys().next().map(|(at, _)| *at);
            self.now =
                self.nodes.iter().map(Node::next_deadline).chain(input).fold(end, Ord::min).max(self.now);
        }
    }

    fn poll(&mut self, node: usize) {
        while self.nodes[node].next_deadline() <= self.now
            && let Some(action) = self.nodes[node].poll(self.now).unwrap()
        {
            match action {
                Action::Send(_, datagram) => {
                    let to = datagram.to().get() as usize - 1;
                    let busy = self.lanes.entry((node, to, datagram.lane() == Lane::Control)).or_default();
                    *busy = self.now.max(*busy) + self.costs.link_byte * datagram.encode().len() as u32;
                    let arrival = *busy + self.costs.delay;
                    self.schedule(arrival, to, Input::Datagram(datagram));
                }
                Action::Run(job) => {
                    let (kind, mut done) = (job.kind(), job.run());
                    let (checks, applies) = if kind == JobKind::Apply { CALLS.take() } else { (0, 0) };
                    let mut time = self.costs.check * checks + self.costs.apply[node] * applies;
                    if let Outcome::Written(written) = &mut done.outcome
                        && written.sync_time.is_some()
                    {
                        let entries = written.batches.iter().flat_map(|batch| &batch.entries);
                        time = self.costs.sync
                            + self.costs.disk_byte * entries.map(|it| it.encoded_len() as u32).sum();
                        written.sync_time = Some(time);
                    }
                    self.schedule(self.now + time, node, Input::Done(done));
                }
                Action::Restart => panic!("node {node} has failed"),
            }
        }
    }
}
