//! Messages between nodes, over TCP.
//!
//! Each node opens its own connections to every other node. The other side only answers the handshake, and
//! then shows that it is alive. Each kind of traffic has a connection of its own:
//!
//! | lane | messages | |
//! |---|---|---|
//! | control | heartbeats, votes, acknowledgements, reads | small, so they never wait for data |
//! | appends | entries, forwarded requests | entries of an old term are dropped from the queue |
//! | snapshot | one snapshot | opened when it is needed |
//!
//! A slow or unreachable peer delays only its own queues. They are bounded: messages that don't fit are
//! dropped, and the core is told that the peer is unreachable. Raft sends important messages again.
//!
//! All groups share the connections. Each message carries the number of its group. The packets and the rules
//! of the handshake are those of raft-driver.
//!
//! These modules implement the operations of [`Transport`]. Each uses only those after it:
//!
//! * [`start`]: the settings, and starting the transport
//! * `inject`, `recording`: injecting faults and recording messages, with the feature `faults`
//! * [`send`]: queuing and flushing messages
//! * [`greeting`]: checking a node before it is added
//! * [`incoming`]: accepting connections and reading
//! * [`members`]: the set of other nodes, which changes while the server runs
//! * [`snapshots`]: sending and receiving snapshots
//! * [`outgoing`]: connecting and reconnecting
//! * [`state`]: the state that all connections share
//!
//! The other modules don't depend on [`Transport`]:
//!
//! * [`observer`]: the connections of a node that waits for its repair
//! * [`peer`]: the state of another node
//! * [`network`]: dialling and accepting, which the tests replace to run in virtual time
//! * [`inbox`]: the state of the snapshots that this node receives
//! * [`streamed`]: snapshots of a state machine on disk, which have no file at the sender
//! * [`faults`]: disturbs and observes the messages, for tests and demonstrations
//! * [`lane`]: the queue of a connection, and writing
//! * [`signs`]: keepalives, and what follows from their absence
//! * [`round_trips`]: the time that heartbeats and their replies take
//! * [`frame`]: the framing of packets, and the limit on their size
//! * [`spare`]: files for connections when too many are open
//! * [`tasks`]: the tasks of the connections
//! * [`tls`]: encryption with mutual TLS
//! * [`stream`]: the byte stream of a connection

#[cfg(feature = "faults")]
mod faults;
#[cfg(not(feature = "faults"))]
#[path = "transport/no_faults.rs"]
mod faults;
mod frame;
mod greeting;
mod inbox;
mod incoming;
#[cfg(feature = "faults")]
mod inject;
mod lane;
mod members;
mod network;
mod observer;
mod outgoing;
mod peer;
#[cfg(feature = "faults")]
mod recording;
pub(crate) mod round_trips;
mod send;
mod signs;
mod snapshots;
mod spare;
mod start;
mod state;
mod stream;
mod streamed;
mod tasks;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "transport/no_tls.rs"]
mod tls;

#[cfg(feature = "faults")]
pub use faults::{LinkFault, LinkFaults, Sent, Traffic};
pub(crate) use observer::{Observer, identify};
pub use peer::PeerLink;
#[cfg(feature = "faults")]
pub use recording::Recording;
pub(crate) use start::{OwnedPort, Settings};
pub(crate) use state::Transport;
pub(crate) use tls::Tls;
#[cfg(feature = "tls")]
pub use tls::crypto_provider;
