//! Puts many mutants into one build, so that most need no build of their own.
//!
//! Nearly all mutants change only the bodies of functions. Here, such a function gets one more body for each
//! mutant, and chooses among them when it is called. The name of the directory through which a program was
//! started is the number of the mutant. Without such a name, the original bodies are used.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The part of each crate that tells the functions which body to use.
const CHOICE: &str = "
mod mutant {
    extern crate std;

    pub(crate) fn number() -> u32 {
        static NUMBER: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| {
            let program = std::env::args().next().unwrap_or_default();
            program.rsplit('/').nth(1).and_then(|directory| directory.parse().ok()).unwrap_or(0)
        });
        *NUMBER
    }
}
";

/// The files that some mutants change, with all bodies of their functions.
#[derive(Debug, Default)]
pub(crate) struct Switched(BTreeMap<PathBuf, File>);

#[derive(Debug)]
struct File {
    original: String,
    /// The other bodies of each function, with the numbers of their mutants.
    bodies: BTreeMap<usize, Vec<(usize, String)>>,
}

impl Switched {
    /// Adds a mutant. `files` are those that it changes, with their text before and after. Returns false if
    /// it changes more than bodies: then it isn't added.
    pub(crate) fn add(&mut self, number: usize, files: &[(PathBuf, String, String)]) -> bool {
        let is_alike = |(file, before, after): &(PathBuf, String, String)| {
            library_of(file).is_some() && Outline::of(before).between == Outline::of(after).between
        };
        if !files.iter().all(is_alike) {
            return false;
        }
        for (file, before, after) in files {
            let (original, changed) = (Outline::of(before), Outline::of(after));
            let new = || File { original: before.clone(), bodies: BTreeMap::new() };
            let bodies = &mut self.0.entry(file.clone()).or_insert_with(new).bodies;
            for (at, (before, after)) in original.bodies.iter().zip(changed.bodies).enumerate() {
                if *before != after {
                    bodies.entry(at).or_default().push((number, after.to_owned()));
                }
            }
        }
        true
    }

    /// Returns each file with all bodies. `root` has the files that no mutant changes.
    pub(crate) fn files(&self, root: &Path) -> std::io::Result<BTreeMap<PathBuf, String>> {
        let mut files: BTreeMap<PathBuf, String> =
            self.0.iter().map(|(file, content)| (file.clone(), content.text())).collect();
        for library in BTreeSet::from_iter(self.0.keys().filter_map(|file| library_of(file))) {
            if !files.contains_key(&library) {
                files.insert(library.clone(), std::fs::read_to_string(root.join(&library))?);
            }
            files.entry(library).or_default().push_str(CHOICE);
        }
        Ok(files)
    }
}

/// Returns the root module of the library to which a file belongs.
fn library_of(file: &Path) -> Option<PathBuf> {
    file.ancestors().find(|dir| dir.ends_with("src")).map(|dir| dir.join("lib.rs"))
}

impl File {
    fn text(&self) -> String {
        let Outline { between, bodies } = Outline::of(&self.original);
        let mut text = String::new();
        for (at, (before, body)) in between.iter().zip(bodies.iter().chain([&""])).enumerate() {
            text.push_str(before);
            let Some(others) = self.bodies.get(&at) else {
                text.push_str(body);
                continue;
            };
            text.push_str("match crate::mutant::number() {\n");
            for (number, other) in others {
                let _ = write!(text, "{number} => {{\n{other}}}\n");
            }
            let _ = write!(text, "_ => {{\n{body}}}\n}}\n");
        }
        text
    }
}

/// The bodies of a file's functions, and the text between them.
#[derive(Debug, PartialEq, Eq)]
struct Outline<'a> {
    between: Vec<&'a str>,
    bodies: Vec<&'a str>,
}

impl Outline<'_> {
    /// Finds the functions of a file that rustfmt has formatted: the last line of their head ends with a
    /// brace, and the line after their body has the indentation of the first.
    fn of(text: &str) -> Outline<'_> {
        let mut outline = Outline { between: Vec::new(), bodies: Vec::new() };
        let (mut from, mut at) = (0, 0);
        while let Some(line) = text[at..].split_inclusive('\n').next() {
            let head_ends = |line: &str| line.trim_end().ends_with(['{', '}', ';']);
            let mut head = at;
            if is_function(line) {
                let lines = text[at..].split_inclusive('\n');
                let before: usize = lines.clone().take_while(|line| !head_ends(line)).map(str::len).sum();
                head += before;
            }
            let last = text[head..].split_inclusive('\n').next().unwrap_or_default();
            let open = head + last.len();
            let indentation = &line[..line.len() - line.trim_start().len()];
            let close = text[open - 1..].find(&format!("\n{indentation}}}\n"));
            // Two bodies may return different types if the function only names a trait.
            let can_choose = !text[at..open].contains("-> impl ");
            match close.filter(|_| is_function(line) && can_choose && last.ends_with("{\n")) {
                Some(length) => {
                    outline.between.push(&text[from..open]);
                    from = open + length;
                    outline.bodies.push(&text[open..from]);
                    at = from;
                }
                None => at = open,
            }
        }
        outline.between.push(&text[from..]);
        outline
    }
}

/// Returns whether a function begins in this line. Constant functions can't choose.
fn is_function(line: &str) -> bool {
    let line = line.trim_start();
    let public = line.strip_prefix("pub").and_then(|rest| rest.split_once(' '));
    public.map_or(line, |(_, rest)| rest).starts_with("fn ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "
const ONE: u32 = 1;

impl Sum {
    pub(crate) fn add(
        &mut self,
    ) -> u32 {
        self.0 += ONE;
        if self.0 > 9 {
            self.0 = 0;
        }
    }

    fn all(&self) -> impl Iterator {
        self.0.iter()
    }
}

fn last() {
    end();
}
";

    fn switched(after: &str) -> Option<String> {
        let file = PathBuf::from("raft-core/src/lib.rs");
        let mut switched = Switched::default();
        let changes = [(file.clone(), BEFORE.to_owned(), after.to_owned())];
        switched.add(7, &changes).then(|| {
            let mut files = switched.files(Path::new("")).expect("no other file is read");
            files.remove(&file).expect("the file was changed")
        })
    }

    #[test]
    fn a_function_chooses_its_body() {
        let text = switched(&BEFORE.replace("= ONE", "= 2")).expect("only a body differs");
        let (original, changed) = ("self.0 += ONE;", "self.0 += 2;");
        let chosen = text.find("match crate::mutant::number() {\n7 => {\n").expect("a choice");
        assert!(chosen < text.find(changed).expect("the mutant's body"));
        assert!(text.find(changed) < text.find(original));
        assert_eq!(text.matches("end();").count(), 1);
        assert!(text.ends_with(CHOICE));
    }

    #[test]
    fn other_changes_need_a_build() {
        assert_eq!(switched(&BEFORE.replace("u32 = 1", "u32 = 2")), None);
        assert_eq!(switched(&BEFORE.replace("iter()", "iter().rev()")), None);
    }
}
