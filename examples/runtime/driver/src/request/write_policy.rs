//! The caller's choices about the attempts of a write.

use crate::machine::RequestId;

/// The options of [`Request::write_with`](crate::node::Request::write_with).
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct WritePolicy {
    pub(super) id: Option<RequestId>,
    pub(super) clients: Option<u32>,
    pub(super) idempotent: bool,
    pub(super) is_urgent: bool,
    pub(super) fail_fast: bool,
    pub(super) single_attempt: bool,
}

impl WritePolicy {
    /// Returns the policy of [`Request::write`](crate::node::Request::write): it retries only if the command
    /// has certainly had no effect.
    pub fn new() -> WritePolicy {
        WritePolicy::default()
    }

    /// Applies the command at most once: see [`Request::write_once`](crate::node::Request::write_once).
    pub fn id(self, id: RequestId) -> WritePolicy {
        WritePolicy { id: Some(id), ..self }
    }

    /// Sets the number of clients whose last write with an id the group remembers. The highest number that it
    /// has seen counts. Default 65,536.
    pub fn remembered_clients(self, count: u32) -> WritePolicy {
        WritePolicy { clients: Some(count), ..self }
    }

    /// Also retries after an unknown outcome. Set this only if a second copy of the command does no harm,
    /// even after later writes. Default false.
    pub fn idempotent(self, idempotent: bool) -> WritePolicy {
        WritePolicy { idempotent, ..self }
    }

    /// Lets the write overtake those that wait under [overload](crate::node#overload). Use this for a few
    /// cheap writes that must get through, such as the renewal of a lease. Default false.
    pub fn urgent(self, is_urgent: bool) -> WritePolicy {
        WritePolicy { is_urgent, ..self }
    }

    /// Doesn't retry on a node that is overloaded or removed. The write still waits for its admission, which
    /// only a [deadline](crate::node::Request::deadline) shortens. Default false.
    pub fn fail_fast(self, fail_fast: bool) -> WritePolicy {
        WritePolicy { fail_fast, ..self }
    }

    /// Never retries, so the write fails at once if no leader is known. An empty node that knows its leader
    /// still waits for the data. Default false.
    pub fn single_attempt(self, single_attempt: bool) -> WritePolicy {
        WritePolicy { single_attempt, ..self }
    }
}
