//! A file of frames. A crash leaves all of a frame or nothing.
//!
//! ```text
//!   frame = length of the body: u32 │ checksum of the body: u32 │ body
//! ```
//!
//! Unsynced writes reach the disk in any order. So each frame is synced before the next one is written: only
//! the last one can then be torn, and an invalid frame before a valid one is damage.

use std::io::{self, Read, Seek, Write};

use bytes::{Buf, Bytes};

use crate::files::Files;

/// The size of a frame's length and checksum, in bytes.
const HEADER: usize = 8;

/// The open file. Stop using it after an error.
pub struct Frames<F: Files> {
    files: F,
    name: String,
    file: F::File,
}

impl<F: Files> Frames<F> {
    /// Opens or creates the file, and returns the bodies of its frames. Fails if the file is damaged.
    pub fn open(files: F, name: String) -> io::Result<(Frames<F>, Vec<Bytes>)> {
        let mut all = Vec::new();
        files.open(&name)?.read_to_end(&mut all)?;
        let (all, mut end, mut bodies) = (Bytes::from(all), 0, Vec::new());
        while let Some(body) = body(&all[end..]) {
            end += HEADER + body.len();
            bodies.push(all.slice_ref(body));
        }
        if (end..all.len()).any(|start| body(&all[start..]).is_some()) {
            let remedy = format!("{name} is damaged after byte {end}: delete it, and the node catches up");
            return Err(io::Error::new(io::ErrorKind::InvalidData, remedy));
        }
        // Data whose sync has failed stays readable, but no later sync writes it. A copy does.
        let file = create(&files, &name, &all[..end])?;
        Ok((Frames { files, name, file }, bodies))
    }

    /// Returns whether the file has no frame.
    pub fn is_empty(&mut self) -> io::Result<bool> {
        Ok(self.file.stream_position()? == 0)
    }

    /// Appends a frame durably. Its body must be below 4 GiB.
    pub fn append(&mut self, body: &[u8]) -> io::Result<()> {
        self.file.write_all(&frame(body)?)?;
        F::sync(&self.file)
    }

    /// Replaces all frames by one, atomically and durably.
    pub fn replace(&mut self, body: &[u8]) -> io::Result<()> {
        self.file = create(&self.files, &self.name, &frame(body)?)?;
        Ok(())
    }
}

/// Creates or replaces a file, atomically and durably.
fn create<F: Files>(files: &F, name: &str, contents: &[u8]) -> io::Result<F::File> {
    let new = format!("{name}.new");
    let mut file = files.open(&new)?;
    F::set_len(&file, 0)?;
    file.write_all(contents)?;
    F::sync(&file)?;
    files.rename(&new, name)?;
    files.sync_directory()?;
    Ok(file)
}

fn frame(body: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(body.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
    Ok([&length.to_be_bytes(), &checksum(body).to_be_bytes(), body].concat())
}

/// Returns the body of the first frame, or `None` if the frame is incomplete.
fn body(mut bytes: &[u8]) -> Option<&[u8]> {
    let (length, expected) = (bytes.try_get_u32().ok()? as usize, bytes.try_get_u32().ok()?);
    bytes.get(..length).filter(|body| checksum(body) == expected)
}

/// Returns the FNV-1a hash, which is enough to detect a torn write.
fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
