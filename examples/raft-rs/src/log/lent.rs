//! A storage that the core reads without owning it, for the feature `movable-store`.
//!
//! Rust moves a value only out of a path of plain fields, so the storage must lie beside the core. The core
//! gets its address again before each use, because the program may have moved the node.

#![allow(unsafe_code)]

use std::marker::PhantomData;
use std::ops::Deref;
use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

/// The address of a storage. It is `Send` and `Sync` only if the storage is.
pub(super) struct Lent<T>(AtomicPtr<T>, PhantomData<T>);

impl<T> Lent<T> {
    /// # Safety
    /// At each deref, the storage that was last passed to this function or to [`renew`](Lent::renew) must not
    /// have been moved, changed or dropped since. That must hold as long as the result of the deref is used.
    pub(super) unsafe fn new(store: &T) -> Lent<T> {
        Lent(AtomicPtr::new(ptr::from_ref(store).cast_mut()), PhantomData)
    }

    /// Notes where the storage is now. Threads that share a node all note the same address.
    #[inline]
    pub(super) fn renew(&self, store: &T) {
        self.0.store(ptr::from_ref(store).cast_mut(), Ordering::Relaxed);
    }
}

impl<T> Deref for Lent<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: the caller of `new` guarantees it.
        unsafe { &*self.0.load(Ordering::Relaxed) }
    }
}
