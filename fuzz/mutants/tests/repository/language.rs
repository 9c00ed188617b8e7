//! Checks what a machine can check of the prose: the width of comments, and phrases that readers have to
//! parse twice. `.ci/spelling` checks the spelling.
//!
//! It reads comments, Markdown, string literals with more than one word, and the rules that mutants break.
//! Each failure names the phrase and says what to write instead.

use std::fmt::Write as _;

use regex::Regex;

use crate::texts;

/// The width of a comment or a line of prose, in characters: `max_width` of `rustfmt.toml`.
const WIDTH: usize = 110;

/// Phrases to avoid, and what to write instead. Matched in prose and in string literals.
const PHRASES: &[(&str, &str)] = &[
    (r"(?i)\btime-outs?\b", "timeout"),
    (r"(?i)\b(is|are|was|were) on (its|their) way\b", "in flight"),
    (r"(?i)\bat (a|the|its|their|some) leader\b", "on the leader"),
    (r"(?i)\bhand(s|ed|ing)? over\b", "transfer leadership, or pass"),
    (r"(?i)\bstop(s|ped)? to\b", "stops doing"),
    (r"(?i)\bnobody\b", "no node"),
    (r"(?i)\b(somebody|someone|whoever|whom)\b", "a node, or you"),
    (r"\b(he|his|him|himself)\b", "it for nodes, you for readers"),
    (r"(?i)\bspoil(s|t|ed)?\b", "corrupt"),
    (r"(?i)\bfolders?\b", "directory"),
    (r"(?i)\b(it|there) is none\b", "repeat the noun"),
    (r"(?i)\b(is|are) to be\b", "must be, or will be"),
    (r"(?i)\bleaves by itself\b", "auto-leave"),
    (r"(?i)\bpower is lost\b", "crash"),
    (r"(?i)\bcome(s)? to an end with\b", "finish"),
    (r"(?i)\b(a|no|one) word (of|from)\b", "name the message"),
    (r"(?i)\bin vain\b", "say what failed"),
    (r"(?i)\bfor ever\b", "forever"),
];

/// Beginnings of a sentence that hide its subject.
const OPENINGS: &[&str] =
    &["What ", "Who ", "Whom ", "Whose ", "So many ", "As many ", "How long ", "Nothing but "];

/// Phrases that belong to a file format, with the files that contain them.
const FORMATS: &[(&str, &str)] = &[
    ("fuzz/sim/src/simulation/script.rs", "spoil"),
    ("examples/host/driver/src/disk/data_dir/earlier.rs", "folder"),
    ("examples/kv/examples/redb_to_backup/directory.rs", "folder"),
];

struct Prose {
    line: usize,
    text: String,
    is_doc: bool,
}

/// Returns the paragraphs of a file, without code blocks.
fn paragraphs(name: &str, text: &str) -> Vec<Prose> {
    let mut found: Vec<Prose> = Vec::new();
    let (mut fenced, mut open) = (false, false);
    for (at, line) in text.lines().enumerate() {
        let trimmed = line.trim_start();
        let (prose, is_doc) = if name.ends_with(".rs") {
            let doc = trimmed.strip_prefix("///").or_else(|| trimmed.strip_prefix("//!"));
            // The guide answers its readers' questions.
            (doc.or_else(|| trimmed.strip_prefix("//")), doc.is_some() && !name.contains("/guide"))
        } else if name.ends_with(".md") {
            (Some(trimmed), false)
        } else if name.ends_with(".patch") {
            (line.strip_prefix("breaks:").or_else(|| line.strip_prefix("explained:")), false)
        } else {
            (None, false)
        };
        let prose = prose.unwrap_or_default().trim();
        let fence = prose.starts_with("```");
        fenced ^= fence;
        if fence || fenced || prose.is_empty() {
            open = false;
            continue;
        }
        let begins = !open || prose.starts_with(['|', '-', '*', '#']);
        match found.last_mut() {
            Some(last) if !begins => {
                last.text.push(' ');
                last.text.push_str(prose);
            }
            _ => found.push(Prose { line: at + 1, text: prose.to_owned(), is_doc }),
        }
        open = true;
    }
    found
}

