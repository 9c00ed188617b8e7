//! Copies the source of each loop, with the mistakes of its list behind a switch. So one build has all.

use std::path::Path;
use std::{env, fs};

/// Each loop's name, which is also that of its list, then its directory and its files. The last file has the
/// type `Simulated`.
const LOOPS: &[(&str, &str, &[&str])] = &[
    (
        "counter",
        "../../examples/templates/counter",
        &["src/counter", "src/files", "src/frames", "src/log", "src/server", GLUE],
    ),
    ("async_writer", "../../examples/templates/async-writer", &["src/log", "src/server", GLUE]),
    (
        "database",
        "../../examples/templates/database",
        &["src/database", "src/machine", "src/server", "src/tables", GLUE],
    ),
    ("journal", "../../examples/templates/journal/src", &["state", "server", "glue"]),
    ("durable_state", "tests/it/durable_state", &["state", "server"]),
    ("pipeline", "src", &["pipeline"]),
];

const GLUE: &str = "src/glue";

fn read(path: &str) -> String {
    println!("cargo::rerun-if-changed={path}");
    fs::read_to_string(path).unwrap()
}

fn module(path: &str) -> &str {
    path.rsplit('/').next().unwrap()
}

/// Plants the mistakes of a list, numbered from `first`, and returns their names.
fn plant(source: &mut String, list: &str, first: usize) -> Vec<String> {
    let (text, mut mistakes) = (read(list), Vec::new());
    for (block, number) in text.split("\n\n").filter(|block| !block.starts_with('#')).zip(first..) {
        let [name, right, wrong] = block.lines().map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("a mistake in {list} must have three lines:\n{block}");
        };
        assert!(
            source.matches(right).count() == 1,
            "the loop must contain `{right}` once: update {name} in {list}"
        );
        // The wrong code is inserted last, so that no later mistake matches it.
        *source = source
            .replace(right, &format!("(if crate::is_planted({number}) {{ @{number}@ }} else {{ {right} }})"));
        mistakes.push((name, number, wrong));
    }
    for (_, number, wrong) in &mistakes {
        *source = source.replace(&format!("@{number}@"), wrong);
    }
    mistakes.iter().map(|(name, ..)| name.to_string()).collect()
}

fn main() {
    let (mut all, mut names, mut kits) = (String::new(), Vec::new(), String::new());
    for (name, directory, files) in LOOPS {
        let copy = |path: &&str| {
            format!("pub mod {} {{\n{}}}\n", module(path), read(&format!("{directory}/{path}.rs")))
        };
        let mut source = files
            .iter()
            .map(copy)
            .collect::<String>()
            .replace("crate::", &format!("crate::{name}::"))
            .replace("raft_example_", "crate::")
            .replace("#[cfg(test)]\nmod tests;", "");
        let planted = plant(&mut source, &format!("{name}.txt"), names.len());
        for mistake in planted.into_iter().chain([format!("harmless/{name}")]) {
            assert!(!names.contains(&mistake), "two mistakes have the name {mistake}");
            names.push(mistake);
            kits += &format!("kit::<{name}::{}::Simulated>(),", module(files[files.len() - 1]));
        }
        all += &format!("#[allow(unused, clippy::all)]\nmod {name} {{\n{source}}}\n");
    }
    all += &format!("/// The names of all mistakes.\npub const MISTAKES: &[&str] = &{names:?};\n");
    all += &format!("const KITS: &[Kit] = &[{kits}];\n");
    fs::write(Path::new(&env::var("OUT_DIR").unwrap()).join("loops.rs"), all).unwrap();
}
