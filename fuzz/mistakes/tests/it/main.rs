//! Tests the kit for event loops: it names each mistake, and raises no alarm without one.

mod planted;
mod separate_files;
