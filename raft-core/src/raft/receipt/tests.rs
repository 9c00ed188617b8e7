use raft_proto::{Receipt, Term};

use super::{APPENDED, INVALID_CHANGE, TRANSFERRING, decode, encode};
use crate::outcome::ForwardEnd;

#[test]
fn each_code_stands_for_its_own_outcome() {
    let term = Term::new(3);
    for refusal in APPENDED..=INVALID_CHANGE {
        for value in 1..6 {
            let end = decode(term, &Receipt { incarnation: 7, number: 8, refusal, value });
            let again = encode(7, 8, end);
            assert_eq!((again.refusal, decode(term, &again)), (refusal, end));
        }
    }
}

#[test]
fn an_unknown_reason_is_a_loss() {
    for (refusal, value) in [(INVALID_CHANGE + 1, 0), (INVALID_CHANGE, 6), (TRANSFERRING, 0)] {
        let receipt = Receipt { refusal, value, ..Receipt::default() };
        assert_eq!(decode(Term::new(3), &receipt), ForwardEnd::Lost);
    }
}
