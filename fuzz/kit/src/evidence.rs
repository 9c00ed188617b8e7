//! Describes how two states differ, and what a crash has kept.

use std::fmt::Debug;
use std::ops::Range;

use crate::contents::{Contents, Loss};
use crate::duty::Neglect;
use crate::files::Files;

/// The number of characters that are shown before and after the first difference.
const CONTEXT: usize = 45;

/// The most ranges that are listed for a file.
const RANGES: usize = 12;

/// Shows two states with their labels, around their first difference.
pub(crate) fn difference(states: [(&str, &dyn Debug); 2]) -> String {
    let states = states.map(|(label, state)| (label, Vec::from_iter(format!("{state:?}").chars())));
    let [(_, one), (_, other)] = &states;
    if one == other {
        return "The states differ only in something that their `Debug` omits.".to_owned();
    }
    let at = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let (start, mut text) = (at.saturating_sub(CONTEXT), "The states first differ here:".to_owned());
    for (label, state) in &states {
        let end = state.len().min(at + CONTEXT);
        let (before, after) = (if start > 0 { "…" } else { " " }, if end < state.len() { "…" } else { "" });
        text += &format!("\n{label:>10} {before}{}{after}", String::from_iter(&state[start..end]));
    }
    format!("{text}\n{}^", " ".repeat(12 + at - start))
}

/// Adds to the evidence what a crash keeps.
pub(crate) fn show_crash(neglect: Neglect, files: &Files, loss: Loss) -> Neglect {
    let lines = survivors(files, &files.after(loss));
    if lines.is_empty() { neglect } else { neglect.show(&format!("After that crash:{lines}")) }
}

/// Describes each file that a crash has changed, after a line break.
pub(crate) fn survivors(before: &Files, left: &Files) -> String {
    let missing = before.names().keys().filter(|name| !left.names().contains_key(*name));
    let mut lines: Vec<String> = missing.map(|name| format!("{name:?} is missing")).collect();
    for (name, inode) in left.names() {
        if before.names().get(name) != Some(inode) {
            lines.push(format!("{name:?} is the file that had this name earlier"));
        }
        let (old, new) = (before.contents(*inode), left.contents(*inode));
        if old.cache.digest() != new.cache.digest() {
            let ([lost, kept], length) = (fate(old, new).map(|it| list(&it)), new.cache.len());
            let whole = old.cache.len();
            lines.push(format!(
                "{name:?} has {length} bytes of {whole}; unsynced bytes kept: {kept}; lost: {lost}"
            ));
        }
    }
    lines.iter().map(|line| format!("\n        {line}")).collect()
}

/// Returns the unsynced bytes that are lost, and those that are kept.
fn fate(old: &Contents, new: &Contents) -> [Vec<Range<usize>>; 2] {
    let mut fates: [Vec<Range<usize>>; 2] = Default::default();
    for piece in old.unsynced() {
        let end = new.cache.len().clamp(piece.start, piece.end);
        let is_kept = old.cache.read(piece.start..end) == new.cache.read(piece.start..end);
        for (part, is_kept) in [(piece.start..end, is_kept), (end..piece.end, false)] {
            let ranges = &mut fates[usize::from(is_kept)];
            match ranges.last_mut() {
                _ if part.is_empty() => {}
                Some(last) if last.end == part.start => last.end = part.end,
                _ => ranges.push(part),
            }
        }
    }
    fates
}

fn list(ranges: &[Range<usize>]) -> String {
    let mut parts: Vec<String> = ranges.iter().take(RANGES).map(|range| format!("{range:?}")).collect();
    parts.extend((ranges.len() > RANGES).then(|| format!("and {} more", ranges.len() - RANGES)));
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}
