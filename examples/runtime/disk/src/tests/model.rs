//! A model of the data directory, in which the log is a `Vec`, and random steps that change both.

use super::*;

/// A log that is obviously correct, and slow.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Model {
    pub(super) base: LogPosition,
    pub(super) entries: Vec<Entry>,
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<Snapshot>,
}

impl Model {
    pub(super) fn of(log: &LogReader) -> Model {
        let base = log.first_index().prev();
        Model {
            base: LogPosition::new(log.term(base).unwrap(), base),
            entries: read_all(log),
            hard_state: log.initial_state().0,
            snapshot: log.latest_snapshot(),
        }
    }

    fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base, Entry::position)
    }

    /// Makes a random change in the model and, with one write, on the disk.
    pub(super) fn step(&mut self, disk: &mut Disk, random: &mut Rng, sync: bool) {
        let state = vec![random.u8(..); random.usize(..100_000)];
        let batches = match random.u8(..12) {
            0..6 => (0..random.u8(1..4)).map(|_| self.append(random)).collect(),
            6..9 => {
                self.hard_state.commit =
                    index(random.u64(self.hard_state.commit.get()..=self.last().index.get()));
                vec![voted(self.hard_state)]
            }
            9..11 => return self.take_snapshot(disk, &state),
            _ => {
                // A leader's snapshot replaces the log.
                self.base = LogPosition::new(self.last().term, self.last().index.plus(random.u64(1..20)));
                self.snapshot = Some(make_snapshot(&disk.snapshots, self.base, &state));
                (self.entries, self.hard_state.commit) = (Vec::new(), self.base.index);
                vec![WriteBatch { snapshot: self.snapshot.clone(), ..self.append(random) }]
            }
        };
        disk.writer.write(&batches, sync).unwrap();
    }

    /// Appends entries, which may overwrite uncommitted ones. Returns the same batch for the disk.
    fn append(&mut self, random: &mut Rng) -> WriteBatch {
        let (count, commit) = (random.u64(..9), self.hard_state.commit);
        let back = if count > 0 && random.u8(..4) == 0 { random.u64(..10) } else { 0 };
        let start = self.last().index.minus(back).max(commit).next().get();
        let term = self.hard_state.term.get().max(1) + u64::from(back > 0 || random.u8(..3) == 0);
        self.entries.retain(|entry| entry.index.get() < start);
        self.entries.extend(entries(term, start..start + count));
        self.hard_state = hard_state(term, commit.get());
        appended(term, start..start + count, commit.get())
    }

    /// Takes a snapshot at the commit index.
    fn take_snapshot(&mut self, disk: &mut Disk, state: &[u8]) {
        let position = |index| self.entries.iter().map(Entry::position).find(|it| it.index == index);
        let Some(commit) = position(self.hard_state.commit) else { return };
        self.base = position(commit.index.minus(options().keep_entries)).unwrap_or(self.base);
        self.entries.retain(|entry| entry.index > self.base.index);
        let snapshot = self.snapshot.insert(make_snapshot(&disk.snapshots, commit, state));
        disk.writer.record_snapshot(GroupId::FIRST, snapshot, None).unwrap();
    }

    fn check(&self, disk: &Disk) {
        let reader = &disk.reader;
        assert_eq!(reader.initial_state().1, members());
        assert_eq!(Model::of(reader), *self);
        for entry in &self.entries {
            assert_eq!(reader.term(entry.index).unwrap(), entry.term);
        }
        assert!(matches!(reader.term(self.last().index.next()), Err(ReadError::Unavailable)));
        if !self.base.index.is_zero() {
            assert!(matches!(reader.term(self.base.index.prev()), Err(ReadError::Compacted)));
        }
        let beyond = reader.entries(self.base.index.next()..self.last().index.plus(2), 1, &mut Vec::new());
        assert!(matches!(beyond, Err(ReadError::Unavailable)), "{beyond:?}");
        let before = reader.entries(self.base.index..self.last().index.next(), 1, &mut Vec::new());
        assert!(matches!(before, Err(ReadError::Compacted)), "{before:?}");
        self.check_limits(disk);
    }

    /// Reads from every index to the end, with size limits that truncate most of the results.
    fn check_limits(&self, disk: &Disk) {
        for (skip, limit) in (0..self.entries.len()).map(|skip| (skip, skip as u64 * 97 % 900)) {
            let wanted = &self.entries[skip..];
            let mut sum = 0;
            let fit = wanted.iter().take_while(|entry| {
                sum += entry.encoded_len();
                sum <= limit
            });
            let expected = &wanted[..fit.count().max(1)];
            let mut got = Vec::new();
            let range = wanted[0].index..self.last().index.next();
            disk.reader.entries(range, limit, &mut got).unwrap();
            assert_eq!(got, expected);
        }
    }
}

#[test]
fn the_directory_behaves_like_the_model() {
    for seed in 0..cases::of(40) {
        println!("seed {seed}");
        let (dir, mut random) = (bootstrapped(), Rng::with_seed(seed));
        let open = || Disk::open(&dir, &identity(), Options { cache_bytes: 1_000, ..options() }).unwrap();
        let (mut disk, mut model) = (open(), Model::default());
        for step in 0..24 {
            model.step(&mut disk, &mut random, step % 2 == 0);
            model.check(&disk);
            if random.u8(..6) == 0 {
                drop(disk);
                disk = open();
                model.check(&disk);
            }
        }
        disk.writer.close().unwrap();
        drop((disk.reader, disk.snapshots));
        model.check(&open());
    }
}
