//! The addresses of another node.
//!
//! An address can come from three sources. The peer's task tries them in this order:
//!
//! 1. the node itself, when it connects;
//! 2. this node's settings;
//! 3. the membership change that added the node (kept in the address book).
//!
//! The first matters for a node that was down while a new leader was added. Only that leader can tell it
//! about the change, so the node must accept a connection from an unknown node.

/// The addresses of a peer, by their sources.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    pub(super) told: Option<String>,
    configured: Option<String>,
    pub(super) booked: Option<String>,
    /// The address of the last successful connection.
    current: Option<Target>,
}

/// An address to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// A host and its port.
    pub(super) addr: String,
    /// The number of the host's address to try first, if it has several. Another program may answer at one.
    pub(super) first: usize,
}

impl Addresses {
    /// Starts with the address from this node's settings.
    pub(super) fn new(configured: Option<String>) -> Addresses {
        Addresses { configured, ..Addresses::default() }
    }

    /// Returns the address for this attempt to connect. Each address has its turn.
    pub(super) fn choose(&self, attempt: usize) -> Option<Target> {
        let mut all: Vec<&String> = Vec::new();
        for addr in [&self.told, &self.configured, &self.booked].into_iter().flatten() {
            if !all.contains(&addr) {
                all.push(addr);
            }
        }
        let addr = (*all.get(attempt.checked_rem(all.len())?)?).clone();
        Some(Target { addr, first: attempt / all.len() })
    }

    /// Returns the address that worked last, or the first one to try.
    pub(super) fn target(&self) -> Option<Target> {
        self.current.clone().or_else(|| self.choose(0))
    }

    /// Returns the host and port of [`target`](Addresses::target).
    pub(super) fn current(&self) -> Option<String> {
        self.target().map(|target| target.addr)
    }

    pub(super) fn set_current(&mut self, target: Option<Target>) {
        self.current = target;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_turn() {
        let addr = |text: &str| Some(text.to_owned());
        let target = |addr: &str, first| Some(Target { addr: addr.to_owned(), first });
        let mut addresses = Addresses::default();
        assert_eq!((addresses.choose(0), addresses.current()), (None, None));
        (addresses.told, addresses.configured, addresses.booked) =
            (addr("new:1"), addr("old:1"), addr("old:1"));
        assert_eq!(
            [0, 1, 2, 3].map(|attempt| addresses.choose(attempt)),
            [target("new:1", 0), target("old:1", 0), target("new:1", 1), target("old:1", 1)]
        );
        addresses.set_current(target("old:1", 1));
        assert_eq!((addresses.target(), addresses.current()), (target("old:1", 1), addr("old:1")));
    }
}
