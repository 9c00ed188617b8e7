//! Turns a state machine into a durable, replicated service.
//!
//! Implement [`StateMachine`], and use [`Settings`] to start a [`Host`] on each machine. It elects a leader,
//! stores and replicates commands, takes snapshots, and catches up nodes that were down or are new. This is a
//! counter on three nodes, which would normally be three processes:
//!
//! ```
//! use std::io::{self, Read};
//!
//! use raft_host::{Bytes, Consistency, Index, Settings, StateMachine, WriteSnapshot};
//!
//! #[derive(Default)]
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Output = u64;
//!
//!     fn apply(&mut self, _: Index, _command: &Bytes) -> u64 {
//!         self.0 += 1;
//!         self.0
//!     }
//!
//!     fn snapshot(&mut self) -> WriteSnapshot {
//!         let count = self.0;
//!         Box::new(move |to| to.write_all(&count.to_be_bytes()))
//!     }
//!
//!     fn restore(from: &mut dyn Read) -> io::Result<Counter> {
//!         let mut count = [0; 8];
//!         from.read_exact(&mut count)?;
//!         Ok(Counter(u64::from_be_bytes(count)))
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let members = [(1, "127.0.0.1:7101"), (2, "127.0.0.1:7102"), (3, "127.0.0.1:7103")];
//! #   let free = |_| std::net::TcpListener::bind("127.0.0.1:0").unwrap();
//! #   let addrs = members.map(free).map(|listener| listener.local_addr().unwrap().to_string());
//! #   let members = [(1, &addrs[0]), (2, &addrs[1]), (3, &addrs[2])];
//! #   let dir = tempfile::tempdir()?;
//! #   std::env::set_current_dir(&dir)?;
//!     let settings = |id| Settings::new(id, format!("data/{id}"), members);
//!     // Only once in the life of the cluster.
//!     for id in 1..=3 {
//!         settings(id).bootstrap().await?;
//!     }
//!
//!     let mut nodes = Vec::new();
//!     for id in 1..=3 {
//!         nodes.push(settings(id).start(Counter::default()).await?);
//!     }
//!     nodes[0].ready().await?;
//!
//!     let count = nodes[1].write("+1").await?;
//!     assert_eq!(nodes[2].read(Consistency::Linearizable, |counter| counter.0).await?, count);
//!
//!     for node in nodes {
//!         node.stop().await?;
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Your crate also needs `tokio`, with the features `macros` and `rt-multi-thread`.
//!
//! | to … | use |
//! |---|---|
//! | keep the state in memory | [`StateMachine`] |
//! | keep it in a database or in files | [`DurableMachine`], [`on_disk`] |
//! | retry a write without applying it twice | [`Host::write_once`] |
//! | run a job on the leader, or ask it something | [`Host::while_leading`], [`Host::call_leader`] |
//! | prefer a leader, or give up leadership before a stop | [`NodeSettings::leader_policy`], [`Host::step_down`] |
//! | subscribe to changes of role and membership | [`Host::events`] |
//! | test or fuzz your state machine under crashes | `simulation::simulate` |
//! | add, replace or remove a node | [`Host::add_voter`], [`Host::set_member_with`], [`Host::remove`] |
//! | use TLS between nodes | [`Settings::tls`], `certificates::Authority` |
//! | expose admin requests through your own protocol | [`admin`], [`Host::administer`] |
//! | choose where log lines go | [`NodeSettings::log`], [`logging`] |
//! | give a call a deadline | [`Host::write_with`], [`Host::read_with`] |
//! | get a few writes through an [overload](node#overload) | [`WriteOptions::urgent`] |
//! | free the disk space of deleted data | [`Host::take_snapshot`] |
//! | keep a rollback possible during an upgrade | [`Host::hold_upgrade`] |
//! | add a command while old nodes run | [`StateMachine::COMMAND_VERSION`] |
//! | shard the data across many Raft groups | [`Host::group`] |
//! | check the health of a node or the cluster | [`Host::health`], [`Host::cluster_health`] |
//! | handle a node's failure, and monitor it | [`Host::supervise`], [`Host::inspect`], [`Host::metrics`] |
//! | back up, restore, recover from a lost majority, or import a database | [`Host::backup`], [`backup`] |
//! | use your own threads and network | [`Node`], which the crate `raft-driver` provides without tokio |
//!
//! Your state machine runs on the node's own threads. A slow command or query delays its own group on that
//! node. Periodic heartbeats stay on time. Other messages and other groups may wait briefly, until another
//! thread takes over.
//!
//! # What a node does by itself
//!
//! * **Forwarding.** A follower passes writes and membership changes to the leader. It responds to a write
//!   once it has applied the command itself, so a read on the same node shows the write.
//! * **Fast failover.** Another leader is elected within a few ticks after the leader's process has ended, or
//!   its connections to a majority have broken. This needs `pre_vote`. After a lease read, it still takes an
//!   election timeout.
//! * **Leader choice.** Leadership [moves away](LeaderPolicy) from a bad disk or a stuck state machine.
//! * **Repair.** A node verifies its files in the background, and heals them from its own state. If that is
//!   impossible, its next [start](Settings::start) replaces them.
//! * **Divergence detection.** A node stops and keeps its files if its log's history or its
//!   [digest](StateMachine::digest) differs from the cluster's. For this, each election adds one entry.
//! * **Group management.** No [group](Host::group) is bootstrapped twice, and a node that you
//!   [remove](Host::remove) leaves all groups.
//!
//! # Rules for operators
//!
//! * A new cluster elects its first leader once all of its initial voters are running. It tolerates a failure
//!   once [`Host::ready`] has returned.
//! * [Bootstrap](Settings::bootstrap) by hand, once. Every start after that is the same, also on a new disk.
//! * A node that starts from a copy of its data directory has forgotten votes and writes. Declare such a copy
//!   with [`Settings::restored_copy`].
//!
//! # Features
//!
//! | feature | default | effect |
//! |---|---|---|
//! | `aws-lc-rs` | yes | encrypts the connections between nodes; compiles C code |
//! | `ring` | no | encrypts them with ring, which builds faster but supports fewer kinds of keys |
//! | `certificates` | no | adds the module `certificates`, which issues TLS certificates; needs one of the two above |
//! | `faults` | yes | lets tests partition nodes, delay messages and record them |
//! | `simulation` | no | adds the module `simulation`, which tests your state machine; for dev-dependencies |

