//! The directives for which this core deliberately differs from etcd, as listed in `DIVERGENCES.md`.

use std::path::Path;
use std::sync::LazyLock;

/// The environment variable that names a directory with further scripts.
pub const MORE_SCRIPTS: &str = "RAFT_CONFORMANCE_DIR";

/// The entries for the scripts in [`MORE_SCRIPTS`]. Without this file, they must match etcd's output.
static MORE: LazyLock<String> = LazyLock::new(|| {
    let file = std::env::var_os(MORE_SCRIPTS).map(|directory| Path::new(&directory).join("DIVERGENCES.md"));
    file.and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default()
});

/// Returns this core's expected output for a line of a script, if it differs from etcd's.
pub(super) fn find(script: &str, line: usize) -> Option<String> {
    let heading = format!("### {script}, line {line}");
    let mut lines = include_str!("../DIVERGENCES.md").lines().chain(MORE.lines());
    lines.find(|text| *text == heading)?;
    let mut output = String::new();
    for text in lines.skip_while(|text| *text != "```text").skip(1).take_while(|text| *text != "```") {
        output.push_str(text);
        output.push('\n');
    }
    Some(output)
}
