use std::vec;

use proptest::prelude::*;

use super::envelope::{Stamp, WriteKey};
use super::*;
use Outcome::{Applied, Expired, Repeated, Reused};

fn plain(client: u64, serial: u64) -> Bytes {
    Envelope { id: WriteKey { client, serial }, stamp: None }.wrap(b"")
}

fn first(client: u64, since: u64) -> RequestId {
    RequestId { client, serial: 1, since: since.into() }
}

/// Returns the outcome that a write would have.
fn outcome(sessions: &Sessions, data: &Bytes) -> Option<Outcome> {
    let (envelope, command) = Envelope::open(data).unwrap();
    sessions.look_up(envelope, &command)
}

/// A table, and the records as a durable state machine would store them.
#[derive(Default)]
struct Stored {
    sessions: Sessions,
    records: BTreeMap<u32, Record>,
    last: Index,
}

impl Stored {
    fn write(&mut self, data: Bytes, output: &[u8]) {
        self.last = self.last.next();
        assert!(matches!(self.sessions.apply(self.last, &data, |_| output.to_vec()), Applied(_)));
        self.records.extend(self.sessions.take_changes().into_iter().map(|record| (record.key, record)));
    }

    /// Returns the table, after checking that its changes and its snapshot both restore it.
    fn restored(self) -> Sessions {
        let loaded = Sessions::from_records(self.records.into_values()).unwrap();
        assert!(
            loaded == self.sessions && Sessions::from_records(self.sessions.records()).unwrap() == loaded
        );
        assert_eq!(
            (&loaded.by_age, loaded.output_bytes),
            (&self.sessions.by_age, self.sessions.output_bytes)
        );
        loaded
    }
}

#[test]
fn only_a_later_serial_is_new() {
    let mut stored = Stored::default();
    stored.write(plain(7, 1), b"a");
    stored.write(plain(7, 3), b"b");
    let sessions = stored.restored();
    assert_eq!(outcome(&sessions, &plain(7, 3)), Some(Repeated(b"b".into())));
    assert_eq!(outcome(&sessions, &plain(7, 2)), Some(Expired(Expiry::LaterWrite)));
    assert_eq!([plain(7, 4), plain(8, 3)].map(|data| outcome(&sessions, &data)), [None, None]);
}

#[test]
fn data_without_an_id_is_applied_each_time_and_a_failure_is_not_remembered() {
    let mut sessions = Sessions::default();
    for index in [1, 2].map(Index::new) {
        assert_eq!(sessions.apply(index, &"x".into(), |command| command.to_vec()), Applied(b"x".into()));
        assert_eq!(sessions.try_apply(index, &first(1, 0).wrap(b"x"), |_| Err("full")), Err("full"));
    }
    assert_eq!(sessions, Sessions::default());
}

#[test]
fn the_client_that_was_idle_longest_gives_way() {
    let mut stored = Stored::default();
    (0..CLIENTS as u64).for_each(|client| stored.write(plain(client, 2), b"a"));
    stored.write(plain(0, 3), b"b");
    stored.write(plain(u64::MAX, 1), b"c");
    assert_eq!(stored.records.len(), CLIENTS);
    let sessions = stored.restored();
    for (data, expected) in [
        (plain(1, 2), Expired(Expiry::UnknownClient)),
        (first(1, 1).wrap(b""), Expired(Expiry::Forgotten)),
        (plain(0, 3), Repeated(b"b".into())),
        (plain(2, 2), Repeated(b"a".into())),
        (plain(u64::MAX, 1), Repeated(b"c".into())),
    ] {
        assert_eq!(outcome(&sessions, &data), Some(expected));
    }
}

#[test]
fn a_write_without_its_output_is_still_not_applied_again() {
    let mut stored = Stored::default();
    (0..3).for_each(|client| stored.write(plain(client, 1), &vec![0; OUTPUT_BYTES / 2]));
    let sessions = stored.restored();
    assert_eq!(sessions.output_bytes, OUTPUT_BYTES);
    assert_eq!(outcome(&sessions, &plain(0, 1)), Some(Expired(Expiry::OutputDropped)));
    assert!(matches!(outcome(&sessions, &plain(1, 1)), Some(Repeated(_))));
}

#[test]
fn the_largest_size_counts_and_a_forgotten_write_expires() {
    let mut stored = Stored::default();
    for (client, size) in (0..).zip([2, 3, 1, 1]) {
        stored.write(first(client, 0).wrap_with_clients(size, b""), b"a");
    }
    let sessions = stored.restored();
    assert_eq!(outcome(&sessions, &first(0, 0).wrap(b"")), Some(Expired(Expiry::Forgotten)));
    assert_eq!(outcome(&sessions, &first(1, 0).wrap(b"")), Some(Repeated(b"a".into())));
    assert_eq!(outcome(&sessions, &first(1, 0).wrap(b"other")), Some(Reused));
    assert_eq!(outcome(&sessions, &first(4, 1).wrap(b"")), None);
}

