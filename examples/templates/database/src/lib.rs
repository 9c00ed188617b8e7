//! A replicated counter whose log and state are in one ordered key-value database. To use the recipe,
//! implement [`database::Database`] for your database, and replace [`machine`] by your state machine.

pub mod database;
pub mod machine;
#[cfg(feature = "redb")]
pub mod on_redb;
pub mod server;
pub mod tables;
