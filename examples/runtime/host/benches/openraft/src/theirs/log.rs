//! The least that a durable log must do while it runs: a thread writes and syncs all waiting entries at once.
//! The file is a ring whose blocks exist already. It has no checksums, and is never read.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use openraft::RaftLogReader;
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};

use super::counter::Types;

const RING_BYTES: usize = 16 << 20;
const PAGE: usize = 4096;

/// Encoded entries, and whom to tell once they are durable.
type Append = (Vec<u8>, IOFlushed<Types>);

fn write(mut file: File, appends: &mpsc::Receiver<Append>) -> io::Result<()> {
    let mut position = RING_BYTES;
    while let Ok((mut bytes, done)) = appends.recv() {
        let mut waiting = vec![done];
        for (more, done) in appends.try_iter() {
            bytes.extend(more);
            waiting.push(done);
        }
        position += bytes.len();
        if position > RING_BYTES {
            file.rewind()?;
            position = bytes.len();
        }
        file.write_all(&bytes)?;
        file.sync_data()?;
        waiting.into_iter().for_each(|done| done.io_completed(Ok(())));
    }
    Ok(())
}

/// The entries in memory, and the way to the thread. Clones share them.
#[derive(Clone)]
pub struct Log(Arc<Mutex<LogData>>, mpsc::Sender<Append>);

#[derive(Default)]
struct LogData {
    vote: Option<VoteOf<Types>>,
    entries: BTreeMap<u64, EntryOf<Types>>,
    purged: Option<LogIdOf<Types>>,
}

impl Log {
    pub fn create(path: &Path) -> io::Result<Log> {
        let mut file = File::create(path)?;
        (0..RING_BYTES / PAGE).try_for_each(|_| file.write_all(&[0; PAGE]))?;
        file.sync_all()?;
        let (sender, appends) = mpsc::channel();
        std::thread::spawn(move || write(file, &appends).unwrap());
        Ok(Log(Arc::default(), sender))
    }

    fn data(&self) -> MutexGuard<'_, LogData> {
        self.0.lock().unwrap()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self.data().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.data().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let data = self.data();
        let last = data.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: data.purged, last_log_id: last.or(data.purged) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.data().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
        I::IntoIter: Send,
    {
        let (mut data, mut bytes) = (self.data(), Vec::new());
        for entry in entries {
            postcard::to_io(&entry, &mut bytes).map_err(io::Error::other)?;
            data.entries.insert(entry.log_id.index, entry);
        }
        self.1.send((bytes, done)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.data().entries.split_off(&last.map_or(0, |last| last.index + 1));
        Ok(())
    }

    async fn purge(&mut self, to: LogIdOf<Types>) -> io::Result<()> {
        let mut data = self.data();
        data.purged = Some(to);
        data.entries = data.entries.split_off(&(to.index + 1));
        Ok(())
    }
}
