//! Prints the reports of a few seeds of the core's simulator and of the node's, to compare two platforms.

use std::error::Error;
use std::io::{self, Read};

use raft_driver::simulation::Simulation;
use raft_driver::{Bytes, Index, StateMachine, WriteSnapshot};

struct Commands(Vec<u8>);

impl StateMachine for Commands {
    type Output = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        self.0.extend(command);
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let commands = self.0.clone();
        Box::new(move |to| to.write_all(&commands))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Commands> {
        let mut commands = Vec::new();
        from.read_to_end(&mut commands).map(|_| Commands(commands))
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    for seed in 1..=8 {
        println!("{:?}", raft_sim::run(seed, &raft_sim::Options::default()).map_err(|it| it.to_string())?);
        let nodes = Simulation::new(|_| Ok(Commands(Vec::new())), |rng| vec![rng.u8(..)], |it| it.0.clone());
        println!("{:?}", nodes.bad_machines(seed > 4).simulate(seed)?);
    }
    Ok(())
}
