//! The addresses of another node, for both carriers.
//!
//! An address can come from three sources, which a node tries in this order:
//!
//! 1. the peer itself when it connects, or a membership change since then;
//! 2. this node's settings;
//! 3. the address book.
//!
//! The first matters for a node that was down while a new leader was added. Only that leader can tell it
//! about the change, so the node must accept a connection from an unknown node.

/// The addresses of a peer, by their sources.
#[derive(Debug, Default)]
pub struct Addresses {
    latest: Option<String>,
    configured: Option<String>,
    booked: Option<String>,
}

/// An address to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// A host and its port.
    pub addr: String,
    /// The number of the host's address to try first, if it has several. Another program may answer at one.
    pub first: usize,
}

impl Addresses {
    /// Starts with the address from this node's settings.
    pub fn new(configured: Option<String>) -> Addresses {
        Addresses { configured, ..Addresses::default() }
    }

    /// Takes over the address that the peer has told in a handshake.
    pub fn set_told(&mut self, addr: &str) {
        self.latest = Some(addr.to_owned());
    }

    /// Takes over the peer's address in the address book. Returns whether it has changed.
    pub fn set_booked(&mut self, addr: Option<&str>) -> bool {
        if self.booked.as_deref() == addr {
            return false;
        }
        // The book that a node has at its start may be older than its settings. A later change is newer than
        // the settings, and than the address that the peer has told.
        let is_change = self.booked.is_some() || self.latest.is_some();
        self.booked = addr.map(str::to_owned);
        if is_change {
            self.latest.clone_from(&self.booked);
        }
        true
    }

    fn all(&self) -> impl Iterator<Item = &str> {
        [&self.latest, &self.configured, &self.booked].into_iter().filter_map(Option::as_deref)
    }

    /// Returns the address at which the peer is most likely to be.
    pub fn preferred(&self) -> Option<&str> {
        self.all().next()
    }

    /// Returns the address for this attempt to connect. Each address has its turn.
    pub fn choose(&self, attempt: usize) -> Option<Target> {
        let mut distinct = Vec::new();
        for addr in self.all() {
            if !distinct.contains(&addr) {
                distinct.push(addr);
            }
        }
        let addr = distinct[attempt.checked_rem(distinct.len())?].to_owned();
        Some(Target { addr, first: attempt / distinct.len() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_turn() {
        let target = |addr: &str, first| Some(Target { addr: addr.to_owned(), first });
        assert_eq!(Addresses::default().choose(0), None);
        let mut addresses = Addresses::new(Some("old:1".to_owned()));
        addresses.set_booked(Some("old:1"));
        addresses.set_told("new:1");
        assert_eq!(
            [0, 1, 2, 3].map(|attempt| addresses.choose(attempt)),
            [target("new:1", 0), target("old:1", 0), target("new:1", 1), target("old:1", 1)]
        );
    }

    #[test]
    fn the_newest_address_is_preferred() {
        let mut addresses = Addresses::new(Some("configured:1".to_owned()));
        assert!(addresses.set_booked(Some("stored:1")));
        assert_eq!(addresses.preferred(), Some("configured:1"));
        addresses.set_told("told:1");
        assert!(!addresses.set_booked(Some("stored:1")));
        assert_eq!(addresses.preferred(), Some("told:1"));
        assert!(addresses.set_booked(Some("moved:1")));
        let tried = [0, 1, 2].map(|attempt| addresses.choose(attempt).unwrap().addr);
        assert_eq!(tried, ["moved:1", "configured:1", "moved:1"]);
    }
}
