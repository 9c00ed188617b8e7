//! The parts of a driver.

pub(crate) mod leadership;
