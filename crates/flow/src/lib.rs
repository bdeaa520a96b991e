//! Flows: what must follow what among the events of services that have no orchestrator.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Everything is pure. [`parse`] and [`lint`] read and check a definition. A [`Run`] holds the
//! events that share a correlation id, and [`RunMachine`] decides what becomes of it. [`mermaid`]
//! draws for people.
//!
//! Where a run stands follows from the set of its events, in whatever order and however often they
//! arrive. There are three exceptions: a deadline that passes between two events, an event of a
//! type that the flow does not name and that arrives before all others, and the events beyond
//! [`EVENTS_MAX`].

mod causes;
mod definition;
mod draw;
mod index;
mod judge;
mod lint;
mod machine;
mod run;
mod view;

pub use definition::{Rules, names, parse, types};
pub use draw::{mermaid, mermaid_of_run};
pub use lint::lint;
pub use machine::{Action, Effect, Input, Record, Retry, RunMachine};
pub use run::{Event, Run, Standing};

/// Most types that a definition names.
pub const TYPES_MAX: usize = 100;
/// Longest definition, in bytes of JSON. The log keeps it with every run.
pub const DEFINITION_BYTES_MAX: usize = 64 * 1024;
/// Most events that a run keeps, whatever their types. It counts further ones, and keeps only
/// those that it may wait for, so that it does not become overdue for lack of room.
pub const EVENTS_MAX: usize = 1000;
/// Longest correlation id, in bytes.
pub const CORRELATION_BYTES_MAX: usize = 200;
/// Longest type, id or source that is kept as it is, in bytes.
pub const TEXT_BYTES_MAX: usize = 256;
/// Most events that a view lists as concurrent with one event: the first ones.
pub const CONCURRENT_MAX: usize = 20;
/// Most open expectations that a view lists: those that are due first.
pub const EXPECTED_MAX: usize = 100;
