//! The files of a repair: its marks, and the data that it sets aside.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::diverged::Quarantine;
use crate::address_book::Uid;
use crate::data_dir::{self, DataDir};
use crate::error::DiskError;
use crate::fs::directory;
use crate::fs::files::Files;
use crate::fs::names::{
    ACKNOWLEDGED, DAMAGED, ESTABLISHED, IDENTITY, MANIFEST, RESERVE, RESTORED, RETIRED, SET_ASIDE_PREFIX,
    SETTING_ASIDE, SNAPSHOT_PREFIX, TEMPORARY, UNSTARTED, number_of,
};
use crate::fs::space::{Space, entries, size};
use crate::fs::volume::Volume;
use crate::manifest::Manifest;
use crate::platform;

/// The files of earlier repairs in a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The number of repairs.
    pub count: usize,
    /// The size of their files.
    pub bytes: u64,
}

/// The small files of a data directory that control a repair. They are usable even if the log isn't. Change
/// them only while you have the directory open or [locked](Marks::lock).
#[derive(Clone, Debug)]
pub struct Marks(Volume);

impl Marks {
    /// Returns the marks of a data directory, which needn't exist.
    pub fn of(dir: &Path) -> Marks {
        Marks(Volume::Real(dir.to_path_buf()))
    }

    pub(crate) fn on(volume: Volume) -> Marks {
        Marks(volume)
    }

    /// Returns the manifest, which is empty if its file is missing or damaged.
    pub fn manifest(&self) -> Manifest {
        self.0.read(MANIFEST).ok().and_then(|bytes| Manifest::decode(&bytes)).unwrap_or_default()
    }

    /// Replaces the manifest, durably.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the file can't be written.
    pub fn store(&self, manifest: &Manifest) -> Result<(), DiskError> {
        self.write(MANIFEST, &manifest.encode())
    }

