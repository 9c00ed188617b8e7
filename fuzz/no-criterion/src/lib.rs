//! Empty, so that the tests needn't build criterion.
//!
//! Remove this package once porcupine-rs no longer depends on criterion.
