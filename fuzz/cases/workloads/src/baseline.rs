//! Compares results with the committed baseline.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

/// The tolerated increase over the baseline.
const TOLERANCE: f64 = 0.03;

/// The start of the line that names the tools of the measurement.
const HEAD: &str = "# ";

/// A single result.
pub struct Figure {
    pub name: &'static str,
    pub unit: &'static str,
    pub value: f64,
}

/// Prints the results and compares them with the baseline file `what`. Fails if a result is worse, unless the
/// baseline was measured with other tools than `with`.
///
/// With `--write` among the arguments, updates the file instead. Results of workloads that didn't run are
/// kept.
pub fn settle(what: &str, quantity: &str, with: &str, figures: &[Figure]) -> ExitCode {
    let path =
        Path::new(&from_cargo("CARGO_MANIFEST_DIR")).join("benches/baseline").join(format!("{what}.txt"));
    let (before_with, mut baseline) = read(&path);
    let mut worse = 0_u32;
    for Figure { name, unit, value } in figures {
        print!("{name:16} {value:>10.3} {quantity} per {unit}");
        match baseline.insert((*name).to_owned(), *value) {
            None => println!(", not in the baseline"),
            // Zero must stay zero. Other results may exceed the tolerance by 0.01, because they are rounded.
            Some(before) if *value > before * (1.0 + TOLERANCE) + if before > 0.0 { 0.01 } else { 0.0 } => {
                worse += 1;
                println!(": WORSE than the baseline of {before:.3}");
            }
            Some(before) if *value < before * (1.0 - TOLERANCE) - 0.01 => {
                println!(", better than the baseline of {before:.3}");
            }
            Some(_) => println!(),
        }
    }
    if env::args().any(|arg| arg == "--write") {
        let lines: String = baseline.iter().map(|(name, value)| format!("{name}\t{value:.3}\n")).collect();
        let head = if with.is_empty() { String::new() } else { format!("{HEAD}{with}\n") };
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, head + &lines).unwrap();
        return ExitCode::SUCCESS;
    }
    if before_with != with {
        println!(
            "The results aren't checked, because the baseline was measured with other tools.\n\
             baseline: {before_with}\nhere:     {with}"
        );
        return ExitCode::SUCCESS;
    }
    if worse > 0 {
        eprintln!(
            "{worse} workloads take over {} % more {quantity} than the baseline. If that is intended or due to another \
             compiler, update the baseline with `cargo bench -p {} --bench {what} -- --write`.",
            TOLERANCE * 100.0,
            from_cargo("CARGO_PKG_NAME")
        );
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn from_cargo(variable: &str) -> String {
    env::var(variable).expect("run the benchmark with `cargo bench`")
}

/// Returns the tools that the file names, and its results.
fn read(path: &PathBuf) -> (String, BTreeMap<String, f64>) {
    let text = fs::read_to_string(path).unwrap_or_default();
    let with = text.lines().find_map(|line| line.strip_prefix(HEAD)).unwrap_or_default().to_owned();
    let figure = |line: &str| {
        let (name, value) = line.split_once('\t')?;
        Some((name.to_owned(), value.parse().unwrap()))
    };
    (with, text.lines().filter_map(figure).collect())
}
