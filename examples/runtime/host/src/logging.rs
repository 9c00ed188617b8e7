//! Loggers for [`Settings::log`](crate::NodeSettings::log). Any other [`slog`] logger works too.
//!
//! Release builds omit the levels `Debug` and `Trace`, unless you enable slog's feature
//! `release_max_level_trace`.

pub mod json;

#[doc(inline)]
pub use raft_driver::logging::{stderr, with};
#[doc(no_inline)]
pub use slog::Level;
