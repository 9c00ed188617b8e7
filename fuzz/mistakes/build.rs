//! Copies the counter's source, with each mistake of `mistakes.txt` behind a switch. So one build has all.

use std::path::Path;
use std::{env, fs};

const FILES: [&str; 5] = ["src/counter", "src/files", "src/log", "src/server", "tests/simulated/glue"];

fn read(path: &str) -> String {
    println!("cargo::rerun-if-changed={path}");
    fs::read_to_string(path).unwrap()
}

fn main() {
    let module = |path: &str| {
        let text = read(&format!("../../examples/counter/{path}.rs"));
        format!("#[allow(unused, clippy::all)]\nmod {} {{\n{text}}}\n", path.rsplit('/').next().unwrap())
    };
    let source = FILES.map(module).concat();
    let mut source =
        source.replace("raft_example_counter::", "crate::").replace("#[cfg(test)]\nmod tests;", "");
    let (list, mut mistakes) = (read("mistakes.txt"), Vec::new());
    for block in list.split("\n\n").filter(|block| !block.starts_with('#')) {
        let [name, right, wrong] = block.lines().map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("a mistake in mistakes.txt must have three lines:\n{block}");
        };
        assert!(
            source.matches(right).count() == 1,
            "the counter must contain `{right}` once: update {name} in mistakes.txt"
        );
        // The wrong code is inserted last, so that no later mistake matches it.
        let number = mistakes.len();
        source = source
            .replace(right, &format!("(if crate::is_planted({number}) {{ @{number}@ }} else {{ {right} }})"));
        mistakes.push((name, wrong));
    }
    for (number, (_, wrong)) in mistakes.iter().enumerate() {
        source = source.replace(&format!("@{number}@"), wrong);
    }
    let names: Vec<&str> = mistakes.iter().map(|(name, _)| *name).collect();
    source += &format!("/// The names of all mistakes.\npub const MISTAKES: &[&str] = &{names:?};\n");
    fs::write(Path::new(&env::var("OUT_DIR").unwrap()).join("counter.rs"), source).unwrap();
}
