//! Imports, and the revisions after them.

use std::time::{Duration, SystemTime};

use proptest::prelude::*;

use super::*;
use crate::command::import::{Begin, Chunker, Import, Item, Step, far_above};
use crate::command::settings::Setting;

const NEW: Begin = Begin { size: 0, has_revisions: true, overwrite: false };
const OVERWRITE: Begin = Begin { overwrite: true, ..NEW };

fn kv(key: &str, value: &str, lease: i64) -> KeyValue {
    KeyValue { key: bytes(key), value: bytes(value), create_revision: 5, mod_revision: 9, version: 3, lease }
}

fn items() -> Vec<Item> {
    let lease = Item::Lease { id: 7, ttl: 60, left: 10 };
    vec![lease, Item::Key(kv("a", "1", 0)), Item::Key(kv("b", "2", 7))]
}

/// Returns the steps of an import with a chunk for each item.
fn steps(begin: Begin, items: &[Item], revision: i64) -> Vec<Step> {
    let (mut chunker, mut steps) = (Chunker::default(), vec![Step::Begin(begin)]);
    for item in items {
        steps.extend(chunker.add(item).unwrap().or_else(|| chunker.flush()));
    }
    steps.push(chunker.finish(revision));
    steps
}

impl At {
    /// Takes a step, and continues from a snapshot.
    fn step(&mut self, id: u64, step: &Step) -> Result<Option<i64>, ImportError> {
        let answer = self.answer(&Import { id, step: step.clone() }.encode_stored());
        self.0 = restored(&mut self.0);
        let Answer::Imported(result) = answer else { panic!("{answer:?}") };
        result
    }

    fn import(&mut self, steps: &[Step]) -> Result<Option<i64>, ImportError> {
        let id = self.1;
        steps.iter().try_fold(None, |_, step| self.step(id, step))
    }

    /// Imports by the latest rules. The other methods use the first ones, which old logs still have.
    fn import_latest(&mut self, steps: Vec<Step>) {
        for step in steps {
            let answer = self.answer(&Import { id: 1, step }.encode());
            assert!(matches!(answer, Answer::Imported(Ok(_)) | Answer::ImportedPartly(..)), "{answer:?}");
            self.0 = restored(&mut self.0);
        }
    }

    fn kvs(&self) -> Vec<KeyValue> {
        self.view().range(&all()).unwrap().kvs
    }
}

#[test]
fn steps_may_be_repeated_and_reordered_and_show_nothing_before_the_last() {
    let (mut at, steps) = (At(Machine::new(), 0), steps(NEW, &items(), 1_000));
    for place in [0, 3, 0, 2, 3, 1, 1] {
        assert_eq!(at.step(1, &steps[place]), Ok(None));
        assert!(at.0.is_empty() && at.0.view().is_none());
    }
    assert_eq!(at.step(1, &steps[4]), Ok(Some(1_000)));
    assert_eq!(at.kvs(), [kv("a", "1", 0), kv("b", "2", 7)]);
    assert_eq!((at.view().revision(), at.view().compacted(), at.0.staged()), (1_000, 1_000, None));
    assert_eq!(at.view().events(999..=i64::MAX, Keys::ALL, true).err(), Some(Error::COMPACTED));

    at.set("a", "later").unwrap();
    assert!(steps.iter().all(|step| at.step(1, step) == Ok(Some(1_000))));
    assert_eq!(at.kvs()[0], KeyValue { mod_revision: 1_001, version: 4, ..kv("a", "later", 0) });
}

#[test]
fn a_failed_import_changes_nothing() {
    let mut at = At(Machine::new(), 0);
    at.set("own", "").unwrap();
    let (before, good) = (at.kvs(), steps(OVERWRITE, &items(), 1_000));
    let other = steps(OVERWRITE, &[Item::Key(kv("a", "damaged", 0))], 0);
    let Step::Chunk { items: damaged, .. } = other[1].clone() else { panic!() };
    let with = |step: Step| [&good[..2], &[step], &good[3..]].concat();
    let of = |kvs: &[KeyValue]| steps(OVERWRITE, &kvs.iter().cloned().map(Item::Key).collect::<Vec<_>>(), 0);
    let lease = |id, ttl, left| steps(OVERWRITE, &[Item::Lease { id, ttl, left }], 0);
    for (steps, reason) in [
        (steps(NEW, &items(), 1_000), "has keys already"),
        (with(good[1].clone()), "missing or damaged"),
        (with(Step::Chunk { number: 1, items: damaged.clone() }), "missing or damaged"),
        (with(Step::Chunk { number: 1, items: damaged.slice(..10) }), "empty or damaged"),
        (with(Step::Abort), "has discarded"),
        (of(&[kv("a", "", 8)]), "lease of a key is missing"),
        (of(&[kv("a", "", 0), kv("a", "", 0)]), "appears twice"),
        (of(&[KeyValue { version: i64::MAX, ..kv("a", "", 0) }]), "out of range"),
        (lease(0, 5, 5), "out of range"),
        (lease(7, 0, 0), "out of range"),
        (lease(7, 5, 6), "out of range"),
        (steps(OVERWRITE, &items(), i64::MAX), "above 2^62"),
    ] {
        let error = at.import(&steps).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!((at.kvs(), at.view().revision(), at.0.staged()), (before.clone(), 2, None));
    }
}

