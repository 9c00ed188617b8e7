//! Pins the bytes of contexts, which must stay the same through a rolling upgrade.

use std::vec::Vec;

use raft_proto::{Heartbeat, HeartbeatReply};

use super::*;

fn note(kind: u8, words: [u64; 4]) -> Vec<u8> {
    [&[0xff; 8][..], b"RAFTNOT", &[kind], words.map(u64::to_be_bytes).as_flattened()].concat()
}

#[test]
fn each_context_has_its_bytes() {
    let round = |promise, is_provisional| Context::Round(Round { number: 7, promise, is_provisional });
    let last = LogPosition::new(Term::new(3), Index::new(4));
    let [origin, voter] = [1, 2].map(|n| NodeId::new(n).unwrap());
    let call = Call { candidate: 1, last, voter: Some(2), founds: true };
    let reply = Confirmation { candidate: 1, voter: 2, is_second: false, is_full: true, is_founder: true };
    let route = Route { origin, voter, began: 3, commit: last.index, returns: true };
    for (context, bytes) in [
        (round(None, false), Vec::from([0x80, 0, 0, 0, 0, 0, 0, 7])),
        (round(None, true), Vec::from([0x80, 0, 0, 0, 0, 0, 0, 7, 0])),
        (round(Some(10), false), Vec::from([0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 10])),
        (Context::Call(call), note(0x13, [1, 2, 3, 4])),
        (Context::Confirmation(reply), note(0x26, [1, 2, 0, 0])),
        (Context::Commit(last, Term::new(5)), note(0x30, [5, 0, 3, 4])),
        (Context::Survey(route), note(0x51, [1, 2, 3, 4])),
    ] {
        assert_eq!(context.encode(), bytes);
        let body = if matches!(context, Context::Call(_)) {
            Body::Heartbeat(Heartbeat { context: context.encode(), ..Heartbeat::default() })
        } else {
            Body::HeartbeatReply(HeartbeatReply { context: context.encode() })
        };
        assert_eq!((Context::of(&body), is_note(&body)), (Some(context), bytes.len() == LEN));
    }
    assert_eq!(CatchUpRequest { is_founder: true }.encode(7).context, [0, 0, 0, 0, 0, 0, 0, 7, 1][..]);
}
