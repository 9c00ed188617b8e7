//! [`applied`]: crate::NodeBuilder::applied
//! [`Entry::data`]: crate::Entry::data
//! [`Pending`]: crate::Pending
//! [`ProposeError::NotLeader`]: crate::ProposeError::NotLeader
//! [`snapshot_needed`]: crate::Ready::snapshot_needed
//! [a durable loop]: super::durable_loop
//! [needs all of them]: super::membership#a-new-cluster-elects-no-leader
//! [the loop]: crate#the-loop
//!
#![doc = include_str!("../../guide/first_service.md")]
