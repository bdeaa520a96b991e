//! Sagas in workers. The conformance suite has the faults; here are Rust's types and drivers.

mod declarations;
mod isolation;
mod keys;
mod limits;
mod runs;
mod signatures;
mod values;
mod versions;
