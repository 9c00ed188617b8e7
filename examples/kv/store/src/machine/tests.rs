mod etcd;
mod model;

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::command::{ClientId, Session};

fn command(operation: Operation) -> Bytes {
    Command::new(operation).encode().unwrap()
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: bytes(key), value: bytes(value) }
}

fn swap(key: &str, expected: Option<&str>, new: Option<&str>) -> Operation {
    Operation::CompareAndSet { key: bytes(key), expected: expected.map(bytes), new: new.map(bytes) }
}

fn in_session(client: &str, serial: u64, operation: Operation) -> Bytes {
    let session = Session { client: ClientId::new(bytes(client)).unwrap(), serial, stamp: None };
    Command { session: Some(session), operation }.encode().unwrap()
}

/// Applies a request whose fingerprint is its value.
fn stamped(machine: &mut Machine, client: &str, serial: u64, since: u64, value: u64) -> Outcome {
    let stamp = Some(crate::command::Stamp { since: since.into(), fingerprint: value });
    let session = Some(Session { client: ClientId::new(bytes(client)).unwrap(), serial, stamp });
    let command = Command { session, operation: put(client, &value.to_string()) };
    machine.apply(machine.applied().next(), &command.encode().unwrap())
}

#[test]
fn only_the_same_request_is_a_retry() {
    let mut machine = Machine::new();
    machine.apply(Index::new(1), &in_session("earlier", 1, put("earlier", "1")));
    assert_eq!(stamped(&mut machine, "earlier", 1, 0, 2), Outcome::Done);
    assert_eq!(machine.get(b"earlier").unwrap().value, "1");
    assert_eq!(stamped(&mut machine, "me", 5, 1, 1), Outcome::Done);
    for mut machine in [restored(&mut machine), machine] {
        let outcomes =
            [(1, 2), (2, 1), (1, 1)].map(|(since, value)| stamped(&mut machine, "me", 5, since, value));
        assert_eq!(outcomes, [Outcome::ReusedSerial, Outcome::ReusedSerial, Outcome::Done]);
        assert_eq!(machine.get(b"me").unwrap().modified, Index::new(3));
    }
}

#[test]
fn a_request_that_may_be_forgotten_is_not_applied_again() {
    for has_stamps in [false, true] {
        let mut machine = Machine::new();
        machine.apply(Index::new(1), &in_session("idle", 2, put("idle", "1")));
        for other in 0..MAX_SESSIONS as u64 {
            let (index, client) = (machine.applied().next(), other.to_string());
            if has_stamps {
                assert_eq!(stamped(&mut machine, &client, 1, index.get() - 1, 1), Outcome::Done);
                // A client that stays active needs no new index.
                assert_eq!(stamped(&mut machine, "active", other, 0, 1), Outcome::Done);
            } else {
                machine.apply(index, &in_session(&client, 1, put(&client, "1")));
            }
        }
        for mut machine in [restored(&mut machine), machine] {
            assert_eq!(stamped(&mut machine, "idle", 2, 0, 1), Outcome::Forgotten);
            // The client begins a new run, and a retry of the former one arrives late.
            let now = machine.applied().get();
            assert_eq!(stamped(&mut machine, "idle", 1, now, 7), Outcome::Done);
            assert_eq!(stamped(&mut machine, "idle", 2, 0, 1), Outcome::Forgotten);
            assert_eq!(machine.get(b"idle").unwrap().value, "7");
        }
    }
}

#[test]
fn a_backup_has_no_stamps_so_that_earlier_programs_can_read_it() {
    let (mut machine, mut backup) = (Machine::new(), Vec::new());
    stamped(&mut machine, "me", 1, 0, 1);
    machine.backup()(&mut backup).unwrap();
    assert_eq!((snapshot(&mut machine)[8], backup[8]), (7, 3));
    assert_eq!(Machine::restore(&backup[..]).unwrap().len(), 1);
}

fn snapshot(machine: &mut Machine) -> Vec<u8> {
    let mut stream = Vec::new();
    machine.freeze().write_to(&mut stream).unwrap();
    stream
}

fn restored(machine: &mut Machine) -> Machine {
    let stream = snapshot(machine);
    let mut copy = Machine::restore(&stream[..]).unwrap();
    assert!(digest(&copy) == digest(machine), "a snapshot changes the digest");
    assert!(snapshot(&mut copy) == stream, "another leader couldn't continue the transfer of this snapshot");
    copy
}

fn digest(machine: &Machine) -> Vec<u8> {
    let mut bytes = Vec::new();
    machine.freeze_digest()(&mut bytes).unwrap();
    bytes
}

