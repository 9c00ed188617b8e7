//! Checks that the relative links in Markdown resolve in a repository browser, with their anchors.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use crate::{texts, tracked};

fn without_code_blocks(text: &str) -> String {
    let mut fenced = false;
    let lines = text.lines().filter(|line| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fence && !fenced
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the anchors of the headings, as GitHub derives them.
fn anchors(prose: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose.lines().filter(|line| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

/// Returns the path from the root of the repository, or `None` if the link leaves it.
fn resolve(page: &str, link: &str) -> Option<String> {
    let mut path: Vec<&str> = page.split('/').collect();
    if !link.is_empty() {
        path.pop();
    }
    for part in link.split_terminator('/').filter(|part| *part != ".") {
        if part == ".." {
            path.pop()?;
        } else {
            path.push(part);
        }
    }
    Some(path.join("/"))
}

/// Returns the links whose file, anchor or definition is missing.
fn broken(files: &[String], texts: &[(String, String)]) -> Vec<String> {
    let code = Regex::new("`[^`]*`").unwrap();
    let link = Regex::new(r#"(?m)(?:\]\(|(?:src|srcset|href)=")([^\s)"]+)|^\[[^\]]+\]:\s+(\S+)$"#).unwrap();
    // The first alternative skips brackets in code. In `[text][label]`, the group is the label.
    let reference = Regex::new(r"`[^`]*`|\\\[|(?:\[([^\[\]]+)\])+(\()?").unwrap();
    let pages = texts.iter().filter(|(name, _)| name.ends_with(".md"));
    let pages: BTreeMap<_, _> = pages.map(|(name, text)| (name, without_code_blocks(text))).collect();

    let mut broken = Vec::new();
    for (name, prose) in &pages {
        for found in link.captures_iter(&code.replace_all(prose, "code")) {
            let (_, [target]) = found.extract();
            let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
            let exists = resolve(name, path).is_some_and(|path| {
                if anchor.is_empty() {
                    files.iter().any(|file| std::path::Path::new(file).starts_with(&path))
                } else {
                    pages.get(&path).is_some_and(|page| anchors(page).contains(anchor))
                }
            });
            if !exists && !target.contains("://") {
                broken.push(format!("{name}: {target}"));
            }
        }
        let lowercase = prose.to_lowercase();
        for found in reference.captures_iter(&lowercase) {
            let (Some(label), None) = (found.get(1), found.get(2)) else { continue };
            let label = label.as_str().split_whitespace().collect::<Vec<_>>().join(" ");
            if label.contains(char::is_alphabetic) && !lowercase.contains(&format!("\n[{label}]:")) {
                broken.push(format!("{name}: [{label}]"));
            }
        }
    }
    broken
}

#[test]
#[ignore = "`.ci/run prose` runs it"]
fn every_relative_link_resolves() {
    let broken = broken(&tracked(), &texts());
    assert!(
        broken.is_empty(),
        "these links lack a tracked file, heading or definition:\n{}",
        broken.join("\n")
    );
}

#[test]
fn only_broken_links_are_reported() {
    let page = "# A `no_std` node?\n## Twice\n## Twice\n```sh\n# comment\n[x](in-a-block)\n```\n\
        [x](#a-no_std-node) [x](../docs/a.md#twice-1) [x](../img/) [x](https://example.com) `[x](code)`\n\
        [x](#comment) [wrapped\ntext](b.md) [x](../../docs/a.md) [x](../im) <img src=\"a.png\">\n\
        [x][`Known`] [`unknown`] [1,2]\n\n[`known`]: ../img/a.png\n[other]: crate::Other\n";
    let found = broken(&["docs/a.md".into(), "img/a.png".into()], &[("docs/a.md".into(), page.into())]);
    let expected = ["#comment", "b.md", "../../docs/a.md", "../im", "a.png", "crate::Other", "[`unknown`]"];
    assert_eq!(found, expected.map(|link| format!("docs/a.md: {link}")));
}
