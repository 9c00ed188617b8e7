//! A copy of the sources for building mutants.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use super::child::{self, Finished, Limits, Stop};
use super::patch::{self, Changed};
use super::switched::Switched;
use super::{Mutant, Package, TestKind, catalogue};

/// A copy of the sources with its own target directory, so that only the changes of a mutant are compiled.
#[derive(Debug)]
pub struct Scratch {
    origin: PathBuf,
    tree: PathBuf,
    target: PathBuf,
    output: PathBuf,
    /// The numbers of the mutants that each build holds.
    held: BTreeMap<String, usize>,
    /// The files that hold them.
    switched: BTreeMap<PathBuf, String>,
    current: Mutex<Current>,
}

/// The current state of the copy.
#[derive(Debug, Default)]
struct Current {
    /// The number of the mutant that the next programs use, among those that each build holds.
    mutant: Option<usize>,
    /// The programs of the builds since the sources last changed, by the arguments of cargo.
    built: BTreeMap<String, Vec<PathBuf>>,
}

/// Maximum time of a build. The first one compiles everything.
const BUILD_TIME: Duration = Duration::from_secs(1_200);

/// Maximum memory of a build, in KiB.
const BUILD_MEMORY: u64 = 16 << 20;

impl Scratch {
    /// Copies `origin` to a subdirectory of `directory`. Reuses the copy of an earlier run.
    ///
    /// # Errors
    /// Returns an error if a file can't be read or written.
    pub fn new(origin: &Path, directory: &Path) -> Result<Scratch, String> {
        let scratch = Scratch {
            origin: origin.to_owned(),
            tree: directory.join("tree"),
            target: directory.join("target"),
            output: directory.join("output.txt"),
            held: BTreeMap::new(),
            switched: BTreeMap::new(),
            current: Mutex::default(),
        };
        std::fs::create_dir_all(&scratch.tree)
            .map_err(|error| format!("{}: {error}", directory.display()))?;
        scratch.restore()?;
        Ok(scratch)
    }

    /// Returns the file through which the output of programs passes.
    pub fn output(&self) -> &Path {
        &self.output
    }

    /// Puts these mutants into each build, so that applying one of them changes no file. Leaves out those
    /// that change more than the bodies of functions.
    ///
    /// # Errors
    /// Returns an error if a patch doesn't apply, or if a file can't be read or written.
    pub fn holding(mut self, mutants: &[Mutant]) -> Result<Scratch, String> {
        let mut switched = Switched::default();
        let mut held = BTreeMap::new();
        for (number, mutant) in (1..).zip(mutants) {
            if switched.add(number, &changes(&self.origin, mutant)?) {
                held.insert(mutant.name.clone(), number);
            }
        }
        self.switched = switched.files(&self.origin).map_err(|error| format!("a library: {error}"))?;
        self.held = held;
        self.restore()?;
        Ok(self)
    }

    /// Returns whether each build holds this mutant.
    pub fn holds(&self, mutant: &Mutant) -> bool {
        self.held.contains_key(&mutant.name)
    }

    /// Undoes all changes. Doesn't touch unchanged files, so that they aren't compiled again.
    ///
    /// # Errors
    /// Returns an error if a file can't be read or written.
    pub fn restore(&self) -> Result<(), String> {
        if self.current().mutant.take().is_some() {
            return Ok(());
        }
        let files = sources(&self.origin)?;
        for file in &files {
            match self.switched.get(file) {
                Some(text) => self.write(file, text.as_bytes())?,
                None => self.write_original(file)?,
            }
        }
        remove_others(&self.tree, Path::new(""), &files)
    }

    fn write_original(&self, file: &Path) -> Result<(), String> {
        let from = self.origin.join(file);
        let content = std::fs::read(&from).map_err(|error| format!("{}: {error}", from.display()))?;
        self.write(file, &content)
    }

    /// Writes a file of the copy if its content differs.
    fn write(&self, file: &Path, content: &[u8]) -> Result<(), String> {
        let to = self.tree.join(file);
        if std::fs::read(&to).is_ok_and(|present| present == content) {
            return Ok(());
        }
        self.current().built.clear();
        let directory = to.parent().map_or(Ok(()), std::fs::create_dir_all);
        let written = directory.and_then(|()| std::fs::write(&to, content));
        written.map_err(|error| format!("{}: {error}", to.display()))
    }

    fn current(&self) -> std::sync::MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Applies a mutant. There must be no other changes.
    ///
    /// # Errors
    /// Returns an error if the patch doesn't apply, or if a file can't be written.
    pub fn apply(&self, mutant: &Mutant) -> Result<(), String> {
        if let Some(number) = self.held.get(&mutant.name) {
            self.current().mutant = Some(*number);
            return Ok(());
        }
        // The other packages stay as they are, so they needn't be compiled again.
        let mut own = self.switched.keys().filter(|file| Package::of(file) == mutant.package);
        own.try_for_each(|file| self.write_original(file))?;
        changes(&self.tree, mutant)?
            .iter()
            .try_for_each(|(file, _, after)| self.write(file, after.as_bytes()))
    }

    /// Builds the programs that a kind of test needs, and returns their paths.
    ///
    /// # Errors
    /// Returns the compiler's first error, or an error if the run was interrupted.
    pub fn build(&self, kind: TestKind, stop: &Stop) -> Result<Vec<PathBuf>, String> {
        let (what, programs): (&[&str], usize) = match kind {
            TestKind::Tests => (&["test", "--no-run", "-p", "raft-core", "--lib", "--test", "it"], 2),
            TestKind::Scenarios => (&["build", "-p", "raft-conformance", "--bin", "scenario"], 1),
            TestKind::Simulator => (&["build", "-p", "raft-tools", "--bin", "simulate"], 1),
        };
        let found = self.programs(what, stop)?;
        if found.len() != programs {
            return Err(format!("cargo built {} programs for the {kind}, not {programs}", found.len()));
        }
        Ok(found)
    }