fn versions(map: &Store) -> BTreeMap<Bytes, Versioned> {
    map.starting(b"", None).map(|(key, record)| (key.clone(), record.versioned.clone())).collect()
}

/// Applies commands at consecutive indexes.
struct At(Machine, u64);

impl At {
    fn apply(&mut self, command: &Bytes) -> Outcome {
        self.1 += 1;
        self.0.apply(Index::new(self.1), command)
    }
}

#[test]
fn the_digest_keeps_its_encoding() {
    let mut at = At(Machine::new(), 6);
    at.apply(&command(put("a", "1")));
    let expected = [&[0; 16][..], b"k\x01\0\0\0a\x01\0\0\x001", &7_u64.to_le_bytes()].concat();
    assert_eq!(digest(&at.0), expected, "raise `DIGEST_VERSION`, or an upgrade stops nodes");
}

#[test]
fn an_index_is_applied_once_even_if_its_command_is_malformed() {
    let mut at = At(Machine::new(), 0);
    at.apply(&command(put("a", "1")));
    assert_eq!(["", "no command"].map(|text| at.apply(&bytes(text))), [const { Outcome::Malformed }; 2]);
    assert_eq!(at.0.applied(), Index::new(3));
    for index in 0..=3 {
        assert_eq!(at.0.apply(Index::new(index), &command(put("a", "2"))), Outcome::AlreadyApplied);
    }
    assert_eq!(at.0.get(b"a").unwrap().value, "1");
}

#[test]
fn the_least_recently_used_session_is_forgotten_first() {
    for restarts in [false, true] {
        let mut at = At(Machine::new(), 0);
        let nth = |n: usize| in_session(&format!("client {n}"), 1, swap("k", None, None));
        for n in 0..MAX_SESSIONS {
            at.apply(&nth(n));
        }
        // A retry counts as use, so the second session is the oldest now.
        at.apply(&nth(0));
        if restarts {
            at.0 = restored(&mut at.0);
        }
        at.apply(&nth(MAX_SESSIONS));
        assert_eq!(at.0.sessions(), MAX_SESSIONS);
        at.apply(&command(put("k", "v")));
        assert_eq!(at.apply(&nth(0)), Outcome::Swapped);
        assert_eq!(at.apply(&nth(2)), Outcome::Swapped);
        assert_eq!(at.apply(&nth(1)), Outcome::NotSwapped { current: Some(bytes("v")) });
    }
}

#[test]
fn remembered_outcomes_are_limited_in_size() {
    let mut at = At(Machine::new(), 0);
    let large = "x".repeat(crate::command::MAX_VALUE);
    at.apply(&command(put("large", &large)));
    let held = MAX_SESSION_BYTES / large.len();
    for n in 0..held + 3 {
        at.apply(&in_session(&format!("client {n}"), 1, swap("large", None, None)));
    }
    assert_eq!(at.0.sessions(), held);
    assert_eq!(restored(&mut at.0).sessions(), held);
}

#[test]
fn restored_sessions_must_be_in_order_and_within_their_limits() {
    let large = Outcome::NotSwapped { current: Some(vec![0; MAX_SESSION_BYTES / 8].into()) };
    for (outcome, most) in [(Outcome::Done, MAX_SESSIONS), (large, 9)] {
        let mut sessions = Sessions::default();
        let mut restore = |client: usize, used: usize| {
            let last = sessions::Last {
                serial: 1,
                stamp: None,
                outcome: outcome.clone(),
                used: Index::new(used as u64),
            };
            sessions.restore(ClientId::new(format!("{client:05}")).unwrap(), last)
        };
        assert_eq!([restore(1, 1), restore(0, 2), restore(1, 2), restore(2, 1)], [true, false, false, false]);
        assert_eq!((2..2 * most).find(|n| !restore(*n, *n)), Some(most + 1));
    }
}

#[test]
fn a_stored_value_does_not_keep_its_message_in_memory() {
    let message = command(put("key", &"v".repeat(40)));
    let mut at = At(Machine::new(), 0);
    at.apply(&message);
    let kept = at.0.get(b"key").unwrap().value.as_ptr();
    assert!(!message.as_ptr_range().contains(&kept));
}

