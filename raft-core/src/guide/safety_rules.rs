//! [Start it empty]: super::membership#a-lost-disk
//! [Vouch]: super::glossary#vouch
//! [a new seed]: super::no_std#a-new-seed-at-each-start
//! [duties]: super::duties
//! [fuzzer]: super::fuzzing
//! [lease reads]: super::reads#leases
//! [mixed cluster with etcd]: super::from_etcd#a-mixed-cluster-with-etcd
//! [recognise the repetition]: crate#retries
//!
#![doc = include_str!("../../guide/safety_rules.md")]
