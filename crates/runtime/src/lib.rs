//! Runs any state machine over any log.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! 1. [`partition`]: machines of one kind, their log, and the turn. Step, append, sync, release.
//! 2. [`driver`]: a partition on a thread of its own, with its queues and timers.
//! 3. [`callers`]: callers that wait for the answer to a request.
//! 4. [`stop_point`]: where a test can kill the process.
//!
//! Transactions and shards run on it, but it depends on neither of them. Another kind of machine
//! needs an implementation of [`Machine`](handfast_core::machine::Machine), a log, and code that
//! carries out its effects. It works with any async runtime.
#![forbid(unsafe_code)]

pub mod callers;
mod clock;
pub mod driver;
mod inbox;
pub mod partition;
pub mod stop_point;
mod timers;
mod worker;

pub use callers::{Callers, Waiting};
pub use clock::Clock;
pub use driver::{Armed, Driver, NotTaken, Starter, TURN_MAX, now_ms};
pub use partition::{
    Addressed, Effects, GivenUp, OnChange, OnEvict, OnWake, Partition, Refused, Staged,
};
