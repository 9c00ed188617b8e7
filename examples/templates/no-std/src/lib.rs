//! Three nodes without an operating system, in WebAssembly or, with `cortex-m`, on a microcontroller.

#![no_std]

extern crate alloc;

pub mod cluster;
#[cfg(target_arch = "wasm32")]
mod wasm;
