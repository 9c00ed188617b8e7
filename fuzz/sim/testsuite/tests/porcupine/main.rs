//! Run these tests with `.ci/run porcupine`, which builds the server for them.

mod simulated;
mod torture;
