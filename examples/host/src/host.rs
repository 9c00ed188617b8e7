//! A node: the driver with threads, files and sockets.
//!
//! ```text
//!   requests ─────────┐                        ┌── messages, forwarded requests ─► transport
//!   peers' messages ──┼─► event loop ─► driver ┼── entries, state ─► disk ─► votes, acknowledgements
//!   finished writes ──┘                        └── committed commands ─► pool ─► state machine ─► answers
//! ```
//!
//! * [`event_loop`]: the thread that owns the drivers of all groups
//! * [`disk_thread`]: the thread that writes, with one flush for everything that waits
//! * [`pool`]: the threads that run the state machines

mod handle;

// The methods of `Host`. The empty lines keep the order in which its documentation shows them.
mod writes;

mod reads;

mod events;

mod administration;
mod backups;
mod calls;
mod damage;
mod disputes;
mod groups;
mod joining;
mod operators;
mod running;
mod upgrades;

mod health;
mod monitoring;

#[cfg(feature = "faults")]
mod faults;

mod assemble;
mod bootstrap;
mod call_options;
mod catch_up;
mod disk_queue;
mod disk_thread;
mod error;
mod event_loop;
mod group;
mod input;
mod leaving;
mod legacy;
mod manifest;
mod metrics;
mod notices;
mod pool;
mod raft_threads;
mod readers;
mod remote;
mod repair;
mod request;
mod rounds;
mod serve;
mod settings;
mod shared_group;
mod source;
mod spawn;
mod standby;
mod start;
mod starter;
#[cfg(test)]
mod tests;
mod ticks;
mod verify_thread;

pub use administration::Administration;
pub use call_options::{Consistency, ReadOptions, WriteOptions};
pub use calls::Calls;
pub use catch_up::CatchUp;
pub use damage::restart_process;
pub use error::StartError;
pub use events::{Event, Events};
pub use handle::Host;
#[allow(deprecated)]
pub use legacy::{Book, HostBuilder, Options, Survivor};
pub use request::Call;
pub use settings::Settings;
pub use source::{MachineSource, on_disk};
pub use writes::Written;
