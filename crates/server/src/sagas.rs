//! The stored definitions of sagas.

pub use handfast_node::sagas::{BYTES_MAX, Kept, NotDone, NotKept, Sagas};
