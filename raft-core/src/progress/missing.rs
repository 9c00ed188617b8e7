//! The appends that a peer isn't known to hold. They are kept in each order in which they are searched, so
//! that a reply visits only those that it concerns, also in a window of thousands.

use alloc::collections::VecDeque;

use raft_proto::Index;

/// The difference in size that lets no message pass another: about a packet.
pub(super) const PACKET_BYTES: u64 = 1 << 10;

/// The latest transmission of the entries after `prev`, up to `last`.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Append {
    pub(super) prev: Index,
    pub(super) last: Index,
    pub(super) bytes: u64,
    /// The index up to which the log had been sent by then.
    pub(super) sent: Index,
    /// Its number among all retransmissions, or zero for an original.
    pub(super) number: u64,
    /// The payload that has passed it.
    pub(super) passed_by: u64,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    InFlight,
    /// A later append that is no smaller was reported. From this tick on, it counts as lost.
    Overtaken(u64),
    /// It is retransmitted when the window has room.
    Lost,
    /// It is retransmitted at once, to find out what else is lost.
    Overdue,
}

/// A selection of the missing appends, and its order. Ties are in the order of the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    /// Those in the state [`State::InFlight`], in the order in which they have left.
    NotOvertaken,
    /// Those that are overtaken, in the order in which they have left.
    Overtaken,
    /// Those that are overtaken, by the tick from which they count as lost.
    Deadline,
    /// All in flight, by their size in packets, and then by their number.
    Size,
    Lost,
    Overdue,
}

/// The place of an append in an [`Order`].
pub(super) type Rank = (u64, u64);

impl Append {
    pub(super) fn original(prev: Index, (last, bytes): (Index, u64)) -> Append {
        Append { prev, last, bytes, sent: last, number: 0, passed_by: 0, state: State::InFlight }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        matches!(self.state, State::InFlight | State::Overtaken(_))
    }

    /// Returns whether it is known to have left before an append that has arrived.
    pub(super) fn precedes(&self, arrived: &Append) -> bool {
        match self.number {
            0 => self.last <= arrived.prev,
            // A retransmission leaves before the originals after `sent`, and before higher numbers.
            number => self.sent < arrived.last || number < arrived.number,
        }
    }

    /// Returns its place among all transmissions.
    pub(super) fn departure(&self) -> Rank {
        (self.sent.get(), self.number)
    }

    /// Calls `visit` for each order that includes it.
    fn ranks(&self, mut visit: impl FnMut(Order, Rank)) {
        match self.state {
            State::InFlight => visit(Order::NotOvertaken, self.departure()),
            State::Overtaken(tick) => {
                visit(Order::Overtaken, self.departure());
                visit(Order::Deadline, (tick, 0));
            }
            State::Lost => return visit(Order::Lost, (0, 0)),
            State::Overdue => return visit(Order::Overdue, (0, 0)),
        }
        visit(Order::Size, (self.bytes / PACKET_BYTES, self.number));
    }

    fn is_copy_in_flight(&self) -> bool {
        self.number > 0 && self.is_in_flight()
    }
}

/// The missing appends. They don't overlap, so the last index identifies each.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Missing {
    /// In the order of the log.
    appends: VecDeque<Append>,
    /// The sorted ranks and last indexes of the appends in each [`Order`].
    orders: [VecDeque<(Rank, Index)>; 6],
    copies_in_flight: usize,
}

impl Missing {
    /// Returns the first in the order of the log.
    pub(super) fn first(&self) -> Option<&Append> {
        self.appends.front()
    }

    /// Returns the first that ends at `index` or after it.
    pub(super) fn from(&self, index: Index) -> Option<&Append> {
        self.appends.get(self.place(index))
    }

    /// Returns the last indexes of the appends in an order, each with its rank.
    pub(super) fn in_order(&self, order: Order) -> impl DoubleEndedIterator<Item = (Rank, Index)> {
        self.orders.get(order as usize).into_iter().flatten().copied()
    }

    /// Returns the number of retransmissions in flight.
    pub(super) fn copies_in_flight(&self) -> usize {
        self.copies_in_flight
    }

    /// Adds an append, which must overlap no other.
    pub(super) fn insert(&mut self, append: Append) {
        self.appends.insert(self.place(append.last), append);
        self.register(&append);
    }

    /// Removes the append that ends at `last`.
    pub(super) fn remove(&mut self, last: Index) -> Option<Append> {
        let at = self.place(last);
        self.appends.get(at).filter(|it| it.last == last)?;
        let append = self.appends.remove(at)?;
        self.unregister(&append);
        Some(append)
    }

    pub(super) fn clear(&mut self) {
        self.appends.clear();
        self.orders.iter_mut().for_each(VecDeque::clear);
        self.copies_in_flight = 0;
    }

    /// Replaces the append that ends where this one does.
    pub(super) fn replace(&mut self, append: Append) {
        let at = self.place(append.last);
        let Some(stored) = self.appends.get_mut(at).filter(|it| it.last == append.last) else { return };
        let old = core::mem::replace(stored, append);
        if (old.state, old.number) != (append.state, append.number) {
            self.unregister(&old);
            self.register(&append);
        }
    }

    fn place(&self, index: Index) -> usize {
        match self.appends.back() {
            Some(last) if last.last >= index => self.appends.partition_point(|it| it.last < index),
            Some(_) | None => self.appends.len(),
        }
    }

    #[inline(never)]
    fn register(&mut self, append: &Append) {
        self.copies_in_flight = self.copies_in_flight.saturating_add(append.is_copy_in_flight().into());
        append.ranks(|order, rank| {
            if let Some(keys) = self.orders.get_mut(order as usize) {
                let key = (rank, append.last);
                match place_of(keys, key) {
                    end if end == keys.len() => keys.push_back(key),
                    at => keys.insert(at, key),
                }
            }
        });
    }

    #[inline(never)]
    fn unregister(&mut self, append: &Append) {
        self.copies_in_flight = self.copies_in_flight.saturating_sub(append.is_copy_in_flight().into());
        append.ranks(|order, rank| {
            if let Some(keys) = self.orders.get_mut(order as usize) {
                keys.remove(place_of(keys, (rank, append.last)));
            }
        });
    }
}

/// Returns the place of a key in a sorted list. Most keys are added at the end, and removed at the start.
#[inline(never)]
fn place_of(keys: &VecDeque<(Rank, Index)>, key: (Rank, Index)) -> usize {
    match (keys.front(), keys.back()) {
        (_, Some(last)) if *last < key => keys.len(),
        (Some(first), _) if *first < key => keys.partition_point(|it| *it < key),
        (_, _) => 0,
    }
}
