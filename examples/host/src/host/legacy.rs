//! The deprecated parts of the interface, which released programs use. Nothing else in this crate does.

#![allow(deprecated)]

mod calls;
mod start;
mod survivor;

pub use start::{HostBuilder, Options};
pub use survivor::Survivor;

#[deprecated(note = "renamed to `AddressBook`")]
#[doc(hidden)]
pub type Book = raft_driver::AddressBook;
