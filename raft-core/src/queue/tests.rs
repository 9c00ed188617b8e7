use alloc::collections::VecDeque;

use super::Queue;

#[test]
fn every_short_sequence_of_calls_agrees_with_a_deque() {
    for calls in 0..1_u32 << 14 {
        let (mut queue, mut deque) = (Queue::default(), VecDeque::new());
        for item in (0..14).step_by(2) {
            match (calls >> item) & 3 {
                0 => {
                    queue.push(item);
                    deque.push_back(item);
                }
                1 => assert_eq!(queue.pop_if(|_| true), deque.pop_front()),
                2 => assert_eq!(queue.pop_if(|_| false), None),
                _ => queue.shrink_to_fit(),
            }
            assert_eq!((queue.len(), queue.is_empty()), (deque.len(), deque.is_empty()));
            assert!(queue.iter().eq(&deque));
            assert_eq!(queue.iter_mut().next_back(), deque.back_mut());
        }
    }
}