    /// Builds the tests of a crate, and returns their paths.
    ///
    /// # Errors
    /// As [`build`](Scratch::build).
    pub fn build_tests(&self, package: Package, stop: &Stop) -> Result<Vec<PathBuf>, String> {
        let targets: &[&str] = match package {
            Package::Core => return self.build(TestKind::Tests, stop),
            Package::Host => &["-p", "raft-disk", "-p", "raft-driver", "--lib", "--test", "it"],
            Package::Store => &["--lib"],
        };
        let found =
            self.programs(&[&["test", "--no-run", "-p", &package.to_string()], targets].concat(), stop)?;
        if found.is_empty() {
            return Err(format!("cargo built no tests of {package}"));
        }
        Ok(found)
    }

    /// Builds the model checker and returns its path.
    ///
    /// # Errors
    /// As [`build`](Scratch::build).
    pub fn build_explorer(&self, stop: &Stop) -> Result<PathBuf, String> {
        let found = self.programs(&["build", "-p", "raft-tools", "--bin", "explore"], stop)?;
        found.into_iter().next().ok_or_else(|| "cargo built no explorer".to_owned())
    }

    /// Returns the programs that a cargo command builds. They use the mutant that was applied.
    fn programs(&self, what: &[&str], stop: &Stop) -> Result<Vec<PathBuf>, String> {
        let known = self.current().built.get(&what.join(" ")).cloned();
        let programs = match known {
            Some(programs) => programs,
            None => self.cargo(what, stop)?.output.lines().filter_map(executable).collect(),
        };
        let mut current = self.current();
        current.built.insert(what.join(" "), programs.clone());
        let Some(number) = current.mutant else { return Ok(programs) };
        let directory = self.target.join("switched").join(number.to_string());
        let linked = programs.iter().map(|program| link(program, &directory));
        linked.collect::<Result<_, _>>().map_err(|error| format!("{}: {error}", directory.display()))
    }

    fn cargo(&self, arguments: &[&str], stop: &Stop) -> Result<Finished, String> {
        let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command
            .args(arguments)
            .args(["--profile", "mutants", "--locked", "--message-format", "json"])
            .current_dir(&self.tree)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_TERM_COLOR", "never")
            .env_remove("CARGO_INCREMENTAL");
        let limits = Limits { time: BUILD_TIME, memory: BUILD_MEMORY, until: None };
        let built = child::run_limited(&mut command, limits, &self.output, stop)?;
        if !built.succeeded() {
            return Err(format!("the build fails: {}", first_error(&built.output)));
        }
        Ok(built)
    }
}

/// Links to a program from this directory, whose name tells the program which mutant to use.
fn link(program: &Path, directory: &Path) -> std::io::Result<PathBuf> {
    let link = directory.join(program.file_name().unwrap_or_default());
    std::fs::create_dir_all(directory)?;
    match std::os::unix::fs::symlink(program, &link) {
        Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(link),
    }
}

/// Returns the executable that a line of cargo's messages names.
fn executable(line: &str) -> Option<PathBuf> {
    let message: serde_json::Value = serde_json::from_str(line).ok()?;
    message.get("executable")?.as_str().map(PathBuf::from)
}

fn first_error(output: &str) -> String {
    let rendered = output.lines().filter_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        Some(message.get("message")?.get("rendered")?.as_str()?.to_owned())
    });
    let plain = output.lines().map(str::to_owned);
    let error = rendered.chain(plain).find(|text| text.trim_start().starts_with("error"));
    error.unwrap_or_else(|| "cargo printed no error".to_owned()).lines().take(6).collect::<Vec<_>>().join(" ")
}

/// Returns the files that git tracks or would track, relative to the root.
fn sources(root: &Path) -> Result<BTreeSet<PathBuf>, String> {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = Command::new("git")
        .args(list)
        .current_dir(root)
        .output()
        .map_err(|error| format!("can't run git: {error}"))?;
    if !listed.status.success() {
        return Err(format!("git ls-files: {}", String::from_utf8_lossy(&listed.stderr).trim()));
    }
    let names = listed.stdout.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    let files = names.map(|name| PathBuf::from(String::from_utf8_lossy(name).into_owned()));
    // git still lists a deleted file until the deletion is committed.
    Ok(files.filter(|file| root.join(file).is_file()).collect())
}

/// Removes all files in the directory `inside` of `tree` that aren't listed in `files`.
fn remove_others(tree: &Path, inside: &Path, files: &BTreeSet<PathBuf>) -> Result<(), String> {
    let directory = tree.join(inside);
    let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
    for entry in std::fs::read_dir(&directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = inside.join(entry.file_name());
        if entry.file_type().map_err(failed)?.is_dir() {
            remove_others(tree, &name, files)?;
        } else if !files.contains(&name) {
            std::fs::remove_file(entry.path()).map_err(failed)?;
        }
    }
    Ok(())
}

fn changes(root: &Path, mutant: &Mutant) -> Result<Vec<Changed>, String> {
    patch::changes(root, &mutant.patch).map_err(|why| format!("{}: {why}", mutant.name))
}

/// Checks that every mutant in `directory` applies to the tree at `root`.
///
/// # Errors
/// Returns a line for each mutant that doesn't apply, or the error of [`catalogue()`].
pub fn checks_out(root: &Path, directory: &Path) -> Result<(), String> {
    let wrong: Vec<String> =
        catalogue(directory)?.iter().filter_map(|mutant| changes(root, mutant).err()).collect();
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}
