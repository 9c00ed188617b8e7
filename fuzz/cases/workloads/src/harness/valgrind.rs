//! Counts the instructions of a workload. The program runs itself again under callgrind, with only this
//! workload.

use std::env;
use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, ExitCode};

use super::{Meter, Scale, Spec, Unmeasured, chosen};
use crate::baseline::{self, Figure};

const RUN: &str = "--run";

/// Callgrind counts only while this function runs. It finds the function by its name.
#[inline(never)]
fn counted_by_callgrind(part: &mut dyn FnMut()) {
    part();
}

/// Runs a part of a case, whose instructions count.
pub fn counted<T>(part: impl FnOnce() -> T) -> T {
    let (mut part, mut result) = (Some(part), None);
    counted_by_callgrind(&mut || result = part.take().map(|part| part()));
    result.unwrap()
}

/// Counts the instructions of the workloads and compares them with the baseline.
pub fn main(specs: Vec<Spec>) -> ExitCode {
    if let Some(name) = asked_for() {
        run(&specs, &name);
        return ExitCode::SUCCESS;
    }
    if !is_there() {
        println!("valgrind isn't installed: instructions are not counted");
        return ExitCode::SUCCESS;
    }
    let keep = env::var_os("CALLGRIND_OUT_DIR");
    let count = |spec: Spec| {
        let value = count(spec.name, keep.as_deref());
        Figure { name: spec.name, unit: spec.unit, value }
    };
    let figures: Vec<Figure> = chosen(specs, |spec| spec.name).into_iter().map(count).collect();
    baseline::settle("instructions", "instructions", &tools(), &figures)
}

/// Returns the tools on which the counts depend: compiler, C library (its allocator and memory functions),
/// valgrind and processor.
pub fn tools() -> String {
    let first_line = |program: &str| {
        let output = Command::new(program).arg("--version").output().ok()?;
        Some(String::from_utf8_lossy(&output.stdout).lines().next()?.trim().to_owned())
    };
    let compiler = env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let versions = [&*compiler, "ldd", "valgrind"].map(|program| first_line(program).unwrap_or_default());
    let wide = if avx2() { " with AVX2" } else { "" };
    format!("{}, {}{wide}", versions.join(", "), env::consts::ARCH)
}

#[cfg(target_arch = "x86_64")]
fn avx2() -> bool {
    std::arch::is_x86_feature_detected!("avx2")
}

#[cfg(not(target_arch = "x86_64"))]
fn avx2() -> bool {
    false
}

struct Counted;

impl Meter for Counted {
    fn measure(&mut self, part: &mut dyn FnMut()) {
        counted_by_callgrind(part);
    }
}

/// Returns whether valgrind is installed.
pub fn is_there() -> bool {
    Command::new("valgrind").arg("--version").output().is_ok_and(|output| output.status.success())
}

/// Returns the workload to run, if this program runs under valgrind.
pub fn asked_for() -> Option<String> {
    env::args().skip_while(|arg| arg != RUN).nth(1)
}

/// Runs the workload and prints the number of counted units.
pub fn run(specs: &[Spec], name: &str) {
    let spec = specs.iter().find(|spec| spec.name == name).unwrap();
    let mut workload = (spec.make)(Scale::Counted);
    workload.round(&mut Unmeasured);
    let units = workload.round(&mut Counted);
    workload.check();
    println!("{units}");
}

/// Returns the instructions per unit. Stores the whole profile in the directory `keep`, if given.
pub fn count(name: &str, keep: Option<&OsStr>) -> f64 {
    let mut profile = keep.map_or_else(|| Path::new("/dev/null").to_owned(), |dir| Path::new(dir).join(name));
    if keep.is_some() {
        profile.set_extension("callgrind");
    }
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--collect-atstart=no", "--toggle-collect=*counted_by_callgrind*"])
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(env::current_exe().unwrap())
        .args([RUN, name])
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    let (_, collected) = log.lines().find_map(|line| line.split_once("Collected : ")).unwrap();
    let units = String::from_utf8_lossy(&output.stdout);
    collected.trim().parse::<f64>().unwrap() / units.trim().parse::<f64>().unwrap()
}
