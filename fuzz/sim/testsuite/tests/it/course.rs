//! The Raft tests of MIT's course 6.5840 on distributed systems, labs 3A to 3D, with a `RawNode` in each
//! server. Each test has several seeds, on simulated time. The limits on messages, bytes and time are those
//! of the course.

mod lab;
mod lab_3a;
mod lab_3b;
mod lab_3c;
mod lab_3d;
mod server;
