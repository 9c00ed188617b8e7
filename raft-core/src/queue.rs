//! A queue for things in flight, of which there is usually at most one.

#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

/// A first-in, first-out queue that allocates only from its second item on.
#[derive(Clone, Debug)]
pub(crate) struct Queue<T> {
    /// `None` only if the queue is empty.
    front: Option<T>,
    /// Boxed, because most nodes never need it, and there may be many nodes.
    rest: Option<Box<Rest<T>>>,
}

/// The items after the first.
type Rest<T> = VecDeque<T>;

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { front: None, rest: None }
    }
}

/// Depends only on the items, not on reserved memory.
impl<T: Hash> Hash for Queue<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|item| item.hash(state));
    }
}

impl<T> Queue<T> {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push(&mut self, item: T) {
        match self.front {
            None => self.front = Some(item),
            Some(_) => self.rest.get_or_insert_default().push_back(item),
        }
    }

    /// Removes the oldest item and returns it, if it `is_done`.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn pop_if(&mut self, is_done: impl FnOnce(&T) -> bool) -> Option<T> {
        let item = self.front.take_if(|item| is_done(item))?;
        if let Some(rest) = &mut self.rest {
            self.front = rest.pop_front();
        }
        Some(item)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.front.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        if self.is_empty() { 0 } else { self.rest.as_ref().map_or(1, |rest| rest.len().saturating_add(1)) }
    }

    /// Returns how many items fit into the allocated memory.
    pub(crate) fn capacity(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.capacity())
    }

    /// Returns the item at this place, counted from the oldest.
    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        at.checked_sub(1).map_or(self.front.as_ref(), |at| self.rest.as_ref()?.get(at))
    }

    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        at.checked_sub(1).map_or(self.front.as_mut(), |at| self.rest.as_mut()?.get_mut(at))
    }

    /// Returns the number of items that pass a test which only the oldest ones do.
    pub(crate) fn partition_point(&self, test: impl Fn(&T) -> bool) -> usize {
        let rest = self.rest.as_ref().map_or(0, |rest| rest.partition_point(&test));
        rest.saturating_add(self.front.as_ref().is_some_and(test).into())
    }

    /// Returns the items, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.front.iter().chain(self.rest.iter().flat_map(|rest| rest.iter()))
    }

    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut T> {
        self.front.iter_mut().chain(self.rest.iter_mut().flat_map(|rest| rest.iter_mut()))
    }

    /// Frees the allocated memory, unless it holds an item.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.rest.take_if(|rest| rest.is_empty());
    }
}
