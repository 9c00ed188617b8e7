//! Reads the patches and their headers.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use super::TestKind;

/// The severity of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Committed data is lost, two nodes lead, or state machines differ.
    S0,
    /// A read is stale, a write is acknowledged too early, or an invariant is broken that is one step from
    /// S0.
    S1,
    /// The cluster makes no progress, forever.
    S2,
    /// Valid input causes a panic.
    S3,
    /// Memory or work is wasted, or the cluster makes no progress for a while.
    S4,
}

impl Severity {
    /// Returns the severity with this name.
    pub fn named(name: &str) -> Option<Severity> {
        [Severity::S0, Severity::S1, Severity::S2, Severity::S3, Severity::S4]
            .into_iter()
            .find(|severity| severity.to_string() == name)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The crate whose own tests must notice a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Package {
    /// raft-core. The scripts and the simulator test it, too.
    Core,
    /// raft-host, the runtime, together with raft-driver and raft-disk.
    Host,
    /// raft-kv-store, the state machine of raft-kv.
    Store,
}

impl Package {
    /// Returns the crate that a patch of this file is meant for.
    pub(crate) fn of(file: &Path) -> Package {
        if file.starts_with("examples/runtime") {
            Package::Host
        } else if file.starts_with("examples/kv/store") {
            Package::Store
        } else {
            Package::Core
        }
    }
}

impl fmt::Display for Package {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Package::Core => "raft-core",
            Package::Host => "raft-host",
            Package::Store => "raft-kv-store",
        })
    }
}

/// A patch that puts a fault into a crate, and its header.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The name. The patch is `NAME.patch`.
    pub name: String,
    /// The number of the fault in `fuzz/mutants/BUGS.md`, or "own".
    pub number: String,
    /// The severity.
    pub severity: Severity,
    /// The area it concerns, in two letters that `fuzz/mutants/README.md` explains.
    pub class: String,
    /// The rule that the fault breaks.
    pub breaks: String,
    /// The crate that has the fault. It follows from the files that the patch changes.
    pub package: Package,
    /// The only kind of test that can notice the fault, if it isn't in the core.
    pub only: Option<TestKind>,
    /// The reason why no test can notice the fault, if that is so.
    pub explained: Option<String>,
    /// The path of the patch.
    pub patch: PathBuf,
}

impl Mutant {
    /// Returns whether this kind of test can notice the fault.
    pub fn is_for(&self, kind: TestKind) -> bool {
        self.only.is_none_or(|only| only == kind)
    }
}

/// Returns all mutants in a directory, sorted by name.
///
/// # Errors
/// Returns an error if a file can't be read, if a header lacks a field or has an invalid one, or if a patch
/// changes several crates.
pub fn catalogue(directory: &Path) -> Result<Vec<Mutant>, String> {
    let unreadable = |error: std::io::Error| format!("{}: {error}", directory.display());
    let mut mutants = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        if path.extension().is_some_and(|extension| extension == "patch") {
            mutants.push(read(path)?);
        }
    }
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(mutants)
}

fn read(patch: PathBuf) -> Result<Mutant, String> {
    let wrong = |what: &str| format!("{}: {what}", patch.display());
    let text = std::fs::read_to_string(&patch).map_err(|error| wrong(&error.to_string()))?;
    let head: Vec<&str> = text.lines().take_while(|line| !line.starts_with("--- ")).collect();
    let field = |name: &str| {
        let at = head.iter().position(|line| line.split_once(':').is_some_and(|(key, _)| key == name))?;
        let (_, first) = head[at].split_once(':')?;
        let rest = head[at + 1..].iter().take_while(|line| line.starts_with("  "));
        Some(rest.fold(first.trim().to_owned(), |all, line| format!("{all} {}", line.trim())))
    };
    let needed =
        |name: &str| field(name).ok_or_else(|| wrong(&format!("'{name}:' is missing in the header")));
    let only = match field("only") {
        None => None,
        Some(kind) => Some(
            TestKind::named(&kind).ok_or_else(|| wrong("'only:' must be tests, scenarios or simulator"))?,
        ),
    };
    let files = text.lines().filter_map(|line| line.strip_prefix("+++ b/"));
    let mut packages = files.map(|file| Package::of(Path::new(file)));
    let package = packages.next().unwrap_or(Package::Core);
    if packages.any(|other| other != package) {
        return Err(wrong("the patch changes several crates: split it"));
    }
    let only = match (package, only) {
        (Package::Core, only) => only,
        (_, None | Some(TestKind::Tests)) => Some(TestKind::Tests),
        (_, Some(kind)) => return Err(wrong(&format!("'only: {kind}' can't notice a fault in {package}"))),
    };
    Ok(Mutant {
        name: patch.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        number: needed("number")?,
        severity: Severity::named(&needed("severity")?)
            .ok_or_else(|| wrong("'severity:' must be S0 to S4"))?,
        class: needed("class")?,
        breaks: needed("breaks")?,
        package,
        only,
        explained: field("explained"),
        patch,
    })
}

/// Returns the mutants as a Markdown table.
pub fn listing(mutants: &[Mutant]) -> String {
    let mut table =
        "| mutant | number | severity | class | the rule that it breaks |\n|---|---|---|---|---|\n"
            .to_owned();
    for Mutant { name, number, severity, class, breaks, .. } in mutants {
        let _ = writeln!(table, "| `{name}` | {number} | {severity} | {class} | {breaks} |");
    }
    table
}