#[test]
fn a_key_that_arrives_meanwhile_is_not_overwritten_unasked() {
    let (mut at, steps) = (At(Machine::new(), 0), steps(NEW, &items(), 1_000));
    steps[..4].iter().for_each(|step| assert_eq!(at.step(1, step), Ok(None)));
    at.set("a", "own").unwrap();
    assert_eq!(at.step(1, &steps[4]), Err(ImportError::NotEmpty));
}

#[test]
fn an_import_ends_when_another_begins_or_its_client_has_gone() {
    let (mut at, steps) = (At(Machine::new(), 0), steps(NEW, &items(), 1_000));
    [1, 2].into_iter().for_each(|id| assert_eq!(at.step(id, &steps[0]), Ok(None)));
    assert_eq!([at.step(1, &steps[2]), at.step(1, &Step::Abort)], [Err(ImportError::Unknown), Ok(None)]);
    for step in &steps[1..3] {
        // The first tick has all the time since the leader was elected.
        (1..MAX_IDLE.as_secs()).for_each(|_| drop(at.pass(1_000)));
        assert_eq!(at.step(2, step), Ok(None));
    }
    let ticks = |at: &At| crate::ticker::Ticker::default().tick(&at.0, Duration::ZERO).is_some();
    assert!(at.0.staged() == Some(1) && ticks(&at));
    (0..MAX_IDLE.as_secs()).for_each(|_| drop(at.pass(1)));
    assert!(at.0.staged().is_none() && !ticks(&at));
}

#[test]
fn overwriting_counts_as_a_put_and_keeps_other_keys_and_leases() {
    let mut at = At(Machine::new(), 0);
    at.write(grant(8, 5)).unwrap();
    for key in ["a", "own"] {
        at.write(Write::Put(PutRequest { lease: 8, ..put_request(key, "own") })).unwrap();
    }
    at.set("same", "").unwrap();
    let (before, items) = (at.kvs(), [items(), vec![Item::Key(kv("same", "", 0))]].concat());
    // The revision is above those of all keys, whatever the client asks for.
    assert_eq!(at.import(&steps(OVERWRITE, &items, 0)), Ok(Some(10)));
    let changed = KeyValue { create_revision: 2, mod_revision: 10, version: 2, ..kv("a", "1", 0) };
    assert_eq!(at.kvs(), [changed, kv("b", "2", 7), before[1].clone(), before[2].clone()]);
    at.write(Write::LeaseRevoke(LeaseRevokeRequest { id: 8 })).unwrap();
    assert_eq!(at.kvs().iter().map(|kv| &kv.key).collect::<Vec<_>>(), ["a", "b", "same"]);
    // A watch that waits for the next revision must find it compacted.
    assert_eq!(at.import(&steps(OVERWRITE, &[], 0)), Ok(Some(13)));
}

#[test]
fn overwriting_takes_no_lock_from_its_holder() {
    let mut at = At(Machine::new(), 0);
    at.set("lock/", "").unwrap();
    for (id, key) in [(1, "leader"), (2, "lock/2")] {
        at.write(grant(id, 60)).unwrap();
        at.write(Write::Put(PutRequest { lease: id, ..put_request(key, "") })).unwrap();
    }
    let skipped = [("lock/1", 1, 1), ("lock/5", 5, 1), ("other", 5, 1), ("leader", 3, 4)];
    let restored = [("lock/2", 2, 1), ("free/4", 4, 2), ("free/3", 3, 3)];
    let keys = skipped
        .into_iter()
        .chain(restored)
        .map(|(key, lease, create_revision)| Item::Key(KeyValue { create_revision, ..kv(key, "", lease) }));
    let items: Vec<_> = keys.chain((1..=5).map(|id| Item::Lease { id, ttl: 60, left: 60 })).collect();
    let mut steps = steps(OVERWRITE, &items, 100);
    at.import_latest(steps.clone());
    let found: Vec<_> = at.kvs().iter().map(|kv| (kv.lease, kv.create_revision)).collect();
    assert_eq!(found, [(3, 101), (4, 100), (1, 3), (0, 2), (2, 4)]);
    assert!(at.view().leases().keys().eq(&[1, 2, 3, 4]));
    let repeated = at.answer(&Import { id: 1, step: steps.pop().unwrap() }.encode());
    assert_eq!(repeated, Answer::ImportedPartly(102, Skipped { keys: 4, leases: 1 }));
}

#[test]
fn the_keys_of_a_full_store_fit_its_limit_and_a_proxy() {
    let (mut at, mut chunker) = (At(Machine::new(), 0), Chunker::default());
    at.answer(&Setting::Limit(1 << 20).encode());
    let items = [("a", 200_000), ("b", 1_000_000), ("c", 1)].map(|(key, size)| kv(key, &"v".repeat(size), 0));
    let mut steps = vec![Step::Begin(Begin { size: 1_200_604, ..NEW })];
    steps.extend(items.iter().filter_map(|kv| chunker.add(&Item::Key(kv.clone())).unwrap()));
    steps.extend([chunker.flush().unwrap(), chunker.finish(0)]);
    assert!(steps.iter().cloned().all(|step| Import { id: 1, step }.encode().len() < 1 << 20));
    at.import_latest(steps);
    assert!(at.kvs() == items && at.0.space().is_full());
}

