//! A counter that keeps its state in a file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::PathBuf;

use raft_driver::{Batch, Codec, DurableMachine, Record, WriteSnapshot};

/// Replaces its file for each batch. A database would use a transaction.
pub(crate) struct Counter {
    dir: PathBuf,
    pub(crate) count: u64,
    /// The node's own data: the applied index, and each client's last result.
    records: BTreeMap<u32, Vec<u8>>,
}

impl Counter {
    pub(crate) fn open(dir: PathBuf) -> io::Result<Counter> {
        fs::create_dir_all(&dir)?;
        let (count, records) = match fs::read(dir.join("count.json")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
            contents => serde_json::from_slice(&contents?)?,
        };
        Ok(Counter { dir, count, records })
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&(self.count, &self.records))?)
    }

    fn store(&self) -> io::Result<()> {
        let (new, mut options) = (self.dir.join("count.new"), File::options());
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.write(true).create(true).truncate(true).open(&new)?;
        file.write_all(&self.encode()?)?;
        file.sync_all()?;
        fs::rename(new, self.dir.join("count.json"))
    }
}

impl DurableMachine for Counter {
    type Output = u64;

    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn has_data(&mut self) -> io::Result<bool> {
        Ok(self.count > 0)
    }

    fn records(&mut self) -> io::Result<Vec<Record>> {
        Ok(self.records.iter().map(|(key, value)| Record { key: *key, value: value.clone() }).collect())
    }

    fn apply(&mut self, batch: &mut Batch<'_, u64>) -> io::Result<()> {
        let changed = batch.run(|_, _| {
            self.count += 1;
            Ok(self.count)
        })?;
        self.records.extend(changed.into_iter().map(|record| (record.key, record.value)));
        self.store()
    }

    fn sync(&mut self) -> io::Result<()> {
        // Windows can't sync a directory.
        if cfg!(unix) { File::open(&self.dir)?.sync_all() } else { Ok(()) }
    }

    fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
        let contents = self.encode()?;
        Ok(Box::new(move |to| to.write_all(&contents)))
    }

    fn install(&mut self, from: &mut dyn Read) -> io::Result<()> {
        (self.count, self.records) = serde_json::from_reader(from)?;
        self.store()
    }
}
