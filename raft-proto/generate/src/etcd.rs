//! Generates the structs of raft-etcd and the tables of their JSON form.
//!
//! prost-build can't generate these structs: it puts nested types into modules, turns `peerURLs` into
//! `peer_ur_ls`, and escapes the links in comments.

mod structs;
mod tables;

use std::error::Error;
use std::fs;
use std::path::Path;

use protox::Compiler;
use protox::prost_reflect::FileDescriptor;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const HEADER: &str = "// This file is @generated from proto/etcd.proto by `cargo run -p raft-generate`.\n";

/// Generates the messages and enums.
pub(crate) fn structs(directory: &Path) -> Outcome {
    Ok(fs::write(directory.join("generated.rs"), HEADER.to_owned() + &structs::code(&compile()?)?)?)
}

/// Generates the list of calls, and the JSON fields of their messages.
pub(crate) fn tables(directory: &Path) -> Outcome {
    Ok(fs::write(directory.join("generated.rs"), HEADER.to_owned() + &tables::code(&compile()?)?)?)
}

fn compile() -> Outcome<FileDescriptor> {
    let mut compiler = Compiler::new(["examples/kv/etcd/proto"])?;
    compiler.include_source_info(true).open_file("etcd.proto")?;
    Ok(compiler.descriptor_pool().get_file_by_name("etcd.proto").ok_or("etcd.proto is missing")?)
}

/// Converts `peerURLs` to `peer_urls`, and `KeyValue` to `key_value`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    let mut after_lowercase = false;
    for letter in name.chars() {
        if after_lowercase && letter.is_ascii_uppercase() {
            snake.push('_');
        }
        after_lowercase = letter.is_ascii_lowercase();
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

/// Converts `NOT_EQUAL` to `NotEqual`, and `request_put` to `RequestPut`.
fn pascal_case(name: &str) -> String {
    let snake = snake_case(name);
    let words = snake.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_ascii_uppercase() + rest).collect()
}