#[test]
fn a_lease_keeps_the_time_that_it_had_left_until_it_is_renewed() {
    for (has_ticked, renews, seconds) in
        [(false, false, 10), (true, false, 10), (false, true, 60), (true, true, 60)]
    {
        let mut at = At(Machine::new(), 0);
        at.write(Write::Enable(EnableRequest {})).unwrap();
        if has_ticked {
            at.pass(1);
        }
        at.import(&steps(NEW, &items(), 1_000)).unwrap();
        if renews {
            at.answer(&command::leases::LeaseCommand::Renew(vec![7]).encode());
        }
        if !has_ticked {
            // The time of a lease begins only with the second tick of a store.
            at.pass(1_000);
        }
        assert_eq!(at.0.time_left(7), Some(Duration::from_secs(seconds)));
        assert_eq!([1_000, seconds - 1, 1].map(|seconds| at.pass(seconds)), [vec![], vec![], vec![7]]);
        assert_eq!(at.kvs(), [kv("a", "1", 0)]);
    }
}

#[test]
fn the_limit_holds_whether_or_not_the_size_is_announced() {
    let mut at = At(Machine::new(), 0);
    at.answer(&Setting::Limit(300).encode());
    let too_large = Err(ImportError::TooLarge { size: 404, limit: 300 });
    assert_eq!(at.step(1, &Step::Begin(Begin { size: 404, ..NEW })), too_large);
    assert_eq!(at.import(&steps(NEW, &items(), 0)), too_large);
    at.answer(&Setting::Limit(404).encode());
    assert!(at.import(&steps(NEW, &items(), 0)).is_ok());
    assert_eq!(at.0.space().limit, 404);
}

#[test]
fn a_store_without_revisions_keeps_no_history_but_starts_above_the_jump() {
    let item = Item::Key(KeyValue { key: bytes("a"), ..KeyValue::default() });
    let (mut imported, mut recovered) = (At(Machine::new(), 0), At(Machine::new(), 0));
    imported.import(&steps(Begin::default(), &[item], 1_000)).unwrap();
    recovered.0.begin_cluster(Some(1_000));
    for mut at in [imported, recovered] {
        at.0 = restored(&mut at.0);
        assert!(at.0.view().is_none());
        at.set("b", "").unwrap();
        assert_eq!((at.view().revision(), at.view().compacted()), (1_001, 1_000));
    }
}

#[test]
fn an_upgrade_keeps_the_cluster_id_and_the_format_of_backups() {
    for (rules, shows_identity) in [(Rules::Measured, false), (Rules::Bounded, true)] {
        let mut at = At(Machine::new(), 0);
        at.write_for(Write::Enable(EnableRequest {}), rules).unwrap();
        at.write(Write::Enable(EnableRequest {})).unwrap();
        at.import(&steps(NEW, &items(), 0)).unwrap();
        at.pass(1);
        assert_eq!(restored(&mut at.0).shows_identity(), shows_identity);
        let mut backup = Vec::new();
        at.0.backup()(&mut backup).unwrap();
        assert_eq!(backup[8], 4);
        at.0.begin_cluster(None);
        assert!(at.0.shows_identity());
    }
}

#[test]
fn later_jumps_go_further_even_from_an_earlier_backup() {
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let first = far_above(371, at(1_800_000_000));
    for revision in [371, first + 5] {
        assert_eq!(far_above(revision, at(1_800_000_001)), first + 100_000);
    }
    assert!((0..100).all(|step| far_above(first, at(step * 100_000_000)) < 10_i64.pow(14)));
    assert_eq!(far_above(1_799_000_000_000_000, at(1_800_000_000)), 1_800_000_000_000_000);
    assert_eq!(
        [far_above(371, at(60)), far_above(first, at(1_799_999_999))],
        [371, first].map(|it| it + 1_000_000_000)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn damaged_steps_and_snapshots_cause_no_panic(step in 0..5_usize, place: usize, byte: u8, cuts: bool) {
        let damage = |mut bytes: Vec<u8>| {
            let place = place % bytes.len();
            bytes[place] = byte;
            bytes.truncate(if cuts { place } else { usize::MAX });
            bytes
        };
        let mut at = At(Machine::new(), 0);
        for (number, next) in steps(NEW, &items(), 1_000).into_iter().enumerate() {
            let mut command = Import { id: 1, step: next }.encode_stored();
            if number == step {
                let _ = Machine::restore(&damage(snapshot(&mut at.0))[..]);
                command = damage(command.to_vec()).into();
            }
            at.answer(&command);
            at.0 = restored(&mut at.0);
        }
        prop_assert!([0, 2].contains(&at.0.len()));
    }
}
