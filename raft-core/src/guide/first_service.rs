//! [`Config::applied`]: crate::Config::applied
//! [`Entry::data`]: crate::Entry::data
//! [`Pending`]: crate::Pending
//! [`ProposeError::NotLeader`]: crate::ProposeError::NotLeader
//! [`Ready`]: crate::Ready
//! [`examples/counter`]: crate::guide#files-in-the-repository
//! [`snapshot_needed`]: crate::Ready::snapshot_needed
//! [how much it may remove]: super::storage#compaction
//! [lost its disk]: super::membership#a-lost-disk
//! [outcome of each proposal]: crate#outcome-of-a-proposal
//! [resumes after that index]: super::storage#restarting
//! [the loop]: crate#the-loop
//!
#![doc = include_str!("../../guide/first_service.md")]
