//! Measures a cluster whose database is larger than the memory of its processes.
//!
//! ```text
//! cargo bench -p raft-example-sqlite --profile release -- MEMORY_MB DATABASE_MB...
//! ```

#[path = "../../tests/cluster/mod.rs"]
mod cluster;
mod measure;

use std::error::Error;
use std::time::Duration;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let numbers = arguments.map(|argument| argument.parse()).collect::<Result<Vec<u64>, _>>();
    let numbers = numbers.map_err(|_| "the arguments are MEMORY_MB DATABASE_MB...")?;
    let (memory, sizes) = match &numbers[..] {
        [] => (80, &[500, 5_000][..]),
        [_] => return Err("name at least one size of the database, in MB".into()),
        [memory, sizes @ ..] => (*memory, sizes),
    };
    for size in sizes {
        // The system's temporary directory may be in memory.
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        println!("{}", measure::run(directory, memory, *size, Duration::from_secs(10)));
    }
    Ok(())
}
