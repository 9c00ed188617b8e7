//! The claims of calls to the keys of locks.

use proptest::prelude::*;

use super::*;
use crate::command::claims::{Action, Claim};

fn start() -> At {
    let mut at = At(Machine::new(), 0);
    for id in [1, 2] {
        at.write(grant(id, 60)).unwrap();
    }
    at
}

const JOIN: Action = Action::Join(1, Bytes::new());

fn encode(call: u64, epoch: u64, action: &Action) -> Bytes {
    Claim { epoch, ..Claim::new([1, 2, call], bytes("lock/1")) }.encode(action)
}

impl At {
    /// Applies a command about `lock/1`, and continues from a snapshot. Returns whether the key exists.
    fn claim(&mut self, call: u64, epoch: u64, action: Action) -> bool {
        assert!(matches!(self.answer(&encode(call, epoch, &action)), Answer::Claimed(Ok(_))));
        self.0 = restored(&mut self.0);
        self.0.get(b"lock/1").is_some()
    }
}

#[test]
fn a_key_stays_until_all_of_its_calls_have_failed() {
    for [first, second] in [[1, 2], [2, 1]] {
        let mut at = start();
        assert!([1, 2, 1].iter().all(|call| at.claim(*call, 0, JOIN)));
        assert!([first, first, 3].iter().all(|call| at.claim(*call, 0, Action::Withdraw)));
        assert!(at.claim(second, 0, Action::Abandon), "its client may hold the lock");
        assert!(!at.claim(second, 0, Action::Withdraw));
        assert_eq!(at.0.claims().count(), 0);
    }
}

#[test]
fn a_key_remembers_only_its_latest_calls() {
    let mut at = start();
    assert!((0..=64).all(|call| at.claim(call, 0, JOIN)));
    assert!(at.0.claims().map(|claim| claim.call[2]).eq(1..=64));
}

#[test]
fn the_claims_to_deleted_keys_do_not_pile_up() {
    let mut at = start();
    for call in 0..10 {
        let key = format!("lock-{call}/1");
        at.apply(&Claim::new([1, 2, call], bytes(&key)).encode(&JOIN));
        assert!((1..=2).contains(&at.0.claims().count()));
        at.write(txn(vec![delete(&key, "", false)])).unwrap();
    }
}

#[test]
fn a_late_write_does_not_bring_a_key_back() {
    let mut at = start();
    assert!(!at.claim(1, 1, Action::Withdraw) && !at.claim(1, 0, JOIN));
    assert!(at.claim(2, 2, JOIN));
    at.write(Write::DeleteRange(DeleteRangeRequest { key: bytes("lock/1"), ..Default::default() })).unwrap();
    assert!(!at.claim(2, 1, JOIN));
}

#[test]
fn a_key_of_another_writer_is_deleted_only_while_it_waits() {
    for (keys, stays) in [([1, 2], true), ([2, 1], false)] {
        for action in [Action::Withdraw, Action::Abandon] {
            let mut at = start();
            for lease in keys {
                let put = PutRequest { lease, ..put_request(&format!("lock/{lease}"), "") };
                at.write(Write::Put(put)).unwrap();
            }
            assert!(at.claim(1, 0, JOIN) && at.claim(2, 0, JOIN) && at.claim(1, 0, action.clone()));
            assert_eq!(at.claim(2, 0, action), stays);
        }
    }
}

proptest! {
    #[test]
    fn snapshots_change_no_outcome_even_of_damaged_claims(
        steps in prop::collection::vec((0..3_u64, 0..5_usize, 0..400_usize, any::<u8>()), 0..20),
    ) {
        let (mut running, mut restarted) = (start(), start());
        for (call, kind, place, byte) in steps {
            let mut command = match [JOIN, JOIN, Action::Withdraw, Action::Abandon].get(kind) {
                Some(action) => encode(call, 0, action).to_vec(),
                None => Command::new(Operation::Delete { key: bytes("lock/1") }).encode().unwrap().to_vec(),
            };
            command.iter_mut().skip(place).take(1).for_each(|it| *it = byte);
            let command = Bytes::from(command);
            prop_assert_eq!(running.answer(&command), restarted.answer(&command));
            prop_assert_eq!(running.view().range(&all()), restarted.view().range(&all()));
            restarted.0 = restored(&mut restarted.0);
        }
    }
}
