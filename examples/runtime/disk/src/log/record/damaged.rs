//! Reads what is left of a damaged record.

use std::ops::Range;

use bytes::{Buf, Bytes};
use raft_proto::Index;

use super::{HEADER, Header, Record, decode_body, decode_entry, get};
use crate::group::GroupId;

/// The intact entries of a damaged record. Its states are useless, because they have no digest of their own.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    pub(crate) parts: Vec<(GroupId, Places)>,
    /// Whether all lengths add up to that in an intact header, so that no part is missing.
    pub(crate) is_complete: bool,
    /// Whether a damaged entry or the end of the file explains the wrong digest. Otherwise the damage may be
    /// in the number of a group.
    pub(crate) is_explained: bool,
}

type Places = Vec<(Index, Range<usize>)>;

/// Reads a record without its file's salt, which may be damaged. A client's value could pass for such a
/// record, so the caller must know that one with this number was written at `start`.
pub(crate) fn decode_unsalted(content: &Bytes, start: usize, number: u64) -> Option<Record> {
    let header = Header::unchecked(content.get(start..)?).filter(|header| header.number == number)?;
    decode_body(content, start, &header)
}

/// Reads the record that was written at the start of `place`, and ends within it.
pub(crate) fn salvage(content: &Bytes, place: Range<usize>, salt: u64, number: u64) -> Rest {
    let header = content.get(place.start..).and_then(|bytes| Header::decode(bytes, salt));
    let body = place.start.saturating_add(HEADER);
    let stated = header.filter(|header| header.number == number);
    let stated = stated.and_then(|header| body.checked_add(usize::try_from(header.len).ok()?));
    let end = stated.unwrap_or(usize::MAX).min(place.end).min(content.len());
    let mut from = content.slice(body.min(end)..end);
    let (mut parts, mut has_damaged_entry) = (Vec::<(GroupId, Places)>::new(), false);
    let mut parse = || {
        while !from.is_empty() {
            let group = GroupId(from.try_get_u64_le().ok()?);
            if parts.last().is_some_and(|(before, _)| *before >= group) {
                return None;
            }
            // The state has three numbers and three fields.
            (0..3).try_for_each(|_| from.try_get_u64_le().ok().map(drop))?;
            (0..3).try_for_each(|_| get(&mut from).map(drop))?;
            parts.push((group, Vec::new()));
            for _ in 0..from.try_get_u64_le().ok()? {
                let index = Index::new(from.try_get_u64_le().ok()?);
                let bytes = get(&mut from)?;
                let entry_end = end - from.len();
                match decode_entry(index, &bytes) {
                    Some(_) => parts.last_mut()?.1.push((index, entry_end - bytes.len()..entry_end)),
                    None => has_damaged_entry = true,
                }
            }
        }
        Some(())
    };
    let is_complete = parse().is_some() && stated == Some(end);
    let is_truncated = stated.is_some_and(|stated| stated > content.len());
    Rest { parts, is_complete, is_explained: is_truncated || (is_complete && has_damaged_entry) }
}
