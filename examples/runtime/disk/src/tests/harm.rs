//! The ways to damage a data directory.

use super::*;

#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    FlippedBit,
    Zeros,
    Noise,
    Truncated,
    Missing,
}

impl Harm {
    /// Damages a file at this offset.
    pub(super) fn apply(self, path: &Path, at: usize) {
        let (mut content, mut random) = (fs::read(path).unwrap(), Rng::with_seed(at as u64));
        match self {
            Harm::FlippedBit => content[at] ^= 1 << random.u8(..8),
            Harm::Zeros => content[at..].iter_mut().take(512).for_each(|byte| *byte = 0),
            Harm::Noise => content[at..].iter_mut().take(40).for_each(|byte| *byte = random.u8(..)),
            Harm::Truncated => content.truncate(at),
            Harm::Missing => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, content).unwrap();
    }

    /// Returns a copy of a file's directory, as a killed process would leave it, with that file damaged.
    pub(super) fn apply_to_copy(self, path: &Path, at: usize) -> TempDir {
        let copy = scratch();
        let in_copy = |path: &Path| copy.path().join(path.file_name().unwrap());
        contents(path.parent().unwrap()).iter().for_each(|(path, it)| fs::write(in_copy(path), it).unwrap());
        self.apply(&in_copy(path), at);
        copy
    }
}

pub(super) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    // On Windows, a locked file can't be read.
    let read = |path: &Path| if path.ends_with("LOCK") { Vec::new() } else { fs::read(path).unwrap() };
    paths.map(|path| (path.clone(), read(&path))).collect()
}

/// Returns the length without the zeros at the end, rounded up by less than 64 bytes.
pub(super) fn used(content: &[u8]) -> usize {
    content.chunks(64).rposition(|chunk| chunk != [0; 64]).map_or(0, |at| at * 64 + 64).min(content.len())
}

/// Flips a bit in each copy of an entry.
pub(super) fn rot(dir: &Path, index: u64, term: u64) {
    let (text, mut found) = (format!(" {index} of {term} {index} of"), false);
    for (path, content) in contents(dir) {
        if let Some(at) = content[..used(&content)].windows(text.len()).position(|it| it == text.as_bytes()) {
            Harm::FlippedBit.apply(&path, at);
            found = true;
        }
    }
    assert!(found, "{text}");
}

/// Damages any file in any way, most often with a flipped bit.
pub(super) fn spoil(dir: &Path, random: &mut Rng) {
    let files =
        contents(dir).into_iter().filter(|(path, content)| !path.ends_with("LOCK") && used(content) > 0);
    let Some((path, content)) = random.choice(files.collect::<Vec<_>>()) else { return };
    let at = random.usize(..used(&content));
    let harm = [Harm::Missing, Harm::Truncated, Harm::Zeros, Harm::Noise].get(random.usize(..8));
    harm.unwrap_or(&Harm::FlippedBit).apply(&path, at);
}
