//! Connects the server's state machine to the simulator.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::Index;
use raft_etcd::messages::{
    CompactionRequest, Compare, DeleteRangeRequest, EnableRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, Request, RequestOp, TxnRequest, Write as EtcdWrite, Written,
};
use raft_kv::command::{self, ClientId, Command, Operation, Session};
use raft_kv::machine::{Frozen, Machine, RestoreError};
use raft_sim::parts::{Command as Write, StateMachine};

/// The keys that the clients write.
const KEYS: [&[u8]; 3] = [b"a", b"b", b"c"];

/// The server's state machine, and its last snapshot.
#[derive(Debug, Default)]
pub(crate) struct KeyValue {
    machine: Machine,
    /// The last snapshot. It is kept for a while, as if it were still being written, so that writes meet
    /// shared data.
    frozen: Option<Frozen>,
}

/// Returns a transaction of etcd's protocol that sets the key, unless this or a later one of the client did.
fn transaction(write: Write, key: Bytes, value: Bytes) -> Bytes {
    let done = Bytes::from(format!("done/{}/{:08}", write.client, write.sequence));
    let range_end = Bytes::from(format!("done/{}0", write.client));
    let put = |key, value| {
        let put = PutRequest { key, value, prev_kv: true, ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    // Version 0, because these keys must be absent.
    let compare = vec![Compare { key: done.clone(), range_end, ..Compare::default() }];
    let success = vec![put(key, value), put(done, Bytes::new())];
    command::etcd::encode(EtcdWrite::Txn(TxnRequest { compare, success, failure: Vec::new() })).unwrap()
}

/// Returns another command of etcd's protocol, which doesn't touch the clients' keys.
fn other(n: u64) -> Bytes {
    let (id, key) = (1 + n as i64 / 6 % 3, Bytes::from(format!("other/{}", n % 5)));
    let write = match n % 6 {
        0 => EtcdWrite::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }),
        1 | 2 => EtcdWrite::Put(PutRequest { key, lease: id, ..PutRequest::default() }),
        3 => EtcdWrite::DeleteRange(DeleteRangeRequest { key, range_end: "other/4".into(), prev_kv: true }),
        4 if n.is_multiple_of(4) => EtcdWrite::LeaseRevoke(LeaseRevokeRequest { id }),
        4 => EtcdWrite::Compact(CompactionRequest { revision: n as i64, physical: false }),
        _ => EtcdWrite::Enable(EnableRequest {}),
    };
    command::etcd::encode(write).unwrap()
}

impl StateMachine for KeyValue {
    type Error = RestoreError;

    /// Returns a command for one of the server's protocols. Half of the clients use each.
    fn write(write: Write, padding: usize) -> Bytes {
        let mut value = write.value().to_be_bytes().to_vec();
        value.resize(value.len() + padding, b' ');
        let key = Bytes::from_static(KEYS[write.sequence as usize % KEYS.len()]);
        if write.client.is_multiple_of(2) {
            return transaction(write, key, value.into());
        }
        let client = ClientId::new(vec![b'0' + write.client]).unwrap();
        Command {
            session: Some(Session { client, serial: u64::from(write.sequence) }),
            operation: Operation::Put { key, value: value.into() },
        }
        .encode()
        .unwrap()
    }

    fn apply(&mut self, index: Index, command: Bytes) -> Bytes {
        if index.get().is_multiple_of(3) {
            self.frozen = None;
        }
        let [first, second] = [index.get() * 2, index.get() * 2 + 1].map(Index::new);
        let outcome = self.machine.apply(first, &command);
        self.machine.apply(second, &other(index.get()));
        // The repetition of a transaction has another answer, because the key exists then.
        match command::etcd::answer(outcome.clone()) {
            Some(answer) => format!("succeeded: {}", answer.is_ok()).into(),
            None => format!("{outcome:?}").into(),
        }
    }

    fn read(&self) -> Option<u64> {
        let newest = KEYS.iter().filter_map(|key| self.machine.get(key)).max_by_key(|found| found.modified);
        newest.map_or(Some(0), |found| found.value.first_chunk().copied().map(u64::from_be_bytes))
    }

    fn snapshot(&mut self) -> Bytes {
        let mut state = Vec::new();
        let frozen = self.machine.freeze();
        frozen.write_to(&mut state).unwrap();
        self.frozen = Some(frozen);
        state.into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), RestoreError> {
        *self = KeyValue { machine: Machine::restore(state)?, frozen: None };
        Ok(())
    }
}

#[test]
fn the_other_commands_take_effect() {
    let (mut machine, mut kinds) = (Machine::new(), BTreeSet::new());
    for n in 1..100 {
        let write = KeyValue::write(Write { client: (n % 4) as u8, sequence: n as u32 }, 0);
        machine.apply(Index::new(n * 2), &write);
        let outcome = machine.apply(Index::new(n * 2 + 1), &other(n));
        kinds.insert(match command::etcd::answer(outcome).unwrap() {
            Ok(Written::Put(_)) => "put",
            Ok(Written::DeleteRange(response)) if response.deleted > 1 => "delete of a range",
            Ok(Written::LeaseGrant(_)) => "lease",
            Ok(Written::LeaseRevoke(_)) => "end of a lease",
            Ok(Written::Compact(_)) => "compaction",
            _ => "without effect",
        });
    }
    assert_eq!(kinds.len(), 6, "{kinds:?}");
}
