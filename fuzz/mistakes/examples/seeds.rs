//! `seeds MISTAKE FIRST`: tries the seeds from `FIRST` on until one finds the mistake, and prints the report.

use std::error::Error;

use raft_kit::Plan;

fn main() -> Result<(), Box<dyn Error>> {
    let [_, mistake, first] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: seeds MISTAKE FIRST".into());
    };
    for (seed, runs) in (first.parse()?..).zip(1_u64..) {
        if let Err(finding) = raft_mistakes::run(mistake, &Plan::from_seed(seed)) {
            println!("{finding}\nruns: {runs}");
            break;
        }
    }
    Ok(())
}