    /// Requests a repair at the next start, which might not find the damage itself.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn damaged(&self, reason: &str) -> Result<(), DiskError> {
        self.write(DAMAGED, reason.as_bytes())
    }

    /// Requests a repair at every start, because the cluster has replaced this directory.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn retire(&self, reason: &str) -> Result<(), DiskError> {
        self.write(RETIRED, reason.as_bytes())
    }

    /// Returns the reason if a repair was requested.
    pub fn damage(&self) -> Option<String> {
        let mark = [RETIRED, DAMAGED].into_iter().find(|name| self.0.has(name))?;
        Some(String::from_utf8_lossy(&self.0.read(mark).unwrap_or_default()).into_owned())
    }

    /// Declares the directory a restored copy, until its files are set aside.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn declare_restored(&self) -> Result<(), DiskError> {
        self.write(RESTORED, &[])
    }

    /// Returns whether the directory was declared a restored copy. No node may start from it.
    pub fn is_restored(&self) -> bool {
        self.0.has(RESTORED)
    }

    /// Notes that the node's cluster replaces an earlier one on purpose, whose members must not stop it.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn establish(&self) -> Result<(), DiskError> {
        self.write(ESTABLISHED, &[])
    }

    /// Returns whether [`establish`](Marks::establish) was called.
    pub fn is_established(&self) -> bool {
        self.0.has(ESTABLISHED)
    }

    /// Notes that the directory begins a new cluster, so that its first start is checked.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn declare_unstarted(&self, needs_lowest_id: bool) -> Result<(), DiskError> {
        self.write(UNSTARTED, if needs_lowest_id { b"" } else { b"any id" })
    }

    /// Returns whether the directory begins a new cluster, and its first start must be
    /// checked.
    pub fn is_unstarted(&self) -> bool {
        self.0.has(UNSTARTED)
    }

    /// Returns whether that check admits only the member with the lowest id.
    pub fn needs_lowest_id(&self) -> bool {
        self.0.read(UNSTARTED).is_ok_and(|content| content.is_empty())
    }

    /// Notes that the first start has passed that check, if there was any.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be removed.
    pub fn started(&self) -> Result<(), DiskError> {
        if self.is_unstarted() { self.remove(UNSTARTED) } else { Ok(()) }
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let path = self.0.dir().join(name);
        // Without the sync, a power failure could bring the mark back, and the next start would obey it.
        let removed = self.0.remove(name).and_then(|()| self.0.sync());
        removed.map_err(|source| DiskError::Io { doing: "removing", path, source })
    }

    /// Measures the files of earlier repairs.
    pub fn set_aside(&self) -> SetAside {
        if !self.0.is_real() {
            return SetAside::default();
        }
        let is_set = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(SET_ASIDE_PREFIX);
        let sizes: Vec<u64> = entries(self.0.dir()).filter(is_set).map(size).collect();
        SetAside { count: sizes.len(), bytes: sizes.iter().sum() }
    }

    /// Measures the volumes of the directory, and of these files of a machine on disk.
    pub fn space(&self, machine_files: &[PathBuf]) -> Vec<Space> {
        if self.0.is_real() { Space::measure(self.0.dir(), machine_files) } else { Vec::new() }
    }

    /// Locks the directory for a repair. This consumes the request for one, so that a later start tries the
    /// files again if they are still in place.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the directory is in use, or has diverged and so must stay as it is.
    pub fn lock(&self) -> Result<Unusable, DiskError> {
        let data_dir = Arc::new(DataDir::lock(&self.0)?);
        Quarantine(data_dir.clone()).check()?;
        // The second file makes room for the marks on a full disk.
        for name in [DAMAGED, RESERVE] {
            match data_dir.remove(name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(data_dir.failed("removing", name, error));
                }
                _ => {}
            }
        }
        Ok(Unusable(data_dir))
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        let (temporary, path) = (format!("{name}{TEMPORARY}"), self.0.dir().join(name));
        let written = self.0.create(&temporary).and_then(|mut file| {
            file.write_all(content)?;
            // Without this sync, a power failure after the rename could replace the file with an incomplete
            // one, and an incomplete manifest counts as empty.
            file.sync_all()?;
            self.0.rename(&temporary, name)?;
            // Without this sync, a power failure could lose the mark or the new manifest after the caller has
            // acted on it.
            self.0.sync()
        });
        written.map_err(|source| DiskError::Io { doing: "writing", path, source })
    }
}

/// A data directory that awaits its repair. It is locked until this is dropped.
#[derive(Debug)]
pub struct Unusable(Arc<DataDir>);

/// Withdraws the mistaken declaration that the directory of a stopped node is a restored copy. Returns false
/// if it has none, or if its repair has begun to move the files. **A real copy can lose acknowledged writes
/// afterwards.**
///
/// # Errors
/// Returns a [`DiskError`] if the directory is in use, or if the mark can't be removed.
pub fn withdraw_restored(dir: &Path) -> Result<bool, DiskError> {
    let marks = Marks::of(dir);
    if !marks.is_restored() {
        return Ok(false);
    }
    let locked = Unusable(Arc::new(DataDir::lock(&marks.0)?));
    if locked.is_interrupted() { Ok(false) } else { marks.remove(RESTORED).map(|()| true) }
}

impl Unusable {
    /// Returns the identity of the directory, if it is readable. Returns `None` for a declared copy, because
    /// the cluster may have recorded a later directory since.
    pub fn uid(&self) -> Option<Uid> {
        data_dir::stored_uid(&self.0.volume).filter(|_| !self.0.volume.has(RESTORED))
    }

    /// Returns whether a crash has interrupted [`set_aside`](Unusable::set_aside). Call that again at once,
    /// with the stored manifest.
    pub fn is_interrupted(&self) -> bool {
        self.0.path(SETTING_ASIDE).exists()
    }

