//! Checks the width of comments and Markdown, which rustfmt leaves alone.

use crate::texts;

/// The width of a comment or a line of prose, in characters: `max_width` of `rustfmt.toml`.
const WIDTH: usize = 110;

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
