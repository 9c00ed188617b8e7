//! The data directory itself: its owner, its lock, and atomic writes of small files.

mod earlier;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use raft_proto::NodeId;
use xxhash_rust::xxh3::xxh3_64;

use super::error::{Corruption, DiskError};
use super::fs::directory;
use super::fs::files::{Files, LogFile, read_around_damage, shows_damage};
use super::fs::names::{
    ACKNOWLEDGED, IDENTITY, LOCK, MANIFEST, RESERVE, SETTING_ASIDE, SNAPSHOT_PREFIX, TEMPORARY, number_of,
};
use super::fs::reserve;
use super::fs::volume::{self, Volume, names};
use super::identity::Identity;
use super::inventory::{Damage, Inventory};
use super::manifest::Manifest;
use crate::address_book::Uid;
use crate::platform::{self, needs_open_files, restrict};

/// The format version of the directories that this program writes.
pub const FORMAT: u32 = 3;

/// An open data directory. It is locked until this is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    dir: PathBuf,
    /// Tells the directory from all others, copies excepted.
    uid: Uid,
    pub(crate) volume: Volume,
    /// `None` on a simulated volume.
    lock: Option<File>,
    /// The device and the inode of `lock`, which each write compares.
    lock_id: Option<(u64, u64)>,
    /// `None` if no node uses the directory. Its log files are then opened only for reading.
    owner: Option<Identity>,
    pub(crate) inventory: Inventory,
}

/// Whether the directory already belongs to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    New,
    Existing,
}

impl DataDir {
    fn new(dir: &Path, lock: File, owner: Option<Identity>) -> DataDir {
        DataDir::on(Volume::Real(dir.to_path_buf()), Some(lock), owner)
    }

    fn on(volume: Volume, lock: Option<File>, owner: Option<Identity>) -> DataDir {
        let lock_id = lock.as_ref().and_then(|lock| platform::id_of(lock).ok());
        DataDir {
            dir: volume.dir().to_path_buf(),
            uid: Uid(volume.random(IDENTITY)),
            volume,
            lock,
            lock_id,
            owner,
            inventory: Inventory::default(),
        }
    }

    /// Locks the directory and checks its owner. Creates the directory if it doesn't exist.
    pub(crate) fn open(dir: &Path, identity: &Identity) -> Result<(DataDir, Age), DiskError> {
        earlier::refuse(dir)?;
        let at = |doing| move |source| DiskError::Io { doing, path: dir.to_path_buf(), source };
        crate::platform::check_durability().map_err(at("opening the data directory"))?;
        let unfinished = directory::unfinished(dir);
        if unfinished.is_dir() && !dir.join(IDENTITY).exists() {
            return Err(at("creating the data directory")(io::Error::other(format!(
                "a restore, recovery or import is unfinished; run it again, or delete {} to start empty",
                unfinished.display()
            ))));
        }
        if !dir.is_dir() {
            directory::create(dir).map_err(at("creating the data directory"))?;
        }
        refuse_foreign_files(dir)?;
        refuse_links(dir)?;
        DataDir::new(dir, lock(dir)?, Some(identity.clone())).with_age(identity)
    }

    /// Opens the directory of the test kit.
    #[cfg(feature = "simulation")]
    pub(crate) fn simulated(io: raft_kit::Io, identity: &Identity) -> Result<(DataDir, Age), DiskError> {
        DataDir::on(Volume::Simulated(io), None, Some(identity.clone())).with_age(identity)
    }

    /// Checks the owner, and adopts the identity of an existing directory.
    fn with_age(mut self, identity: &Identity) -> Result<(DataDir, Age), DiskError> {
        if self.volume.has(SETTING_ASIDE) {
            return Err(self.corrupt(Corruption::InterruptedRepair));
        }
        let Some(uid) = self.identify(identity)? else { return Ok((self, Age::New)) };
        self.uid = uid;
        Ok((self, Age::Existing))
    }

    /// Locks a directory without reading it.
    pub(crate) fn lock(volume: &Volume) -> Result<DataDir, DiskError> {
        Ok(DataDir::on(volume.clone(), volume.is_real().then(|| lock(volume.dir())).transpose()?, None))
    }

