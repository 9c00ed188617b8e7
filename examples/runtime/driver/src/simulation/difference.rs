//! Shows the place where two states differ.

use std::fmt::Debug;

/// The number of characters that are shown on each side of the first difference.
const CONTEXT: usize = 50;

/// Excerpts from the `Debug` forms of two unequal values.
pub(super) struct Difference {
    pub(super) found: String,
    pub(super) right: String,
}

impl Difference {
    pub(super) fn of(found: &dyn Debug, right: &dyn Debug) -> Difference {
        let found = format!("{found:?}");
        let right = format!("{right:?}");
        let equal = found.chars().zip(right.chars()).take_while(|(a, b)| a == b).count();
        Difference { found: excerpt(&found, equal), right: excerpt(&right, equal) }
    }
}

/// Returns a short text whole. In a long one, marks the place after so many `equal` characters.
fn excerpt(text: &str, equal: usize) -> String {
    let length = text.chars().count();
    if length <= 2 * CONTEXT {
        return text.to_owned();
    }
    let before: String = text.chars().take(equal).skip(equal.saturating_sub(CONTEXT)).collect();
    let after: String = text.chars().skip(equal).take(CONTEXT).collect();
    let start = if equal > CONTEXT { "…" } else { "" };
    let end = if equal + CONTEXT < length { "…" } else { "" };
    format!("`{start}{before}[HERE]{after}{end}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_states_are_cut_around_their_first_difference() {
        let state = |middle| format!("{0}{middle}{0}", "é".repeat(800));
        let Difference { found, right } = Difference::of(&state(17), &state(18));
        assert!(found.contains("é1[HERE]7é") && right.contains("é1[HERE]8é"), "{found} {right}");
        assert!(found.starts_with("`…") && found.ends_with("…`") && found.chars().count() < 120);
        assert_eq!(Difference::of(&[1, 2], &[1]).right, "[1]");
    }
}
