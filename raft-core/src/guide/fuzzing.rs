//! [A durable loop]: super::durable_loop#testing-it
//! [`examples/templates/async-writer`]: crate::guide#files-in-the-repository
//! [`examples/templates/counter`]: crate::guide#files-in-the-repository
//! [`examples/templates/database`]: crate::guide#files-in-the-repository
//! [checks of your own]: super::storage#detecting-damage
//! [duty]: super::duties
//! [measurements]: crate::guide#files-in-the-repository
//! [the crashes of a real one]: super::storage#rules-for-files
//!
#![doc = include_str!("../../guide/fuzzing.md")]
