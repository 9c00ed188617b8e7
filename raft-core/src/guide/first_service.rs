//! Your first replicated service: a counter.
//!
//! Three nodes keep the same number. This chapter builds them in one process, with a `Vec` as the network and
//! the disk in memory, then restarts a node, takes a snapshot and adds a fourth node. The code is complete:
//! paste the first two blocks into one file, and the others before the `Ok(())` of its `main`.
//! `examples/counter` in the repository is the same service with processes, sockets and files.
//!
//! # The server
//!
//! A node decides *which* commands are committed, and in which order. Everything else is your code: it sends,
//! stores and applies what the node returns in a [`Ready`]. The order of the steps in `work` is what makes
//! the service safe. The [crate documentation](crate#the-loop) explains each of them.
//!
//! ```
#![doc = include_str!("first_service/server.rs")]
//! # fn main() {}
//! ```
//!
//! Three rules are easy to miss:
//!
//! - **Only committed entries change the counter.** Don't change it when you propose: the entry may never be
//!   committed. All nodes apply the same entries, so applying must give the same result everywhere. Don't use
//!   clocks, random numbers or the order of a `HashMap` there.
//! - **Some entries aren't commands.** [`Entry::data`] returns `None` for them. A leader starts its term with
//!   such an entry, for example.
//! - **The seed must differ at each start**, or a late reply from before the restart could be mistaken for a
//!   new one.
//!
//! # Three nodes
//!
//! All voters of a new cluster start with the same list of voters. The first election needs all of them,
//! because a node can't tell whether it is new or has lost its disk. A few messages later each node has full
//! [`Standing`], and from then on any two of the three are enough.
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/server.rs\"));"]
#![doc = include_str!("first_service/cluster.rs")]
//!
//! fn main() -> Result<(), Box<dyn Error>> {
//!     let mut servers = start_cluster()?;
//!     leader(&mut servers)?.node.propose("+1".into())?;
//!     run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 1))?;
//!     Ok(())
//! }
//! ```
//!
//! Only the leader accepts proposals. The other nodes return [`ProposeError::NotLeader`] with the leader's
//! id, so that your server can redirect its client. If no leader is known, keep the command and try again at
//! the next tick.
//!
//! **When is a command done?** When a node applies an entry at the index *and* term that [`propose`]
//! returned. If an entry with another term appears at that index, the command is lost and can be proposed
//! again. If the node crashes before either happens, or receives a snapshot instead of the entry, the outcome
//! is unknown. To make it safe to repeat a command, give it a client id and a serial number, and let the
//! state machine ignore those that it has seen.
//!
//! **What if a command can't be applied?** If it is invalid, that is a result like any other: every node
//! comes to the same one, and the client gets it as the answer. If the node itself fails, because its disk is
//! full for instance, stop it. Never skip an entry, or the nodes will differ from then on.
//!
//! # A restart
//!
//! A node that restarts needs its id, and its storage exactly as it was. There is no special call. Here
//! `clone` stands for reading the disk:
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/server.rs\"));"]
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/cluster.rs\"));"]
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # let mut servers = start_cluster()?;
//! # leader(&mut servers)?.node.propose("+1".into())?;
//! # run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 1))?;
//! let crashed = servers.remove(0);
//! leader(&mut servers)?.node.propose("+1".into())?;
//! run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 2))?;
//!
//! let disk = crashed.node.storage().clone();
//! servers.push(Server::start(crashed.node.id(), disk)?);
//! run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 2))?;
//! # Ok(())
//! # }
//! ```
//!
//! **Why does a node apply its whole log again?** This counter is only in memory, so it has to. If your state
//! machine is durable, store the applied index in the same transaction as the state, and pass it as
//! [`Config::applied`]. The node then continues after it. See [`storage`](super::storage).
//!
//! # A snapshot
//!
//! The log grows until you drop its beginning. A snapshot replaces the entries that it covers: at a restart,
//! and for nodes that are so far behind that the leader no longer has what they lack.
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/server.rs\"));"]
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/cluster.rs\"));"]
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # let mut servers = start_cluster()?;
//! # leader(&mut servers)?.node.propose("+1".into())?;
//! # leader(&mut servers)?.node.propose("+1".into())?;
//! # run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 2))?;
//! for server in &mut servers {
//!     server.save_snapshot();
//!     server.node.storage_mut().compact(server.applied.index)?;
//! }
//!
//! let crashed = servers.remove(0);
//! servers.push(Server::start(crashed.node.id(), crashed.node.storage().clone())?);
//! assert!(servers.iter().all(|server| server.count == 2));
//! # Ok(())
//! # }
//! ```
//!
//! # A fourth node
//!
//! The new node starts with an empty storage that names no members, and the leader proposes to add it. The
//! order doesn't matter. Each node changes its configuration when it applies the entry.
//!
//! ```
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/server.rs\"));"]
#![doc = "# include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/src/guide/first_service/cluster.rs\"));"]
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # let mut servers = start_cluster()?;
//! # leader(&mut servers)?.node.propose("+1".into())?;
//! # leader(&mut servers)?.node.propose("+1".into())?;
//! # run_until(&mut servers, |servers| servers.iter().all(|server| server.count == 2))?;
//! use raft_core::{ConfChangeProposal, ConfChangeV2};
//!
//! let new = NodeId::new(4).ok_or("node ids start at 1")?;
//! // A new leader refuses membership changes until it has applied an entry of its own term.
//! let has_applied = |server: &Server| server.node.inspect().has_applied_in_term();
//! run_until(&mut servers, |servers| servers.iter().any(has_applied))?;
//! let proposal = leader(&mut servers)?.node.propose_conf_change(ConfChangeV2::add_voter(new))?;
//! if let ConfChangeProposal::Refused { reason, .. } = proposal {
//!     return Err(reason.to_string().into());
//! }
//! servers.push(Server::start(new, MemoryStorage::joining())?);
//! run_until(&mut servers, |servers| {
//!     servers.iter().all(|server| server.count == 2 && server.node.status().conf_state.voters.len() == 4)
//! })?;
//! # Ok(())
//! # }
//! ```
//!
//! The first members of a cluster aren't in its log, so the new node needs a snapshot. If the leader has
//! none, its next `Ready` asks for one in [`snapshot_needed`](crate::Ready::snapshot_needed), and `work`
//! makes it. The snapshot must include the change that added the node. An older one would be useless to it,
//! so the node never sends one.
//!
//! # Next
//!
//! [`storage`](super::storage) replaces the memory by a disk, and [`network`](super::network) the `Vec` by
//! sockets. [`reads`](super::reads) explains why it is wrong to answer a client with `server.count`.
//!
//! [`propose`]: crate::RawNode::propose
//! [`Standing`]: crate::Standing
//! [`Ready`]: crate::Ready
//! [`Entry::data`]: crate::Entry::data
//! [`ProposeError::NotLeader`]: crate::ProposeError::NotLeader
//! [`Config::applied`]: crate::Config::applied
