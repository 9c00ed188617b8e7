//! [`Message`]: crate::Message
//! [`Ready`]: crate::Ready
//! [`late_messages`]: crate::Inspect::late_messages
//! [`why_not_committed`]: crate::Inspect::why_not_committed
//! [`why_not_leader`]: crate::Inspect::why_not_leader
//! [`why_paused`]: crate::Inspect::why_paused
//! [`why_read_waits`]: crate::Inspect::why_read_waits
//!
#![doc = include_str!("../../guide/logging.md")]
