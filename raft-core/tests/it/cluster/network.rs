//! The simulated network. Tests decide which messages are delivered, lost or held.

use raft_core::{Message, StepError};

use super::{Cluster, Log};

impl<S: Log> Cluster<S> {
    /// Delivers messages until there are none.
    pub fn settle(&mut self) {
        for n in self.numbers() {
            self.pump(n);
        }
        self.deliver_all();
    }

    /// Like [`settle`](Cluster::settle), for nodes that have no `Ready`.
    pub(super) fn deliver_all(&mut self) {
        let mut delivered = 0;
        while self.deliver_next() {
            delivered += 1;
            assert!(delivered < 20_000, "the nodes never stop sending messages");
        }
        self.check_logs();
    }

    /// Delivers messages until there are none, but loses those that `lost` selects.
    /// [`take_lost`](Cluster::take_lost) returns them.
    pub fn settle_without(&mut self, lost: impl Fn(&Message) -> bool) {
        self.lost.clear();
        for n in self.numbers() {
            self.pump(n);
        }
        loop {
            let mut taken = self.take_if(&lost);
            self.lost.append(&mut taken);
            if !self.deliver_next() {
                return;
            }
        }
    }

    /// Returns the messages that the last [`settle_without`](Cluster::settle_without) lost.
    pub fn take_lost(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.lost)
    }

    /// Delivers the oldest message. Returns false if no message is there.
    pub fn deliver_next(&mut self) -> bool {
        self.deliver_at(0)
    }

    /// Delivers the message at this position in the queue. Returns false if no message is there.
    pub fn deliver_at(&mut self, at: usize) -> bool {
        match self.network.remove(at) {
            Some(message) => {
                self.deliver(message);
                true
            }
            None => false,
        }
    }

    /// Delivers a message if its link and its receiver are up. The receiver must not refuse it, because all
    /// senders are correct nodes.
    pub fn deliver(&mut self, message: Message) {
        let link = (message.from.get(), message.to.get());
        if self.cut.contains(&link) || !self.slots.contains_key(&link.1) || !self.is_up(link.1) {
            return;
        }
        match self.step(message.clone()) {
            Ok(()) | Err(StepError::Proposal(_)) => {}
            // The sender was removed, or the receiver hasn't applied its addition yet.
            Err(StepError::UnknownPeer(_)) if self.oracle.membership_changed() => {}
            Err(error) => panic!("node {} refused {message:?}: {error}", link.1),
        }
    }

    /// Delivers the messages in flight that `chosen` selects, but not the replies to them.
    pub fn deliver_if(&mut self, chosen: impl Fn(&Message) -> bool) {
        for message in self.take_if(chosen) {
            self.deliver(message);
        }
    }

    /// Removes the messages that `chosen` selects from the network, and returns them.
    pub fn take_if(&mut self, chosen: impl Fn(&Message) -> bool) -> Vec<Message> {
        let (taken, kept) = self.network.drain(..).partition(chosen);
        self.network = kept;
        Vec::from(taken)
    }

    /// Removes all messages from the network, and returns them.
    pub fn take_all(&mut self) -> Vec<Message> {
        self.network.drain(..).collect()
    }

    pub fn cut_link(&mut self, a: u64, b: u64) {
        self.cut.insert((a, b));
        self.cut.insert((b, a));
    }

    /// Cuts one direction of a link.
    pub fn cut_one_way(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    pub fn isolate(&mut self, n: u64) {
        for other in self.numbers() {
            if other != n {
                self.cut_link(n, other);
            }
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
        self.lose = None;
    }

    /// From now on, loses sent messages that `lost` selects.
    pub fn lose_if(&mut self, lost: impl FnMut(&Message) -> bool + 'static) {
        self.lose = Some(Box::new(lost));
    }
}
