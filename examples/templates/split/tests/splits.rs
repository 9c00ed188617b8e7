//! Splits groups in simulated clusters, while clients write, machines crash and messages are lost.

#[path = "splits/joining.rs"]
mod joining;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fastrand::Rng;
use raft_core::{Index, MemoryStorage, Message, NodeId, Ready};
use raft_example_split::{Answer, Command, FIRST, GroupId, Machine, State, Work};
use raft_sim::network::NetworkConditions;
use raft_sim::program::{self, Cluster, DiskWrite, Program};
use raft_sim::violation::Check;

/// The number of runs, which take a few seconds in a debug build.
const SEEDS: u64 = 20;

const MACHINES: usize = 3;
const KEYS: Range<u8> = b'a'..b'i';
/// The first keys of the new groups, and their numbers.
const SPLITS: [(&str, GroupId); 3] = [("e", 2), ("c", 3), ("g", 4)];

/// A machine with its disk, which stores one group after the other.
struct Server {
    machine: Machine,
    work: std::vec::IntoIter<program::Work<Write>>,
    answers: Vec<(u64, Answer)>,
}

/// A write of one group, or the answers to send when everything before them is durable.
enum Write {
    Group(GroupId, Box<Ready>),
    Answers(Vec<(u64, Answer)>),
}

/// Puts the group into the sender's id, because the simulated network knows only machines.
fn pack(group: GroupId, message: Message) -> Message {
    let from = NodeId::new(group << 8 | message.from.get()).unwrap();
    Message { from, ..message }
}

fn unpack(message: Message) -> (GroupId, Message) {
    let from = message.from.get();
    (from >> 8, Message { from: NodeId::new(from & 0xff).unwrap(), ..message })
}

impl Program for Server {
    type Disk = RefCell<BTreeMap<GroupId, MemoryStorage>>;
    type Write = Write;

    fn start(id: NodeId, disk: &Self::Disk, seed: u64) -> Result<Server, String> {
        let machine = Machine::start(id, seed, disk.borrow().clone()).map_err(|error| error.to_string())?;
        Ok(Server { machine, work: Vec::new().into_iter(), answers: Vec::new() })
    }

    fn tick(&mut self) {
        self.machine.tick();
    }

    fn step(&mut self, message: Message) {
        let (group, message) = unpack(message);
        self.machine.step(group, message);
    }

    fn work(&mut self) -> Result<Option<program::Work<Write>>, String> {
        if let Some(work) = self.work.next() {
            return Ok(Some(work));
        }
        let Work { writes, messages, answers } = self.machine.work().map_err(|error| error.to_string())?;
        if writes.is_empty() && messages.is_empty() && answers.is_empty() {
            return Ok(None);
        }
        let work = |write, messages| program::Work {
            messages: Vec::new(),
            write: Some(DiskWrite { write, messages }),
            restored: None,
            applied: Vec::new(),
        };
        let messages = messages.into_iter().map(|(group, message)| pack(group, message)).collect();
        let writes =
            writes.into_iter().map(|(group, ready)| work(Write::Group(group, ready.into()), Vec::new()));
        let all: Vec<_> = writes.chain([work(Write::Answers(answers), messages)]).collect();
        self.work = all.into_iter();
        Ok(self.work.next())
    }

    fn write(disk: &Self::Disk, write: &Write) -> Result<(), String> {
        let Write::Group(group, ready) = write else { return Ok(()) };
        let mut groups = disk.borrow_mut();
        let storage = groups.entry(*group).or_insert_with(MemoryStorage::joining);
        storage.persist(ready).map_err(|error| error.to_string())
    }

    fn persisted(&mut self, write: Write) -> Result<(), String> {
        if let Write::Answers(answers) = write {
            self.answers.extend(answers);
        }
        Ok(())
    }
}

/// A client that repeats each command until it gets the result.
struct Client {
    command: Command,
    /// The group that probably has the key.
    group: GroupId,
    /// The request that waits for an answer, and when to give it up.
    request: Option<(u64, u64)>,
    /// The highest count of the key that any client knew when this one sent the command first.
    before: u64,
}

struct Test {
    cluster: Cluster<Server>,
    rng: Rng,
    clients: Vec<Client>,
    requests: u64,
    /// The acknowledged counts of each key.
    counts: BTreeMap<String, BTreeSet<u64>>,
    /// The state of each group after the last entry that any machine has applied.
    newest: BTreeMap<GroupId, (Index, State)>,
    /// The machines to start and connect again, with the time.
    repairs: Vec<(u64, usize)>,
    /// Whether the clients stop after their current commands.
    is_ending: bool,
}

