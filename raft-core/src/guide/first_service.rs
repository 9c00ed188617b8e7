//! [`Config::applied`]: crate::Config::applied
//! [`Entry::data`]: crate::Entry::data
//! [`Pending`]: crate::Pending
//! [`ProposeError::NotLeader`]: crate::ProposeError::NotLeader
//! [`Ready`]: crate::Ready
//! [`examples/counter`]: crate::guide#files-in-the-repository
//! [`snapshot_needed`]: crate::Ready::snapshot_needed
//! [full standing]: super::glossary#full-standing
//! [how much it may remove]: super::storage#compaction
//! [lost its disk]: super::membership#a-lost-disk
//! [network]: super::network
//! [outcome of each proposal]: crate#outcome-of-a-proposal
//! [reads]: super::reads
//! [resumes after that index]: super::storage#restarting
//! [storage]: super::storage
//! [the loop]: crate#the-loop
//! [needs all its voters]: super::membership#a-new-cluster-elects-no-leader
//!
#![doc = include_str!("../../guide/first_service.md")]
