//! Runs whole nodes in this process, as a service would.

mod log;
mod site;
mod waits;

mod admin;
mod backups;
mod bootstrap;
mod contract;
mod copies;
mod digests;
mod events;
mod forwarding;
mod groups;
mod healing;
mod health;
mod histories;
mod identity;
mod leading;
mod members;
mod on_disk;
mod once;
#[cfg(unix)]
mod open_files;
mod options;
mod overload;
mod peers;
mod reads;
mod repair;
mod slow;
mod snapshots;
mod starts;
mod versions;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use raft_host::Consistency::{Linearizable, Stale};
use raft_host::{AdminError, GroupId, Host, Machine, Member, RoleKind, Settings, StartError, WriteError};

use crate::LIMIT;
use crate::machines::{Counter, Durable, InMemory, Kind, Place};
use log::Log;
use site::*;
use waits::*;