impl Test {
    fn new(seed: u64) -> Test {
        let voters = || (1..=MACHINES as u64).filter_map(NodeId::new);
        let disk = || RefCell::new(BTreeMap::from([(FIRST, MemoryStorage::new_cluster(voters()))]));
        let cluster = Cluster::new(seed, (0..MACHINES).map(|_| disk())).unwrap();
        let mut test = Test {
            cluster,
            rng: Rng::with_seed(!seed),
            clients: Vec::new(),
            requests: 0,
            counts: BTreeMap::new(),
            newest: BTreeMap::from([(FIRST, (Index::ZERO, State::default()))]),
            repairs: Vec::new(),
            is_ending: false,
        };
        for client in 0..8 {
            let command = test.increment(client, 1);
            test.clients.push(Client { command, group: FIRST, request: None, before: 0 });
        }
        test
    }

    fn increment(&mut self, client: u64, sequence: u64) -> Command {
        let key = char::from(self.rng.u8(KEYS)).to_string();
        Command::Increment { key, client, sequence }
    }

    fn run(&mut self) -> Check {
        // A new cluster needs all of its machines.
        self.run_until(|test| !test.counts.is_empty(), |_| Ok(()))?;
        for (key, group) in SPLITS {
            let command = Command::Split { key: key.to_owned(), group };
            self.clients.push(Client { command, group: FIRST, request: None, before: 0 });
            self.run_until(|test| test.newest.contains_key(&group), Test::make_trouble)?;
            if self.rng.bool() {
                // Only a part of the new group may be on the disks.
                self.crash(0..MACHINES)?;
            }
            let end = self.cluster.now() + self.rng.u64(0..5_000_000);
            self.run_until(|test| test.cluster.now() > end, Test::make_trouble)?;
        }
        self.cluster.repair()?;
        self.is_ending = true;
        self.run_until(|test| test.clients.is_empty() && test.is_up_to_date(), |_| Ok(()))?;
        // No command is unfinished, so no count is missing.
        assert_eq!(self.newest.len(), 1 + SPLITS.len());
        let total = |counts: &BTreeSet<u64>| counts.len() as u64;
        let expected: BTreeMap<_, _> = self.counts.iter().map(|(key, counts)| (key, total(counts))).collect();
        let stored = self.newest.values().flat_map(|(_, state)| &state.counts);
        assert_eq!(stored.map(|(key, count)| (key, *count)).collect::<BTreeMap<_, _>>(), expected);
        Ok(())
    }

    fn run_until(&mut self, is_done: impl Fn(&Test) -> bool, trouble: fn(&mut Test) -> Check) -> Check {
        let end = self.cluster.now() + 60_000_000;
        while !is_done(self) {
            assert!(self.cluster.now() < end, "the cluster isn't done after a minute: {:#?}", self.newest);
            trouble(self)?;
            (0..self.clients.len()).try_for_each(|client| self.send(client))?;
            let pause = self.rng.u64(1_000..20_000);
            self.cluster.run_for(pause)?;
            for at in 0..MACHINES {
                let answers = self.cluster.call(at, |server| std::mem::take(&mut server.answers))?;
                answers.into_iter().flatten().for_each(|(number, answer)| self.receive(number, answer));
            }
            self.check_states();
        }
        Ok(())
    }

    /// Lets a client send its command, unless it waits for the answer.
    fn send(&mut self, client: usize) -> Check {
        let (now, client) = (self.cluster.now(), &mut self.clients[client]);
        if client.request.is_some_and(|(_, until)| until > now) {
            return Ok(());
        }
        self.requests += 1;
        client.request = Some((self.requests, now + 1_000_000));
        let (number, at) = (self.requests, self.rng.usize(0..MACHINES));
        let sent =
            self.cluster.call(at, |server| server.machine.request(number, client.group, &client.command));
        sent?.unwrap_or(Ok(())).unwrap();
        Ok(())
    }

