//! Tests of the public types and of the protobuf encoding.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]

mod boundaries;
mod by_hand;
mod by_hand_stored;
mod frames;
mod from_etcd;
mod garbage;
mod prost_message;
mod refusals;
mod round_trip;
mod text;
mod values;
mod zero_copy;
