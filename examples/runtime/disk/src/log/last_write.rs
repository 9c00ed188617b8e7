//! The number of the last acknowledged write, stored outside the log.
//!
//! A crash can interrupt the last write, whose record is then incomplete. A record that was acknowledged and
//! damaged later looks the same. Therefore every write has a number, and once it is durable, its number is
//! also written here. If the log ends with a lower number at the next start, an acknowledged write was lost.
//!
//! This file isn't flushed with each write, because that would double the cost. A killed process loses
//! nothing, since the operating system has the number. After a power failure the number may be a few seconds
//! old. Damage to the very last write may then look like an interrupted write, which is the remaining gap.

use std::io;

use xxhash_rust::xxh3::xxh3_64;

use crate::fs::files::LogFile;
use crate::fs::names::ACKNOWLEDGED;
use crate::fs::volume::{File, Volume};

/// The size of a slot. The two records are written in turn, each in its own page, so that one is always
/// intact.
const SLOT: u64 = 4096;
const RECORD: usize = 24;
const MAGIC: &[u8; 8] = b"RKVACK\0\x01";

#[derive(Debug)]
pub(crate) struct LastWrite {
    file: File,
}

impl LastWrite {
    pub(crate) fn content(number: u64) -> Vec<u8> {
        let mut content = vec![0; RECORD + SLOT as usize];
        for slot in [0, SLOT as usize] {
            if let Some(place) = content.get_mut(slot..slot + RECORD) {
                place.copy_from_slice(&record(number));
            }
        }
        content
    }

    pub(crate) fn open(volume: &Volume) -> io::Result<LastWrite> {
        Ok(LastWrite { file: volume.open(ACKNOWLEDGED, true)? })
    }

    /// Returns the number in a file with this content, if at least one record is intact.
    pub(crate) fn number_in(content: &[u8]) -> Option<u64> {
        slots(content).into_iter().max().flatten()
    }

    /// Returns whether both records are intact.
    pub(crate) fn is_intact(content: &[u8]) -> bool {
        slots(content).iter().all(Option::is_some)
    }

    pub(crate) fn set(&mut self, number: u64) -> io::Result<()> {
        self.file.write((number % 2) * SLOT, &record(number))
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

fn slots(content: &[u8]) -> [Option<u64>; 2] {
    [0, SLOT as usize].map(|slot| parse(content.get(slot..)?.first_chunk()?))
}

fn record(number: u64) -> [u8; RECORD] {
    let mut bytes = [0; RECORD];
    let (head, digest) = bytes.split_at_mut(16);
    let (magic, value) = head.split_at_mut(8);
    magic.copy_from_slice(MAGIC);
    value.copy_from_slice(&number.to_le_bytes());
    digest.copy_from_slice(&xxh3_64(head).to_le_bytes());
    bytes
}

fn parse(bytes: &[u8; RECORD]) -> Option<u64> {
    let (_, rest) = bytes.split_first_chunk::<8>()?;
    let (number, _) = rest.split_first_chunk::<8>()?;
    let number = u64::from_le_bytes(*number);
    (record(number) == *bytes).then_some(number)
}
