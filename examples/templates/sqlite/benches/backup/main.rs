//! Measures an import, a backup, a restore and a recovery of a database that exceeds the processes' memory.
//!
//! ```text
//! cargo bench -p raft-example-sqlite --bench backup --profile dev -- MEMORY_MIB DATABASE_MIB
//! ```

mod steps;
#[path = "../../tests/terminal/mod.rs"]
mod terminal;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let [memory, size] = &arguments[..] else {
        return Err("the arguments are MEMORY_MIB DATABASE_MIB".into());
    };
    // The system's temporary directory may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    println!("{}", steps::run(directory.path(), memory.parse()?, size.parse()?));
    Ok(())
}
