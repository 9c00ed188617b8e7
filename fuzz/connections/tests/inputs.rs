//! Runs the fuzz target on stable Rust.

use std::fs;
use std::panic::catch_unwind;

use raft_connections_target::run;

#[test]
fn no_input_of_the_corpus_breaks_a_guarantee() {
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/connections")).unwrap() {
        let path = file.unwrap().path();
        assert!(catch_unwind(|| run(&fs::read(&path).unwrap())).is_ok(), "{}", path.display());
    }
}

#[test]
fn no_random_input_breaks_a_guarantee() {
    let (mut answered, mut failed) = ([0; 2], Vec::new());
    for seed in 0..cases::of(300) {
        let mut data = [0; 400];
        fastrand::Rng::with_seed(seed).fill(&mut data);
        match catch_unwind(|| run(&data)) {
            Ok([first, second]) => answered = [answered[0] + first, answered[1] + second],
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "seeds {failed:?}");
    assert!(answered.iter().all(|count| *count as u64 > cases::of(300)), "{answered:?}");
}
