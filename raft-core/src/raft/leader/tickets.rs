//! The leader's half of [tickets](crate::raft::tickets): it decides each of them once, and repeats its receipt
//! for every copy.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use raft_proto::{Body, Entries, NodeId, Receipt, Ticket};

use super::{Appended, Leader};
use crate::error::ProposeError;
use crate::outcome::ForwardEnd;
use crate::raft::common::Common;
use crate::raft::context::Greeting;
use crate::raft::receipt;
use crate::storage::Storage;

/// The most runs of followers whose tickets a leader takes in its term. Later runs send plain proposals. No
/// run is forgotten, because a late greeting would then let a copy of a ticket in.
const MAX_SENDERS: usize = 65_536;

/// The most receipts that a leader keeps for one run. It ignores older tickets.
const MAX_RECEIPTS: usize = 65_536;

/// The runs that have greeted this leader, sorted by node and incarnation.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Senders(Vec<Sender>);

#[derive(Clone, Debug, Hash)]
struct Sender {
    run: (NodeId, u64),
    /// The tickets below this number are forgotten, and ignored.
    floor: u64,
    /// The decisions from there on, sorted by number.
    receipts: VecDeque<Receipt>,
}

impl Senders {
    fn find(&self, run: (NodeId, u64)) -> Result<usize, usize> {
        self.0.binary_search_by_key(&run, |sender| sender.run)
    }
}

impl Sender {
    fn raise_floor(&mut self, floor: u64) {
        self.floor = self.floor.max(floor);
        self.receipts.drain(..self.receipts.partition_point(|receipt| receipt.number < self.floor));
    }

    fn insert(&mut self, at: usize, receipt: Receipt) {
        self.receipts.insert(at, receipt);
        if let Some(oldest) = self.receipts.front().filter(|_| self.receipts.len() > MAX_RECEIPTS) {
            self.raise_floor(oldest.number.saturating_add(1));
        }
    }
}

impl Leader {
    /// Tells a follower that this leader takes its tickets. Returns false if it doesn't.
    #[cold]
    pub(super) fn on_greeting<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        from: NodeId,
        greeting: Greeting,
    ) -> bool {
        if !common.rules().uses_tickets {
            return false;
        }
        let (senders, run) = (self.senders.get_or_insert_default(), (from, greeting.incarnation));
        match senders.find(run) {
            Ok(_) => {}
            Err(_) if senders.0.len() >= MAX_SENDERS => return false,
            Err(at) => senders.0.insert(at, Sender { run, floor: 1, receipts: VecDeque::new() }),
        }
        common.send(from, Body::Receipt(Receipt { incarnation: greeting.incarnation, ..Receipt::default() }));
        true
    }

    /// Handles a ticket of this term.
    pub(crate) fn on_ticket<S: Storage>(&mut self, common: &mut Common<S>, from: NodeId, ticket: &Ticket) {
        let Ticket { incarnation, number, floor, ref entries } = *ticket;
        let run = (from, incarnation);
        let Some(sender) = self.sender(run).filter(|sender| number >= sender.floor.max(floor)) else {
            return common.count_dropped();
        };
        sender.raise_floor(floor);
        let at = sender.receipts.partition_point(|receipt| receipt.number < number);
        let known = sender.receipts.get(at).copied().filter(|receipt| receipt.number == number);
        let receipt = known.unwrap_or_else(|| {
            let receipt = receipt::encode(incarnation, number, self.decide(common, from, entries));
            self.sender(run).into_iter().for_each(|sender| sender.insert(at, receipt));
            receipt
        });
        common.send(from, Body::Receipt(receipt));
    }

    fn sender(&mut self, run: (NodeId, u64)) -> Option<&mut Sender> {
        let senders = self.senders.as_mut()?;
        let at = senders.find(run).ok()?;
        senders.0.get_mut(at)
    }

    fn decide<S: Storage>(&mut self, common: &mut Common<S>, from: NodeId, entries: &Entries) -> ForwardEnd {
        if entries.is_empty() {
            return ForwardEnd::Lost;
        }
        // A removed node gets no entries, so it would never learn the outcome.
        if !common.membership.contains(from) {
            return ForwardEnd::Refused(ProposeError::NotInConfiguration);
        }
        let mut buffer = common.log.take_buffer();
        buffer.extend_from_slice(entries);
        let result = self.propose(common, &mut buffer);
        common.log.keep_buffer(buffer);
        match result {
            Ok(Appended { first, last, refused: Some(reason) }) if first == last => {
                ForwardEnd::ChangeRefused(reason)
            }
            Ok(Appended { first, .. }) => ForwardEnd::appended(common.term(), first),
            Err(error) => ForwardEnd::Refused(error),
        }
    }
}
