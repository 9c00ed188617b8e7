//! The switch by which a test turns admission off, to compare a node with its naive twin.

#[cfg(test)]
thread_local! {
    pub(crate) static IS_ON: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Returns whether this thread's nodes begin each write and each check at once.
#[cfg(test)]
pub(crate) fn is_on() -> bool {
    IS_ON.get()
}

#[cfg(not(test))]
pub(crate) const fn is_on() -> bool {
    false
}
