//! Backups, and new clusters from existing data, for both kinds of state machine and all groups.
//!
//! | you have | use |
//! |---|---|
//! | a running node | `Host::backup` or `Host::backup_to_file`, and [`verify`] |
//! | a backup | [`NewCluster::restore`] |
//! | the files of a minority, or only damaged ones | [`Recovery`], then [`NewCluster::recover`] |
//! | a database that isn't replicated yet | [`NewCluster::import`] |
//!
//! ```no_run
//! # extern crate raft_driver as raft_host;
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use raft_host::backup::NewCluster;
//!
//! let cluster = NewCluster::new("1".parse()?, "data").on_progress(|progress| eprintln!("{progress}"));
//! println!("restored {}", cluster.restore(std::fs::File::open("monday.backup")?)?);
//! # Ok(())
//! # }
//! ```
//!
//! **Create a new cluster on one node only.** Start that node, which is the only voter of each group. Start
//! the others without any files, and add them to each group.

mod error;
pub(crate) mod format;
mod history;
mod new_cluster;
mod progress;
mod recovery;
mod staging;

pub use error::BackupError;
pub use format::{Summary, verify};
pub use history::History;
pub use new_cluster::NewCluster;
pub use progress::Progress;
pub use recovery::Recovery;
