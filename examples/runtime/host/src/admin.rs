//! The requests of operators, as data that your service can carry in its own protocol.
//!
//! [`Host::administer`](crate::Host::administer) carries out a [`Request`] on any node. Requests, responses
//! and errors implement serde's traits, and also have a text form:
//!
//! ```
//! use std::error::Error;
//!
//! use raft_host::{Host, Machine};
//!
//! /// Handles a line such as `remove 3`.
//! async fn text<M: Machine>(node: &Host<M>, line: &str) -> Result<String, Box<dyn Error>> {
//!     Ok(node.administer(line.parse()?).await?.to_string())
//! }
//!
//! /// Handles a body such as `{"remove": {"id": 3}}`.
//! async fn json<M: Machine>(node: &Host<M>, body: &[u8]) -> serde_json::Result<Vec<u8>> {
//!     serde_json::to_vec(&node.administer(serde_json::from_slice(body)?).await)
//! }
//! ```
//!
//! **Authenticate the caller first.** raft-host checks no permissions. [`Request::is_monitoring`] tells which
//! requests are safe to offer more widely.

mod request;
mod response;

pub use request::Request;
pub use response::{Inspection, ListedMember, MemberChange, MemberList, Response, Role};
