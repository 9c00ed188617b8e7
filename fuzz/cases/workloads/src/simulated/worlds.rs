//! Judges a library in worlds that nobody chose: trouble must leave no trace, and cost no more than usual.
//!
//! A seed [draws](draw) a world. A [trial] runs a library in it and takes the [measures]. The [judge] compares
//! them with those before the disturbance, and with those of other libraries, where some [designs] have their
//! price. The last [release] is compared more closely: in pairs, for each of the [kinds] of world.

pub mod command;
mod designs;
pub mod draw;
pub mod judge;
mod kinds;
mod measures;
mod release;
mod trial;