    /// Locks the directory of a node that has run before, and returns its owner.
    pub(crate) fn open_existing(dir: &Path) -> Result<(DataDir, Identity), DiskError> {
        earlier::refuse(dir)?;
        let at = |source| DiskError::Io { doing: "reading", path: dir.join(IDENTITY), source };
        let text = match fs::read(dir.join(IDENTITY)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(DiskError::NoNode { dir: dir.to_path_buf() });
            }
            Err(error) => return Err(at(error)),
        };
        let dir = dir.to_path_buf();
        let identity = match parse(&text) {
            Some(Parsed::Known { node, cluster, .. }) => {
                unescaped(&cluster).map(|cluster| Identity { node, cluster })
            }
            Some(Parsed::OtherFormat(found)) => {
                return Err(DiskError::UnknownFormat { dir, found, supported: FORMAT });
            }
            None => None,
        };
        let what = Corruption::Identity;
        let identity = identity.ok_or_else(|| DiskError::Corrupt { dir: dir.clone(), what })?;
        Ok((DataDir::open(&dir, &identity)?.0, identity))
    }

    /// Opens a directory without changing it. Also returns its owner, unless that is unreadable.
    pub(crate) fn inspect(dir: &Path) -> Result<(DataDir, Option<Identity>), DiskError> {
        earlier::refuse(dir)?;
        let path = dir.to_path_buf();
        if !dir.is_dir() {
            return Err(DiskError::NoNode { dir: path });
        }
        // Files that were set aside have no lock of their own.
        let lock = Some(dir.join(LOCK)).filter(|lock| lock.exists()).unwrap_or_else(|| path.clone());
        let failed = |source| DiskError::Io { doing: "locking", path: lock.clone(), source };
        let file = platform::open_any(&lock).map_err(failed)?;
        match platform::try_lock_shared(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let holder = fs::read_to_string(&lock).ok().and_then(|pid| pid.trim().parse().ok());
                return Err(DiskError::Locked { dir: path, holder });
            }
            Err(TryLockError::Error(source)) => return Err(failed(source)),
        }
        let mut data_dir = DataDir::new(dir, file, None);
        let text = read_around_damage(&data_dir, IDENTITY);
        let text = text.map_err(|error| data_dir.failed("reading", IDENTITY, error))?;
        match parse(&text) {
            Some(Parsed::Known { node, cluster, uid }) => {
                data_dir.uid = uid;
                Ok((data_dir, unescaped(&cluster).map(|cluster| Identity { node, cluster })))
            }
            Some(Parsed::OtherFormat(found)) if has_valid_checksum(&text) => {
                Err(DiskError::UnknownFormat { dir: path, found, supported: FORMAT })
            }
            Some(Parsed::OtherFormat(_)) | None => Ok((data_dir, None)),
        }
    }

    /// Returns the content that `IDENTITY` must have.
    pub(crate) fn identity_file(&self) -> Vec<u8> {
        self.owner.as_ref().map(|owner| render(owner, self.uid)).unwrap_or_default()
    }

    /// Notes a failed read in the inventory, if it shows damage.
    pub(crate) fn note_unreadable(&self, name: &str, error: &io::Error) {
        match error.kind() {
            io::ErrorKind::NotFound => self.inventory.note(Damage::new(name, "missing")),
            io::ErrorKind::UnexpectedEof => self.inventory.note(Damage::new(name, "truncated")),
            _ if shows_damage(error) => self.inventory.note(Damage::new(name, error)),
            _ => {}
        }
    }

    pub(crate) fn unlock(&self) {
        let _ = self.lock.as_ref().map(File::unlock);
    }

    pub(crate) fn uid(&self) -> Uid {
        self.uid
    }

    /// Checks that the directory still exists. Writes to a deleted one would succeed, but be lost. If a
    /// volume was mounted over it, they would replace that volume's files.
    pub(crate) fn check_exists(&self) -> Result<(), DiskError> {
        let Some(lock) = &self.lock else { return Ok(()) };
        let failed = |error| self.failed("examining", LOCK, error);
        let own = self.lock_id.map_or_else(|| platform::id_of(lock), Ok).map_err(failed)?;
        match platform::id_at(&self.path(LOCK)) {
            Ok(found) if found == own => Ok(()),
            Err(error) if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Err(failed(error))
            }
            // Another process may have created the directory again.
            Ok(_) | Err(_) => Err(DiskError::Deleted { dir: self.dir.clone() }),
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub(crate) fn corrupt(&self, what: Corruption) -> DiskError {
        DiskError::Corrupt { dir: self.dir.clone(), what }
    }

    pub(crate) fn failed(&self, doing: &'static str, name: &str, source: io::Error) -> DiskError {
        source.downcast().unwrap_or_else(|source| DiskError::Io { doing, path: self.path(name), source })
    }

    /// Describes an error while writing a file. If the reason is a limit, the whole write can be tried again.
    /// It isn't enough to repeat a flush, because the system may have dropped the data.
    pub(crate) fn unwritten(&self, name: &str, error: io::Error) -> DiskError {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                DiskError::Full { path: self.path(name) }
            }
            _ if needs_open_files(&error) => DiskError::OpenFiles { path: self.path(name) },
            _ => self.failed("writing", name, error),
        }
    }

    /// Makes the names of the files durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.volume.sync()
    }

    /// Checks the owner. Returns the directory's own identity, or `None` if it is new.
    fn identify(&self, expected: &Identity) -> Result<Option<Uid>, DiskError> {
        let text = match self.volume.read(IDENTITY) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.failed("reading", IDENTITY, error)),
        };
        let found = parse(&text).ok_or_else(|| self.corrupt(Corruption::Identity))?;
        let (node, cluster, uid) = match found {
            Parsed::Known { node, cluster, uid } => (node, cluster, uid),
            Parsed::OtherFormat(found) => {
                return Err(DiskError::UnknownFormat { dir: self.dir.clone(), found, supported: FORMAT });
            }
        };
        if cluster != escaped(&expected.cluster) {
            let expected = escaped(&expected.cluster);
            return Err(DiskError::WrongCluster { dir: self.dir.clone(), found: cluster, expected });
        }
        if node != expected.node {
            return Err(DiskError::WrongNode { dir: self.dir.clone(), found: node, expected: expected.node });
        }
        Ok(Some(uid))
    }

    /// Writes the owner, which is the last step of creating a directory.
    pub(crate) fn claim(&self, identity: &Identity) -> Result<(), DiskError> {
        self.write_whole(IDENTITY, &render(identity, self.uid))
    }

    /// Writes a small file atomically and durably.
    pub(crate) fn write_whole(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        self.create_whole(name, content).map(drop).map_err(|source| self.failed("writing", name, source))
    }

    /// Occupies this many bytes of the disk, unless they are occupied already.
    pub(crate) fn fill_reserve(&self, bytes: u64) -> io::Result<()> {
        if !self.volume.is_real() {
            return Ok(());
        }
        reserve::fill(&self.path(RESERVE), &self.path(&format!("{RESERVE}{TEMPORARY}")), bytes)
    }

    fn create_whole(&self, name: &str, content: &[u8]) -> io::Result<volume::File> {
        self.check_exists().map_err(io::Error::other)?;
        let temporary = format!("{name}{TEMPORARY}");
        let mut file = self.volume.create(&temporary)?;
        // Without this sync, a power failure after the rename could leave an incomplete file under the name.
        let written = file.write_all(content).and_then(|()| file.sync_all());
        // A part of the file would use up the remaining space.
        written.inspect_err(|_| drop(self.volume.remove(&temporary)))?;
        self.volume.rename(&temporary, name)?;
        // Without this sync, a power failure could undo the rename, and so lose the file together with the
        // acknowledged records that were added to it since.
        self.sync()?;
        Ok(file)
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        // Closing the file isn't enough, because a child process has a copy of it while it starts.
        self.unlock();
    }
}

