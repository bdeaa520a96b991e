//! Private databases and brokers, for this crate's tasks and for tests that kill them.

pub mod conda;
pub mod install;
pub mod process;
pub mod servers;

/// The result of a task. An error is shown to the user.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
