//! Applies a unified diff by the text that it replaces, so that it outlives changes of the code around it.

use std::path::{Path, PathBuf};

/// A file that a patch changes, with its text before and after.
pub(crate) type Changed = (PathBuf, String, String);

/// Returns the files of the tree at `root` that a patch changes. Writes nothing.
pub(crate) fn changes(root: &Path, patch: &Path) -> Result<Vec<Changed>, String> {
    let text = std::fs::read_to_string(patch).map_err(|error| format!("{}: {error}", patch.display()))?;
    let change = |(file, hunks): (&str, Vec<Hunk>)| {
        let before = std::fs::read_to_string(root.join(file))
            .map_err(|error| format!("{file}: {error}. If the code has moved, correct the path"))?;
        let after = apply(&before, &hunks).map_err(|why| format!("{file}: {why}"))?;
        Ok((PathBuf::from(file), before, after))
    };
    parse(&text)?.into_iter().map(change).collect()
}

#[derive(Default)]
struct Hunk<'a> {
    /// The context and the removed lines.
    old: Vec<&'a str>,
    edits: Vec<Edit<'a>>,
}

/// Replaces the lines `start..end` of [`Hunk::old`].
struct Edit<'a> {
    start: usize,
    end: usize,
    added: Vec<&'a str>,
}

/// Returns the hunks of each file. Ignores the numbers after `@@`, so that a patch is easy to edit.
fn parse(patch: &str) -> Result<Vec<(&str, Vec<Hunk<'_>>)>, String> {
    let mut files: Vec<(&str, Vec<Hunk>)> = Vec::new();
    let is_heading = |line: &str| ["diff ", "index ", "--- a/"].iter().any(|it| line.starts_with(it));
    for line in patch.lines().filter(|line| !is_heading(line)) {
        if let Some(file) = line.strip_prefix("+++ b/") {
            if files.iter().any(|(other, _)| *other == file) {
                return Err(format!("the patch names {file} twice. Put its hunks under one heading"));
            }
            files.push((file, Vec::new()));
            continue;
        }
        let Some((_, hunks)) = files.last_mut() else { continue };
        match (line.split_at_checked(line.len().min(1)), hunks.last_mut()) {
            (Some(("@", _)), _) => hunks.push(Hunk::default()),
            (Some((" " | "", text)), Some(hunk)) => hunk.old.push(text),
            (Some(("+", text)), Some(hunk)) => hunk.open_edit().added.push(text),
            (Some(("-", text)), Some(hunk)) => {
                hunk.open_edit().end += 1;
                hunk.old.push(text);
            }
            _ => return Err(format!("`{line}` isn't a line of a hunk. Begin it with a space, `-` or `+`")),
        }
    }
    if files.iter().flat_map(|(_, hunks)| hunks).all(|hunk| hunk.edits.is_empty()) {
        return Err("the patch changes nothing. Append the output of `git diff`".to_owned());
    }
    Ok(files)
}

