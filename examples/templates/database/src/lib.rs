//! A replicated counter whose log and state are in one ordered key-value database. To use the recipe,
//! implement [`database::Database`] for your database, and replace [`machine`] by your state machine.

pub mod database;
#[cfg(feature = "simulation")]
pub mod glue;
pub mod machine;
#[cfg(feature = "redb")]
pub mod on_redb;
#[cfg(all(feature = "redb", feature = "simulation"))]
mod redb_glue;
pub mod server;
pub mod tables;
