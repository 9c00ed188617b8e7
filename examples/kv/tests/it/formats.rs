//! Opens the data of earlier versions, in `tests/formats`.

#[path = "../../examples/redb_to_backup/convert.rs"]
mod convert;
mod current;
#[path = "../../examples/redb_to_backup/directory.rs"]
mod directory;
mod redb;
