//! Runs a simulated cluster: first with faults, then repaired, when it must make progress.

mod action;
mod clients;
mod delays;
mod driver;
mod failure;
mod fault;
mod faults;
mod from_bytes;
mod handle;
mod lease_race;
mod liveness;
mod majority;
mod observe;
mod outage;
mod plain;
mod premises;
pub(crate) mod random;
mod replay;
mod report;
mod requests;
mod run;
mod script;
mod setup;
mod tears;
mod trail;
mod triggers;
mod world;

pub use self::action::MessageId;
pub use self::failure::Failure;
pub use self::fault::Fault;
pub use self::from_bytes::{run_bytes, run_bytes_with};
pub use self::observe::Moment;
pub use self::replay::{replay, replay_with};
pub use self::report::{Options, Report};
pub use self::run::{observe, run, run_with};
pub use self::script::{Schedule, TITLE, with_remarks};
