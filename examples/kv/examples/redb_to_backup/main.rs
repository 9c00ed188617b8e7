//! Turns data directories whose log is in the database redb into a backup. The server can't read them.
//!
//! ```sh
//! cargo run --release -p raft-kv --example redb_to_backup -- --to old.backup node-1 node-2 node-3
//! raft-kv restore old.backup
//! ```

mod convert;
mod directory;

use std::process::ExitCode;

fn main() -> ExitCode {
    match convert::run(std::env::args_os()) {
        Ok(report) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