#[test]
fn invalid_streams_are_refused() {
    let mut at = At(Machine::new(), 0);
    for n in 0..3 {
        at.apply(&in_session(&format!("client {n}"), 1, put(&format!("key {n}"), "value")));
    }
    let mut stream = snapshot(&mut at.0);
    for cut in 0..stream.len() {
        assert!(Machine::restore(&stream[..cut]).is_err());
    }
    stream.push(0);
    assert!(matches!(Machine::restore(&stream[..]), Err(RestoreError::WrongCounts)));
    stream[8] = 9;
    assert!(matches!(Machine::restore(&stream[..]), Err(RestoreError::UnknownVersion(9))));
    stream[0] = b'?';
    assert!(matches!(Machine::restore(&stream[..]), Err(RestoreError::NotAMachine)));
}

const KEYS: [&str; 6] = ["a", "ab", "b", "ba", "bb", "c"];

fn operations() -> impl Strategy<Value = Operation> {
    let key = || prop::sample::select(&KEYS).prop_map(bytes);
    let value = || prop::sample::select(&["", "1", "2"]).prop_map(bytes);
    prop_oneof![
        (key(), value()).prop_map(|(key, value)| Operation::Put { key, value }),
        key().prop_map(|key| Operation::Delete { key }),
        (key(), prop::option::of(value()), prop::option::of(value()))
            .prop_map(|(key, expected, new)| Operation::CompareAndSet { key, expected, new }),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Apply(Operation, Option<(u8, u8)>),
    Freeze,
    Thaw,
    Restore,
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (operations(), prop::option::of((0..3_u8, 0..6_u8))).prop_map(|(op, by)| Step::Apply(op, by)),
        1 => Just(Step::Freeze),
        1 => Just(Step::Thaw),
        1 => Just(Step::Restore),
    ]
}

/// A simple model of the state machine, without eviction.
#[derive(Default)]
struct Model {
    map: BTreeMap<Bytes, Versioned>,
    sessions: BTreeMap<u8, (u8, Outcome)>,
}

impl Model {
    fn apply(&mut self, index: Index, operation: &Operation, session: Option<(u8, u8)>) -> Outcome {
        if let Some((client, serial)) = session {
            match self.sessions.get(&client) {
                Some((last, outcome)) if serial == *last => return outcome.clone(),
                Some((last, _)) if serial < *last => return Outcome::StaleSerial,
                _ => {}
            }
        }
        let current = self.map.get(operation.key()).map(|versioned| versioned.value.clone());
        let (outcome, new) = match operation.clone() {
            Operation::Put { value, .. } => (Outcome::Done, Some(Some(value))),
            Operation::Delete { .. } => (Outcome::Deleted { existed: current.is_some() }, Some(None)),
            Operation::CompareAndSet { expected, new, .. } if expected == current => {
                (Outcome::Swapped, Some(new))
            }
            Operation::CompareAndSet { .. } => (Outcome::NotSwapped { current }, None),
        };
        match new {
            Some(Some(value)) => {
                drop(self.map.insert(operation.key().clone(), Versioned { value, modified: index }))
            }
            Some(None) => drop(self.map.remove(operation.key())),
            None => {}
        }
        if let Some((client, serial)) = session {
            self.sessions.insert(client, (serial, outcome.clone()));
        }
        outcome
    }
}

proptest! {
    #[test]
    fn the_machine_behaves_like_the_model(steps in prop::collection::vec(steps(), 0..80)) {
        let (mut machine, mut model) = (Machine::new(), Model::default());
        let mut frozen = Vec::new();
        for (step, index) in steps.into_iter().zip((1..).map(Index::new)) {
            match step {
                Step::Apply(operation, session) => {
                    let bytes = match session {
                        Some((client, serial)) => in_session(&client.to_string(), serial.into(), operation.clone()),
                        None => command(operation.clone()),
                    };
                    prop_assert_eq!(machine.apply(index, &bytes), model.apply(index, &operation, session));
                }
                Step::Freeze => frozen.push((machine.freeze(), model.map.clone())),
                Step::Thaw => drop(frozen.pop()),
                Step::Restore => machine = restored(&mut machine),
            }
            prop_assert_eq!(machine.len(), model.map.len());
            for key in KEYS.map(str::as_bytes) {
                prop_assert_eq!(machine.get(key), model.map.get(key));
                for prefix in ["", "a", "b"].map(str::as_bytes) {
                    let listed: Vec<_> = machine.range(prefix, Some(key)).collect();
                    let expected = model.map.iter().filter(|(other, _)| &other[..] > key && other.starts_with(prefix));
                    prop_assert_eq!(listed, expected.collect::<Vec<_>>());
                }
            }
            prop_assert!(machine.range(b"", None).eq(&model.map));
            for (frozen, then) in &frozen {
                prop_assert_eq!(&versions(&frozen.map), then);
            }
        }
    }
}