impl<'a> Hunk<'a> {
    /// Returns the edit that the next changed line belongs to.
    fn open_edit(&mut self) -> &mut Edit<'a> {
        let end = self.old.len();
        if self.edits.last().is_none_or(|edit| edit.end < end) {
            self.edits.push(Edit { start: end, end, added: Vec::new() });
        }
        let last = self.edits.len() - 1;
        &mut self.edits[last]
    }

    /// Returns the pairs of equal lines in this hunk and a file if the edit begins at line `at`: the removed
    /// lines, and then the context on each side up to its first difference.
    fn agreement(&self, edit: &Edit, lines: &[&'a str], at: usize) -> Option<Vec<(&'a str, &'a str)>> {
        let is_equal = |(ours, theirs): &(&&str, &&str)| ours.trim() == theirs.trim();
        let onward = self.old[edit.start..].iter().zip(&lines[at..]).take_while(is_equal);
        let back = self.old[..edit.start].iter().rev().zip(lines[..at].iter().rev()).take_while(is_equal);
        let is_found = onward.clone().count() >= edit.end - edit.start;
        is_found.then(|| onward.chain(back).map(|(ours, theirs)| (*ours, *theirs)).collect())
    }

    /// Returns the line at which an edit begins, and how much deeper the code is indented there.
    fn locate(&self, edit: &Edit, lines: &[&'a str]) -> Result<(usize, isize), String> {
        let indent = |line: &str| (line.len() - line.trim_start().len()).cast_signed();
        let candidate = |at| {
            // Braces and empty lines are too common to identify a place.
            let mut pairs = self.agreement(edit, lines, at)?.into_iter().filter(|(ours, _)| has_word(ours));
            let (ours, theirs) = pairs.next()?;
            Some((pairs.count(), at, indent(theirs) - indent(ours)))
        };
        let mut found: Vec<_> = (0..=lines.len()).filter_map(candidate).collect();
        let best = found.iter().map(|(score, ..)| *score).max();
        found.retain(|(score, ..)| Some(*score) == best);
        match found[..] {
            [(_, at, shift)] => Ok((at, shift)),
            [] => Err(format!(
                "{} is missing. Update the patch, or delete it if its rule is gone",
                self.describe(edit)
            )),
            _ => Err(format!(
                "{} is ambiguous: lines {:?} fit equally well. Add context that tells them apart",
                self.describe(edit),
                found.iter().map(|(_, at, _)| at + 1).collect::<Vec<_>>()
            )),
        }
    }

    fn describe(&self, edit: &Edit) -> String {
        match &self.old[edit.start..edit.end] {
            [] => format!("the place to insert `{}`", edit.added[0].trim()),
            [line] => format!("the line `{}`", line.trim()),
            all => format!("the block of {} lines from `{}`", all.len(), all[0].trim()),
        }
    }
}

fn has_word(line: &str) -> bool {
    line.contains(char::is_alphanumeric)
}

fn apply(source: &str, hunks: &[Hunk]) -> Result<String, String> {
    let lines: Vec<&str> = source.split_inclusive('\n').collect();
    let mut places = Vec::new();
    for hunk in hunks {
        for edit in &hunk.edits {
            places.push((hunk.locate(edit, &lines)?, edit));
        }
    }
    places.sort_by_key(|((at, _), _)| *at);
    let (mut text, mut done) = (String::new(), 0);
    for ((at, shift), edit) in places {
        let overlap = || format!("two changes overlap at line {}. Update the patch", at + 1);
        text.extend(lines.get(done..at).ok_or_else(overlap)?.iter().copied());
        for line in &edit.added {
            let code = line.trim_start_matches(' ');
            let indent = (line.len() - code.len()).saturating_add_signed(shift);
            text.extend([&" ".repeat(indent), code, "\n"]);
        }
        done = at + edit.end - edit.start;
    }
    Ok(text + &lines[done..].concat())
}

#[cfg(test)]
mod tests {
    fn patched(source: &str, hunk: &str) -> Result<String, String> {
        let patch = format!("--- a/file\n+++ b/file\n@@ -1 +1 @@\n{hunk}");
        super::apply(source, &super::parse(&patch)?[0].1)
    }

    #[test]
    fn unique_text_is_found_with_any_context_and_indentation() {
        assert_eq!(patched("x\n    b\ny\nd\n", " a\n-b\n+B\n c\n-d\n").unwrap(), "x\n    B\ny\n");
    }

    #[test]
    fn context_breaks_a_tie_unless_it_has_no_word() {
        assert_eq!(patched("x\nb\na\nb\n", " a\n-b\n+B\n c\n").unwrap(), "x\nb\na\nB\n");
        assert!(patched("b\n}\nb\n", "-b\n }\n").unwrap_err().contains("ambiguous: lines [1, 3]"));
    }

    #[test]
    fn an_insertion_needs_its_context_on_one_side() {
        assert_eq!(patched("x\nc\n", " a\n+b\n c\n").unwrap(), "x\nb\nc\n");
        assert!(patched("x\n}\n", " a\n+b\n }\n").unwrap_err().contains("insert `b` is missing"));
    }

    #[test]
    fn a_patch_that_does_not_fit_is_refused() {
        for (hunk, why) in
            [("-a\n-c\n", "missing"), ("-a\n x\n-a\n", "overlap"), (" a\n", "nothing"), ("a\n", "hunk")]
        {
            assert!(patched("a\nb\n", hunk).unwrap_err().contains(why), "{hunk}");
        }
    }
}