#[test]
fn since_must_be_below_the_index_of_the_write() {
    let (mut sessions, data) = (Sessions::default(), first(1, 5).wrap(b""));
    assert_eq!(sessions.apply(Index::new(5), &data, |_| vec![1]), Expired(Expiry::SinceTooHigh));
    assert_eq!(sessions.apply(Index::new(6), &data, |_| vec![2]), Applied(vec![2]));
}

#[test]
fn envelopes_and_records_keep_their_formats() {
    let numbers = |numbers: &[u64]| numbers.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<u8>>();
    let stamped = first(8, 1).wrap_with_clients(2, b"");
    assert_eq!(plain(7, 3), [b"\xff\x00once\xc1\x01", &numbers(&[7, 3])[..]].concat());
    assert_eq!(stamped, [b"\xff\x00once\xc1\x02", &numbers(&[8, 1, 1])[..], &[0, 0, 0, 2]].concat());

    let mut stored = Stored::default();
    stored.write(plain(7, 3), b"a");
    let unstamped = Record { key: 1, value: [&numbers(&[7, 3, 1])[..], b"\x01a"].concat() };
    assert!(stored.records.values().eq([&unstamped]));
    stored.write(stamped, b"b");
    let digest = numbers(&[0x2d06_8005_38d3_94c2]);
    let client = Record { key: 2, value: [&numbers(&[8, 1, 2])[..], &[3], &digest, b"b"].concat() };
    let extent = Record { key: (1 << 31) - 1, value: [&[0, 0, 0, 2], &numbers(&[0])[..]].concat() };
    assert!(stored.records.values().eq([&unstamped, &client, &extent]));

    let other = RequestId { serial: 3, ..first(7, 0) }.wrap(b"any");
    assert_eq!(outcome(&stored.restored(), &other), Some(Repeated(b"a".into())));
}

#[test]
fn a_command_survives_its_envelope_and_a_truncated_envelope_is_none() {
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..1_000 {
        let stamp = rng.bool().then(|| Stamp { since: rng.u64(..).into(), clients: rng.u32(..) });
        let envelope = Envelope { id: WriteKey { client: rng.u64(..), serial: rng.u64(..) }, stamp };
        let command: Bytes = (0..rng.u8(..20)).map(|_| rng.u8(..)).collect();
        let wrapped = envelope.wrap(&command);
        assert_eq!(Envelope::open(&wrapped.slice(..rng.usize(..wrapped.len() - command.len()))), None);
        assert_eq!(Envelope::open(&wrapped), Some((envelope, command)));
    }
}

proptest! {
    /// Each step is a new write or the retry of any earlier one, in a new entry or in that of the step
    /// before. A client's `since` may be too high.
    #[test]
    fn no_write_is_applied_twice_and_a_small_table_stays_small(
        steps in prop::collection::vec((0..6_u64, any::<Option<prop::sample::Index>>(), any::<bool>(), 0..20_u64), 0..60),
    ) {
        let (mut sessions, mut index) = (Sessions::default(), Index::new(1));
        let (mut sent, mut applied) = (Vec::<RequestId>::new(), BTreeSet::new());
        for (client, retry, is_new_entry, error) in steps {
            index = index.plus(is_new_entry.into());
            let serial = (sent.iter().filter(|id| id.client == client).count() as u64).saturating_add(1);
            let retry = retry.filter(|_| !sent.is_empty()).map(|it| *it.get(&sent));
            let id = retry.unwrap_or(RequestId { client, serial, since: index.plus(error).minus(10) });
            sent.extend(retry.is_none().then_some(id));
            sessions.apply(index, &id.wrap_with_clients(3, b""), |_| {
                assert!(applied.insert((id.client, id.serial)));
                Vec::new()
            });
            prop_assert!(sessions.clients.len() <= 3 && sessions.by_age.len() == sessions.clients.len());
        }
    }

    #[test]
    fn any_records_are_refused_or_give_a_table_that_works(
        records in prop::collection::vec((0..3_u32, prop::collection::vec(0..4_u8, 0..40)), 0..5),
    ) {
        let key = |key| if key == 0 { WINDOW_KEY } else { key };
        let records = records.into_iter().map(|(number, value)| Record { key: key(number), value });
        if let Ok(mut sessions) = Sessions::from_records(records) {
            let data = first(u64::MAX, Index::LIMIT.prev().get()).wrap(b"x");
            prop_assert_eq!(sessions.apply(Index::LIMIT, &data, |_| vec![1]), Applied(vec![1]));
            prop_assert_eq!(sessions.apply(Index::LIMIT, &data, |_| vec![2]), Repeated(vec![1]));
        }
    }
}