    /// Stores the manifest, and moves the node's data into a new subdirectory, whose path it returns. The
    /// data directory opens as a new one afterwards, and not at all if this is interrupted.
    ///
    /// `machine` lists the files and directories of state machines on disk. One on another file system is
    /// renamed in its own directory.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if a file can't be moved.
    pub fn set_aside(self, manifest: &Manifest, machine: &[PathBuf]) -> Result<PathBuf, DiskError> {
        let (dir, unfinished) = (&self.0, self.0.path(SETTING_ASIDE));
        let failed = |error| dir.failed("moving files to", SETTING_ASIDE, error);
        Marks(dir.volume.clone()).store(manifest)?;
        if !dir.volume.is_real() {
            // A simulated directory is flat, and nobody examines its old files.
            let names = dir.names().map_err(failed)?;
            names
                .iter()
                .filter(|name| is_data(name))
                .try_for_each(|name| dir.remove(name))
                .map_err(failed)?;
            // Without this sync, a power failure after the repair could bring back some of the removed files.
            return dir.sync().map(|()| dir.dir().to_path_buf()).map_err(failed);
        }
        // Without the sync in `create`, a power failure during the moves could lose this directory, by which
        // a start recognises an unfinished repair.
        directory::create(&unfinished).map_err(failed)?;
        for name in dir.names().map_err(failed)?.iter().filter(|name| is_data(name)) {
            platform::rename(dir.path(name), unfinished.join(name)).map_err(failed)?;
        }
        for path in machine {
            let failed = |source| DiskError::Io { doing: "setting aside", path: path.clone(), source };
            move_machine(path, &unfinished.join("machine")).map_err(failed)?;
        }
        // Without these syncs, a power failure could keep the rename below, which ends the repair, but lose a
        // moved file or leave it in the data directory.
        directory::sync(&unfinished).and_then(|()| dir.sync()).map_err(failed)?;
        let finished = unused(dir.dir(), "");
        // Without this sync, a power failure could undo the rename, and the next start would take the
        // finished repair for an interrupted one.
        platform::rename(&unfinished, &finished).and_then(|()| dir.sync()).map_err(failed)?;
        Ok(finished)
    }
}

impl DiskError {
    /// Returns whether files are damaged, missing or unreadable, so that a repair helps.
    /// After an unknown format, this reads `IDENTITY` to tell a damaged digit from a later version.
    pub fn is_damage(&self) -> bool {
        match self {
            DiskError::Corrupt { .. } => true,
            DiskError::Io { source, .. } => platform::storage_fault(source).is_some(),
            DiskError::UnknownFormat { dir, .. } => {
                data_dir::stored_uid(&Volume::Real(dir.clone())).is_some()
            }
            _ => false,
        }
    }
}

fn is_data(name: &str) -> bool {
    [IDENTITY, ACKNOWLEDGED, RESTORED, RETIRED].contains(&name)
        || number_of(name).is_some()
        || name.starts_with(SNAPSHOT_PREFIX)
}

/// Returns a path in `dir` for files that are set aside.
fn unused(dir: &Path, prefix: &str) -> PathBuf {
    let mut paths = (1..u64::MAX).map(|number| dir.join(format!("{prefix}{SET_ASIDE_PREFIX}{number}")));
    paths.find(|path| !path.exists()).unwrap_or_default()
}

/// Moves a file or a directory into `to`, or else renames it in place. Overwrites nothing.
fn move_machine(path: &Path, to: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    if !path.try_exists()? {
        return Ok(());
    }
    directory::create(to)?;
    if to.join(name).exists() || platform::rename(&path, to.join(name)).is_err() {
        platform::rename(&path, unused(parent, &format!("{}.", name.display())))?;
    }
    // Without these syncs, a power failure after the repair could lose the machine's old files, or put them
    // back in use with the new, empty log.
    directory::sync(to).and_then(|()| directory::sync(parent))
}

#[cfg(test)]
mod tests {
    use raft_proto::NodeId;

    use super::*;
    use crate::{Disk, Identity, Options};