/// Removes code spans: their words are names.
fn without_code(text: &str) -> String {
    text.split('`').step_by(2).collect::<Vec<_>>().join("`")
}

fn sentences(text: &str) -> Vec<&str> {
    let ends = [". ", "? ", "?** ", " | "];
    ends.into_iter()
        .fold(vec![text], |parts, end| parts.into_iter().flat_map(|part| part.split_inclusive(end)).collect())
}

#[test]
#[ignore = "`.ci/run prose` runs it"]
fn prose_avoids_phrases_that_have_to_be_read_twice() {
    let phrases: Vec<_> = PHRASES.iter().map(|(bad, good)| (Regex::new(bad).unwrap(), good)).collect();
    let literal = Regex::new(r#""(?:[^"\\]|\\.)* (?:[^"\\]|\\.)*""#).unwrap();
    let (mut report, mut count) = (String::new(), 0);
    let mut complain = |name: &str, line: usize, bad: &str, good: &str| {
        count += 1;
        writeln!(report, "{name}:{line}: \"{bad}\": {good}").unwrap();
    };
    // This file lists the phrases.
    let others = texts().into_iter().filter(|(name, _)| !name.ends_with("repository/language.rs"));
    for (name, text) in others {
        for prose in paragraphs(&name, &text) {
            let words = without_code(&prose.text);
            for (phrase, good) in &phrases {
                for found in phrase.find_iter(&words) {
                    complain(&name, prose.line, found.as_str(), good);
                }
            }
            for sentence in sentences(&words) {
                let sentence = sentence.trim_matches(['-', '*', '|', ' ']);
                let is_question = sentence.ends_with('?');
                if OPENINGS.iter().any(|opening| sentence.starts_with(opening)) && !is_question {
                    let start: String = sentence.chars().take(40).collect();
                    complain(&name, prose.line, &start, "name the subject first");
                }
                if prose.is_doc && is_question {
                    complain(&name, prose.line, sentence, "describe, don't ask: \"Returns whether …\"");
                }
            }
        }
        if name.ends_with(".rs") {
            let code = text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"));
            for (at, line) in code {
                for string in literal.find_iter(line) {
                    for (phrase, good) in &phrases {
                        let found = phrase.find(string.as_str());
                        if let Some(found) = found.filter(|found| !FORMATS.contains(&(&name, found.as_str())))
                        {
                            complain(&name, at + 1, found.as_str(), good);
                        }
                    }
                }
            }
        }
    }
    assert!(count == 0, "{count} phrases to rewrite:\n{report}");
}

#[test]
#[ignore = "`.ci/run prose` runs it"]
fn comments_and_prose_are_no_wider_than_the_code() {
    let mut wide = Vec::new();
    for (name, text) in texts() {
        let (is_code, is_prose) = (name.ends_with(".rs"), name.ends_with(".md"));
        let mut fenced = false;
        for (at, line) in text.lines().enumerate() {
            let trimmed = line.trim_start();
            fenced ^= is_prose && trimmed.starts_with("```");
            let is_comment = is_code && trimmed.starts_with("//");
            // Tables, drawings in code blocks and links can't be wrapped.
            let bare = trimmed.trim_start_matches(['/', '!', ' ']);
            let wraps = !fenced && !bare.starts_with(['|', '[', '#']) && !bare.contains("](");
            if (is_comment || is_prose) && wraps && line.chars().count() > WIDTH {
                wide.push(format!("{name}:{}", at + 1));
            }
        }
    }
    assert!(wide.is_empty(), "{} lines are wider than {WIDTH} characters:\n{}", wide.len(), wide.join("\n"));
}