pub mod admin;
#[cfg(feature = "certificates")]
pub mod certificates;
mod connect;
mod deadline;
pub mod files;
mod host;
pub mod logging;
mod transport;

#[doc(inline)]
pub use admin::Inspection;
#[doc(no_inline)]
pub use bytes::Bytes;
pub use connect::{connect, resolve};
#[doc(inline)]
pub use driver::{AdminError, Capacity, Changed, LeaderPolicy, Member, Status, View};
#[doc(inline)]
pub use files::TlsFiles;
pub use host::{
    Administration, Call, Calls, Consistency, Event, Events, Host, ReadOptions, Settings, WriteOptions,
    Written, restart_process,
};
pub use raft_core::{ProposeError, ReadError, ReadMode, RoleKind};
#[doc(inline)]
pub use raft_driver::driver;
#[doc(inline)]
pub use raft_driver::internal::CatchUp;
#[doc(inline)]
pub use raft_driver::node::{MachineSource, StartError, on_disk};
#[cfg(feature = "simulation")]
#[doc(inline)]
pub use raft_driver::simulation;
#[doc(inline)]
pub use raft_driver::{
    AddressBook, Applied, Batch, Codec, DurableMachine, Fatal, GroupId, GroupList, MAX_COMMAND, Machine,
    Node, NodeSettings, OnDisk, Record, RequestId, StateMachine, Uid, WriteError, WriteSnapshot, backup,
    disk, health, node,
};
pub use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfState, Index, NodeId, Term};
pub use transport::PeerLink;
#[cfg(feature = "tls")]
pub use transport::crypto_provider;
#[cfg(feature = "faults")]
pub use transport::{LinkFault, LinkFaults, Recording, Sent, Traffic};
#[doc(no_inline)]
pub use {prometheus_client, slog};

/// The major and minor version of the protocol between nodes. Nodes with different major versions refuse each
/// other. A minor version adds messages, which only peers that announce it receive.
pub const PROTOCOL_VERSION: (u16, u32) = (raft_driver::internal::handshake::VERSION, driver::PROTOCOL);

/// Runs the lines for `Host` in the repository's README, with a free port and a temporary directory.
///
/// ```
/// struct Counter(u64);
///
/// impl raft_host::StateMachine for Counter {
///     type Output = ();
///
///     fn apply(&mut self, _: raft_host::Index, _: &raft_host::Bytes) {
///         self.0 += 1;
///     }
///
///     fn snapshot(&mut self) -> raft_host::WriteSnapshot {
///         let count = self.0;
///         Box::new(move |to| write!(to, "{count}"))
///     }
///
///     fn restore(from: &mut dyn std::io::Read) -> std::io::Result<Counter> {
///         std::io::read_to_string(from)?.parse().map(Counter).map_err(std::io::Error::other)
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let dir = tempfile::tempdir()?;
///     std::env::set_current_dir(&dir)?;
///     let free = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
///
///     let members = [(1, "127.0.0.1:7101")];
///     let members = members.map(|(id, _)| (id, &free));
///     let settings = raft_host::Settings::new(1, "data", members);
///     if std::env::args().any(|argument| argument == "bootstrap") {
///         return Ok(settings.bootstrap().await?);
///     }
///     // This stands for the earlier run with that argument.
///     settings.bootstrap().await?;
///     let node = settings.start(Counter(0)).await?;
///     node.write("+1").await?;
///     let count = node.read(raft_host::Consistency::Linearizable, |counter| counter.0).await?;
///
///     assert_eq!(count, 1);
///     Ok(node.stop().await?)
/// }
/// ```
#[cfg(doctest)]
mod readme {}
