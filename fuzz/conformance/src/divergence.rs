//! The directives for which this core deliberately differs from etcd, as explained in `DIVERGENCES.md`.

/// Returns this core's expected output for a line of a script, if it differs from etcd's.
pub(super) fn find(script: &str, line: usize) -> Option<String> {
    let heading = format!("### {script}, line {line}");
    let mut lines = include_str!("divergences.txt").lines();
    lines.find(|text| *text == heading)?;
    let mut output = String::new();
    for text in lines.skip_while(|text| *text != "```text").skip(1).take_while(|text| *text != "```") {
        output.push_str(text);
        output.push('\n');
    }
    Some(output)
}
