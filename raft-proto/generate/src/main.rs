//! Generates the Rust code of the repository's `.proto` files. Run it after you change one of them:
//!
//! ```text
//! cargo run -p raft-generate
//! ```
//!
//! With `--check`, it changes nothing, and fails if a file is out of date. The code is committed, because the
//! generators take longer to build than everything that uses their output.

mod etcd;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

/// Writes the code of a `.proto` file into a directory.
type Generator = fn(&Path) -> Result<(), Box<dyn Error>>;

/// The generated files.
const FILES: [(&str, Generator); 4] = [
    ("raft-proto/src/raftpb/generated.rs", messages),
    ("examples/templates/tonic/src/generated/peer.rs", service),
    ("examples/kv/etcd/src/messages/generated.rs", etcd::structs),
    ("examples/kv/etcd/src/json/generated.rs", etcd::tables),
];

/// Generates the types of `raft_proto::raftpb`.
fn messages(directory: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::compile(["raft.proto"], ["raft-proto/proto"])?;
    prost_build::Config::new()
        .bytes(["."])
        .btree_map(["."])
        .type_attribute(".", "#[non_exhaustive]")
        .out_dir(directory)
        .compile_fds(descriptors)?;
    Ok(fs::rename(directory.join("raftpb.rs"), directory.join("generated.rs"))?)
}

/// Generates the gRPC service of `examples/templates/tonic`, whose request embeds the types of `raftpb`. In a
/// build script of your own, leave out `out_dir`.
fn service(directory: &Path) -> Result<(), Box<dyn Error>> {
    // peer.proto imports `raft.proto`, which is part of raft-proto.
    let descriptors =
        protox::compile(["peer.proto"], ["examples/templates/tonic/proto", "raft-proto/proto"])?;
    tonic_prost_build::configure()
        .extern_path(".raftpb", "::raft_core::proto::raftpb")
        .out_dir(directory)
        .compile_fds(descriptors)?;
    Ok(())
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let only_checks = arguments == ["--check"];
    if !only_checks && !arguments.is_empty() {
        return Err("usage: cargo run -p raft-generate [-- --check]".into());
    }
    std::env::set_current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))?;
    for (path, generate) in FILES {
        let directory = tempfile::tempdir()?;
        // Only the debug format has the line of a mistake.
        generate(directory.path()).map_err(|error| format!("can't generate {path}: {error:?}"))?;
        let code = fs::read(directory.path().join(Path::new(path).file_name().unwrap_or_default()))?;
        if fs::read(path).is_ok_and(|committed| committed == code) {
            continue;
        }
        if only_checks {
            return Err(format!("{path} is out of date: run `cargo run -p raft-generate`").into());
        }
        fs::write(path, code).map_err(|error| format!("can't write {path}: {error}"))?;
        println!("wrote {path}");
    }
    Ok(())
}

fn main() -> ExitCode {
    let Err(error) = run() else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}
