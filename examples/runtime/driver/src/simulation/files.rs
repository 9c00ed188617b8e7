//! The directories of a simulated node, and the ways to damage them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use fastrand::Rng;
use raft_disk::Disk;
use raft_disk::internal::{Marks, platform, simulated};
use raft_sim::random::AnyIndex;

/// The data directory and the machines' directories of a node. They outlive its crashes.
pub(super) struct Files(pub(super) PathBuf);

/// A kind of damage to a file.
#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    FlippedBit,
    Truncated,
    Missing,
}

impl Files {
    pub(super) fn data(&self) -> PathBuf {
        self.0.join("data")
    }

    pub(super) fn marks(&self) -> Marks {
        Marks::of(&self.data())
    }

    pub(super) fn machines(&self) -> PathBuf {
        self.0.join("machines")
    }

    /// Returns the directory of a group's machine, which it creates if necessary.
    pub(super) fn machine(&self, group: usize) -> io::Result<PathBuf> {
        let path = self.machines().join(group.to_string());
        fs::create_dir_all(&path).map(|()| path)
    }

    /// Drops the owner of the machines, and undoes what their destructors wrote, as `kill -9` would.
    pub(super) fn kill<T>(&self, owner: T) -> io::Result<()> {
        let kept = self.0.join("killed");
        if copy(&self.machines(), &kept).is_err() {
            // On Windows, the machine may have locked a file.
            return remove(&kept);
        }
        drop(owner);
        remove(&self.machines())?;
        platform::rename(kept, self.machines())
    }

    /// Copies all files at one instant, like a snapshot of a volume.
    pub(super) fn back_up(&self) -> io::Result<()> {
        copy(&self.0, &self.0.with_extension("copy"))
    }

    /// Replaces all files by the last copy.
    pub(super) fn restore(&self) -> io::Result<()> {
        copy(&self.0.with_extension("copy"), &self.0)?;
        simulated::settle(&self.data(), || false).map(drop)
    }

    /// Damages a file of the data directory, most often one of the log. Returns its name.
    pub(super) fn damage(&self, harm: Harm, rng: &mut Rng) -> io::Result<String> {
        let prefix = ["log-", "log-", "snapshot-", ""][rng.index(..4)];
        let mut names = self.names(prefix)?;
        if names.is_empty() {
            names = self.names("")?;
        }
        let name = names.get(rng.index(..names.len().max(1))).cloned().ok_or(io::ErrorKind::NotFound)?;
        let path = self.data().join(&name);
        let mut content = fs::read(&path)?;
        // The zeros after the last record hold no data.
        let at = rng.index(..=content.iter().rposition(|byte| *byte != 0).unwrap_or(0));
        match harm {
            Harm::FlippedBit => {
                content.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << rng.u8(..8))
            }
            Harm::Truncated => content.truncate(at),
            Harm::Missing => return fs::remove_file(path).map(|()| name),
        }
        fs::write(path, content).map(|()| name)
    }

    /// Deletes all files of the log.
    pub(super) fn lose_log(&self) -> io::Result<()> {
        self.names("log-")?.iter().try_for_each(|name| fs::remove_file(self.data().join(name)))
    }

    /// Returns whether a copy of the data directory opens without any remedy. That ignores snapshots that
    /// the log doesn't refer to yet, so there must be none unless the run `has_ended`.
    pub(super) fn is_intact(&self, has_ended: bool) -> io::Result<bool> {
        let checked = self.0.with_extension("checked");
        copy(&self.data(), &checked)?;
        let opens = Disk::open_existing(&checked).is_ok_and(|(disk, _)| disk.verify_snapshots().is_ok());
        Ok(opens && (has_ended || self.names("snapshot-")?.iter().all(|name| checked.join(name).exists())))
    }

    /// Lists the data files with this prefix. `LOCK` holds only a process id, which differs between runs.
    fn names(&self, prefix: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.data())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if entry.file_type()?.is_file() && name.starts_with(prefix) && name != "LOCK" {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }
}

/// Removes a directory, if it exists.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    if dir.try_exists()? { fs::remove_dir_all(dir) } else { Ok(()) }
}

/// Describes an error of the simulation's own work on files.
pub(super) fn unusable(error: io::Error) -> String {
    format!("can't use the temporary directory: {error}")
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    remove(to)?;
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to)?;
        } else if from.ends_with("data/LOCK") {
            // On Windows, a locked file can't be read.
            fs::write(to, [])?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