    fn receive(&mut self, number: u64, answer: Answer) {
        let asked = |client: &Client| client.request.is_some_and(|(request, _)| request == number);
        let Some(at) = self.clients.iter().position(asked) else { return };
        let client = &mut self.clients[at];
        client.request = None;
        match (answer, &client.command) {
            (Answer::Again, _) => {}
            (Answer::Elsewhere(group), _) => client.group = group,
            (Answer::Count(count), Command::Increment { key, client: id, sequence }) => {
                let (id, next) = (*id, sequence + 1);
                assert!(count > client.before, "{key} was {} before, and is {count} now", client.before);
                assert!(self.counts.entry(key.clone()).or_default().insert(count), "{key} is {count} twice");
                if self.is_ending {
                    self.clients.swap_remove(at);
                    return;
                }
                let command = self.increment(id, next);
                let Command::Increment { key, .. } = &command else { return };
                let before = self.counts.get(key).and_then(BTreeSet::last).copied().unwrap_or_default();
                self.clients[at] = Client { command, group: self.clients[at].group, request: None, before };
            }
            (Answer::Split, Command::Split { .. }) => drop(self.clients.swap_remove(at)),
            (answer, command) => panic!("{answer:?} doesn't answer {command:?}"),
        }
    }

    /// Checks that replicas agree, and that each key has exactly one group.
    fn check_states(&mut self) {
        for server in (0..MACHINES).filter_map(|at| self.cluster.program(at)) {
            // A replica that waits for its first snapshot has no state.
            for (group, index, state) in server.machine.states().filter(|(_, index, _)| !index.is_zero()) {
                let newest = self.newest.entry(group).or_insert_with(|| (index, state.clone()));
                if index > newest.0 {
                    *newest = (index, state.clone());
                }
                assert!(
                    index < newest.0 || *state == newest.1,
                    "replicas of group {group} differ at {index}"
                );
            }
        }
        let (mut start, mut next, mut groups) = (String::new(), Some(FIRST), 0);
        while let Some((_, state)) = next.and_then(|group| self.newest.get(&group)) {
            assert_eq!(state.start, start, "the ranges overlap or have a gap");
            let end = state.next.as_ref().map(|(end, _)| end);
            let is_inside = |key: &String| *key >= start && end.is_none_or(|end| key < end);
            assert!(state.counts.keys().all(is_inside), "keys are outside the range: {state:?}");
            groups += 1;
            next = state.next.as_ref().map(|(_, group)| *group);
            start = end.cloned().unwrap_or_default();
        }
        assert_eq!((groups, next), (self.newest.len(), None), "the ranges have a gap");
    }

    /// Returns whether each machine has the newest state of each group.
    fn is_up_to_date(&self) -> bool {
        (0..MACHINES).filter_map(|at| self.cluster.program(at)).all(|server| {
            let states = server.machine.states().map(|(group, index, state)| (group, (index, state.clone())));
            states.collect::<BTreeMap<_, _>>() == self.newest
        })
    }

    /// Sometimes crashes or disconnects machines, or changes the network or the disks.
    fn make_trouble(&mut self) -> Check {
        let now = self.cluster.now();
        for (_, at) in self.repairs.extract_if(.., |(time, _)| *time <= now) {
            self.cluster.connect(at);
            self.cluster.start(at)?;
        }
        let at = self.rng.usize(0..MACHINES);
        match self.rng.u32(0..200) {
            0..2 => self.crash(at..at + 1)?,
            2 => self.crash(0..MACHINES)?,
            3 => {
                self.cluster.disconnect(at);
                self.repairs.push((now + self.rng.u64(0..3_000_000), at));
            }
            4 => self.cluster.conditions = NetworkConditions::any(&mut self.rng),
            5 => self.cluster.slowest_write = self.rng.u64(1_000..100_000),
            _ => {}
        }
        Ok(())
    }

    /// Crashes machines at the same time. Each starts again within three seconds.
    fn crash(&mut self, mut machines: Range<usize>) -> Check {
        machines.try_for_each(|at| {
            self.repairs.push((self.cluster.now() + self.rng.u64(0..3_000_000), at));
            self.cluster.crash(at)
        })
    }
}

/// `RAFT_SPLIT_SEEDS` overrides the number of seeds:
///
/// ```text
/// RAFT_SPLIT_SEEDS=1000 cargo test -p raft-example-split --test splits
/// ```
#[test]
fn no_increment_is_lost_or_repeated_when_groups_split() {
    let more = std::env::var("RAFT_SPLIT_SEEDS").ok().and_then(|text| text.parse().ok());
    for seed in 1..=more.unwrap_or(cases::of(SEEDS)) {
        println!("seed {seed}");
        Test::new(seed).run().unwrap_or_else(|violation| panic!("{violation}"));
    }
}

/// Runs the program, with its threads and files.
#[test]
fn both_groups_have_their_counts_after_a_restart() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_raft-example-split")).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for expected in ["group 1 has apple", "group 1 has fig", "group 2 has pear", "group 2 has plum"] {
        assert!(text.contains(expected), "{text}");
    }
}
