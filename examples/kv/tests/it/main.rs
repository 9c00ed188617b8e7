//! Tests the server from the outside, with real processes, sockets and disks. Only `formats` starts no
//! server. All are one program, so that they are linked once and run side by side.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod access;
mod authorities;
mod bench;
mod certificates;
mod cli;
mod cluster_command;
mod curl;
mod data;
mod etcd;
mod failures;
mod faults;
mod formats;
mod forwarding;
mod full_disk;
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
mod grpc;
mod handbook;
#[cfg(target_os = "linux")]
mod hanging_disk;
mod harness;
mod health;
mod http;
#[cfg(target_os = "linux")]
mod leading;
#[cfg(target_os = "linux")]
mod limits;
mod members;
mod output;
mod readme;
mod recover;
mod reload;
mod repair;
mod scenarios;
mod settings;
#[cfg(target_os = "linux")]
mod slow_names;
mod snapshots;
#[cfg(target_os = "linux")]
mod stateful_set;
mod status;
mod talk;
mod tls;
mod torture;
mod watch;