    fn open(dir: &Path) -> Result<Disk, DiskError> {
        Disk::open(
            dir,
            &Identity { node: NodeId::new(1).unwrap(), cluster: "one".to_owned() },
            Options::default(),
        )
    }

    #[test]
    fn an_interrupted_repair_continues() {
        let names = [IDENTITY, ACKNOWLEDGED, "log-1"];
        for moved in 0..1 << names.len() {
            let root = tempfile::tempdir().unwrap();
            let (dir, machine) = (root.path().join("raft"), root.path().join("db"));
            let old = open(&dir).unwrap().uid();
            fs::write(&machine, "rows").unwrap();
            fs::write(dir.join("notes.txt"), "").unwrap();
            fs::create_dir(dir.join(SETTING_ASIDE)).unwrap();
            for (_, name) in names.iter().enumerate().filter(|(bit, _)| (moved >> bit) & 1 == 1) {
                fs::rename(dir.join(name), dir.join(SETTING_ASIDE).join(name)).unwrap();
            }
            assert!(open(&dir).unwrap_err().is_damage());
            Marks::of(&dir).declare_restored().unwrap();
            assert!(!withdraw_restored(&dir).unwrap());
            let unusable = Marks::of(&dir).lock().unwrap();
            assert!(unusable.is_interrupted());
            let aside = unusable.set_aside(&Manifest::default(), &[machine]).unwrap();
            assert_eq!(open(&aside).unwrap().uid(), old);
            assert_eq!(fs::read(aside.join("machine/db")).unwrap(), b"rows");
            let new = open(&dir).unwrap();
            assert!(new.uid() != old);
            assert!(matches!(Marks::of(&dir).set_aside(), SetAside { count: 1, bytes: 4_096.. }));
        }
    }

    #[test]
    fn each_flipped_bit_of_the_identity_is_damage_but_a_later_format_is_not() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path()));
        let path = dir.path().join(IDENTITY);
        let intact = fs::read_to_string(&path).unwrap();
        for at in 0..intact.len() {
            let mut bytes = intact.clone().into_bytes();
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            assert!(open(dir.path()).unwrap_err().is_damage(), "byte {at}");
        }
        fs::write(&path, intact.replace("format ", "format 1").replace("checksum ", "checksum 1")).unwrap();
        assert!(!open(dir.path()).unwrap_err().is_damage());
    }

    #[test]
    fn a_declared_copy_need_not_be_the_directory_on_record() {
        let dir = tempfile::tempdir().unwrap();
        let (uid, marks) = (open(dir.path()).unwrap().uid(), Marks::of(dir.path()));
        let unusable = marks.lock().unwrap();
        assert_eq!(unusable.uid(), Some(uid));
        marks.declare_restored().unwrap();
        assert_eq!(unusable.uid(), None);
    }

    #[test]
    fn a_directory_that_is_in_use_or_has_diverged_is_not_repaired() {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(dir.path()).unwrap();
        assert!(matches!(disk.snapshots.marks().lock(), Err(DiskError::Locked { .. })));
        disk.snapshots.quarantine().impose("another history").unwrap();
        drop(disk);
        assert!(matches!(Marks::of(dir.path()).lock(), Err(DiskError::Diverged { .. })));
    }

    #[test]
    #[cfg(unix)]
    fn the_used_space_includes_each_of_the_machines_files_once() {
        let dir = tempfile::tempdir().unwrap();
        let [data, inner, beside, missing] =
            ["data", "data/db", "db", "db-wal"].map(|name| dir.path().join(name));
        fs::create_dir(&data).unwrap();
        fs::write(&inner, [0; 10]).unwrap();
        fs::write(&beside, [0; 200]).unwrap();
        fs::write(data.join("RESERVE"), [0; 3_000]).unwrap();
        fs::write(data.join("log-1"), [0; 40_000]).unwrap();
        let space = Marks::of(&data).space(&[inner, beside, missing])[0];
        assert_eq!((space.machine, space.other), (210, 3_000));
    }
}
