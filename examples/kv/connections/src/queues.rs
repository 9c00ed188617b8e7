//! Queues of small numbers, in which every operation takes constant time.

/// `N` queues. Each id is in at most one of them, and can leave it from any position.
///
/// The queues are rings in one vector. Its first `N` links are the heads, and the others belong to the ids.
/// An id that is in no queue forms a ring of its own.
pub(super) struct Queues<const N: usize> {
    links: Vec<Link>,
}

#[derive(Clone, Copy)]
struct Link {
    previous: usize,
    next: usize,
}

impl Link {
    fn alone(index: usize) -> Link {
        Link { previous: index, next: index }
    }
}

impl<const N: usize> Queues<N> {
    pub(super) fn new() -> Queues<N> {
        Queues { links: (0..N).map(Link::alone).collect() }
    }

    /// Returns the id that has been in the queue for the longest time.
    pub(super) fn front(&self, queue: usize) -> Option<usize> {
        self.links[queue].next.checked_sub(N)
    }

    /// Moves an id to the end of a queue.
    pub(super) fn push(&mut self, queue: usize, id: usize) {
        let index = N + id;
        self.links.extend((self.links.len()..=index).map(Link::alone));
        self.remove(id);
        let last = self.links[queue].previous;
        self.links[index] = Link { previous: last, next: queue };
        self.links[last].next = index;
        self.links[queue].previous = index;
    }

    /// Removes an id from its queue, if it is in one.
    pub(super) fn remove(&mut self, id: usize) {
        let Some(link) = self.links.get_mut(N + id) else { return };
        let Link { previous, next } = std::mem::replace(link, Link::alone(N + id));
        self.links[previous].next = next;
        self.links[next].previous = previous;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queues_behave_like_vectors() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut queues, mut model) = (Queues::<2>::new(), [Vec::new(), Vec::new()]);
        for _ in 0..2_000 {
            let (id, queue) = (random.usize(..8), random.usize(..3));
            model.iter_mut().for_each(|ids| ids.retain(|other| *other != id));
            if let Some(ids) = model.get_mut(queue) {
                ids.push(id);
                queues.push(queue, id);
            } else {
                queues.remove(id);
            }
            assert_eq!([0, 1].map(|queue| queues.front(queue)), [0, 1].map(|it| model[it].first().copied()));
        }
    }
}
