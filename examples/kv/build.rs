//! Tells the server whether it is optimised, so that `bench` can warn.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=RAFT_KV_OPT_LEVEL={}", std::env::var("OPT_LEVEL").unwrap_or_default());
}