impl Files for DataDir {
    fn names(&self) -> io::Result<Vec<String>> {
        self.volume.names()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn LogFile>> {
        Ok(Box::new(self.volume.open(name, self.owner.is_some())?))
    }

    fn create(&self, name: &str, content: &[u8]) -> io::Result<Box<dyn LogFile>> {
        Ok(Box::new(self.create_whole(name, content)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.check_exists().map_err(io::Error::other)?;
        self.volume.remove(name)
    }
}

/// Refuses a directory with symbolic links, through which the node would write to files elsewhere.
fn refuse_links(dir: &Path) -> Result<(), DiskError> {
    let failed = |source| DiskError::Io { doing: "listing", path: dir.to_path_buf(), source };
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_type().map_err(failed)?.is_symlink() {
            return Err(DiskError::Link { path: entry.path() });
        }
    }
    Ok(())
}

fn lock(dir: &Path) -> Result<File, DiskError> {
    let path = dir.join(LOCK);
    let failed = |source| DiskError::Io { doing: "locking", path: path.clone(), source };
    let options = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
    let mut file = options.map_err(failed)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            // The pid is only for the message.
            let _ = (&file).take(20).read_to_string(&mut holder);
            return Err(DiskError::Locked { dir: dir.to_path_buf(), holder: holder.trim().parse().ok() });
        }
        Err(TryLockError::Error(source)) => return Err(failed(source)),
    }
    restrict(&file).map_err(failed)?;
    // The disk may be full, and the pid is only for messages.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

/// Refuses a directory that has other files and no identity. Without other files, it is new or was never
/// completed.
fn refuse_foreign_files(dir: &Path) -> Result<(), DiskError> {
    let names =
        names(dir).map_err(|source| DiskError::Io { doing: "listing", path: dir.to_path_buf(), source })?;
    // Other programs have a file MANIFEST too, so only its content counts.
    if names.iter().any(|name| [IDENTITY, ACKNOWLEDGED, SETTING_ASIDE].contains(&name.as_str()))
        || fs::read(dir.join(MANIFEST)).is_ok_and(|bytes| Manifest::decode(&bytes).is_some())
    {
        return Ok(());
    }
    let ours = |name: &String| {
        // A new file system has a directory for lost files.
        [LOCK, RESERVE, "lost+found"].contains(&name.as_str())
            || number_of(name).is_some()
            || name.starts_with(SNAPSHOT_PREFIX)
            || name.ends_with(TEMPORARY)
    };
    match names.into_iter().find(|name| !ours(name)) {
        Some(stranger) => Err(DiskError::NotADataDir { dir: dir.to_path_buf(), stranger }),
        None => Ok(()),
    }
}

/// The first words of `IDENTITY`. They are part of the format, so they can't change.
const TITLE: &str = "raft-host data directory";

enum Parsed {
    Known { node: NodeId, cluster: String, uid: Uid },
    OtherFormat(u32),
}

fn render(identity: &Identity, uid: Uid) -> Vec<u8> {
    let Identity { node, cluster } = identity;
    let body = format!("{TITLE}\nformat {FORMAT}\nuid {uid}\nnode {node}\ncluster {}\n", escaped(cluster));
    format!("{body}checksum {:016x}\n", xxh3_64(body.as_bytes())).into_bytes()
}

/// Checks the last line of an identity, which is the same in all formats.
fn has_valid_checksum(text: &[u8]) -> bool {
    let parts = str::from_utf8(text).ok().and_then(|text| text.rsplit_once("checksum "));
    parts.is_some_and(|(body, checksum)| checksum == format!("{:016x}\n", xxh3_64(body.as_bytes())))
}

/// Parses an identity. Checks the format version first, so that no repair moves files that may be a later
/// version's.
fn parse(text: &[u8]) -> Option<Parsed> {
    let text = str::from_utf8(text).ok()?;
    let rest = text.strip_prefix(TITLE)?.strip_prefix("\nformat ")?;
    let (format, rest) = rest.split_once('\n')?;
    let format: u32 = format.parse().ok()?;
    if format != FORMAT {
        return Some(Parsed::OtherFormat(format));
    }
    let (fields, _) = rest.rsplit_once("checksum ").filter(|_| has_valid_checksum(text.as_bytes()))?;
    let (uid, fields) = fields.strip_prefix("uid ")?.split_once("\nnode ")?;
    let uid = Uid(u64::from_str_radix(uid, 16).ok()?);
    let (node, cluster) = fields.split_once("\ncluster ")?;
    let node = node.parse().ok()?;
    Some(Parsed::Known { node, cluster: cluster.strip_suffix('\n')?.to_owned(), uid })
}

/// Returns the identity of a directory if `IDENTITY` is intact, except perhaps for the number of its format.
pub(crate) fn stored_uid(volume: &Volume) -> Option<Uid> {
    let text = String::from_utf8(volume.read(IDENTITY).ok()?).ok()?;
    match parse(format!("{TITLE}\nformat {FORMAT}\n{}", text.splitn(3, '\n').nth(2)?).as_bytes())? {
        Parsed::Known { uid, .. } => Some(uid),
        Parsed::OtherFormat(_) => None,
    }
}

/// Escapes the cluster's name as a single line of ASCII.
fn escaped(cluster: &str) -> String {
    cluster.escape_default().to_string()
}

/// Returns the name that was [`escaped`].
fn unescaped(text: &str) -> Option<String> {
    let (mut name, mut rest) = (String::new(), text.chars());
    while let Some(char) = rest.next() {
        if char != '\\' {
            name.push(char);
            continue;
        }
        name.push(match rest.next()? {
            't' => '\t',
            'r' => '\r',
            'n' => '\n',
            'u' => {
                let code: String = rest.by_ref().skip(1).take_while(|char| *char != '}').collect();
                char::from_u32(u32::from_str_radix(&code, 16).ok()?)?
            }
            quoted => quoted,
        });
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_process_does_not_keep_the_directory_locked() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity { node: NodeId::new(1).unwrap(), cluster: "one".to_owned() };
        let (first, _) = DataDir::open(dir.path(), &identity).unwrap();
        let _inherited = first.lock.as_ref().unwrap().try_clone().unwrap();
        drop(first);
        DataDir::open(dir.path(), &identity).unwrap();
    }
}
