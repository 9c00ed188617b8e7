//! The channel for responses must behave the same with and without the feature `tokio`.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use crate::driver::oneshot::{channel, error::TryRecvError};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_value_or_a_dropped_sender_wakes_the_receiver() {
    for value in [Some(7), None] {
        let ((sender, mut receiver), woken) = (channel(), Arc::new(Woken(false.into())));
        let waker = Waker::from(woken.clone());
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));
        assert!(Pin::new(&mut receiver).poll(&mut Context::from_waker(&waker)).is_pending());
        match value {
            Some(value) => sender.send(value).unwrap(),
            None => drop(sender),
        }
        assert!(woken.0.load(Ordering::Relaxed));
        assert_eq!(receiver.blocking_recv().ok(), value);
    }
}

#[test]
fn each_end_notices_that_the_other_is_gone() {
    let (sender, receiver) = channel();
    assert!(!sender.is_closed());
    drop(receiver);
    assert!(sender.is_closed());
    assert_eq!(sender.send(7), Err(7));
    let (_, mut receiver) = channel::<u8>();
    assert_eq!(receiver.try_recv(), Err(TryRecvError::Closed));
}
