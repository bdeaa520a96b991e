//! The log of Handfast.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Only the log is durable. It holds records in one order. Every machine has a stream, and every
//! record belongs to one stream. Read in this order:
//!
//! 1. [`log`]: the [`Log`] trait with the guarantees of an engine, and [`LogError`] with its
//!    errors. [`node_log`] adds what a node needs, and [`transfer`] exports and imports.
//! 2. [`journal`]: durable groups of bytes in one order. The event store uses it, too.
//! 3. [`sqlite`]: the engine of a node, made of a journal and a database that follows it. It uses
//!    [`owner`] (only one process uses the data directory), [`watermark`] (detects that a log has
//!    lost its end) and [`files`] (detects that a file was removed while it was open).
//! 4. [`memory`]: the engines of simulations, and of a node in memory.
//!
//! [`conformance`] is the suite that every engine passes. [`documents`] is the contract for small
//! values beside the logs.
//!
//! All calls block, by design: the partition that owns a log has a thread of its own. There is no
//! async code here.
#![forbid(unsafe_code)]

pub mod log;

pub mod by_name;
pub mod documents;
pub mod lanes;
pub mod node_log;
pub mod transfer;

pub mod journal;

pub mod scan;
pub mod sqlite;

pub mod memory;

pub mod conformance;

pub mod fault;
pub mod files;
pub mod filter;
pub mod owner;
pub mod varint;
pub mod watermark;

pub use documents::Documents;
pub use log::{Batch, Change, Entry, Log, LogError, Position};
pub use memory::Memory;
pub use node_log::{LogReader, NodeLog};
pub use sqlite::{Line, ListQuery, Page, Reader, Readers, Sqlite, SqliteOptions};
