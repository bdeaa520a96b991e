//! Backups, restores and moves of everything that a node of Handfast stores.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! 1. [`Cut`]: a [storage](handfast_storage::Storage) at one moment, as a stream of bytes.
//! 2. [`Reader`]: reads and checks such a stream. It [verifies](Reader::verify) it, or
//!    [copies](Reader::copy) it into [new files](NewFile).
//! 3. [`Restore`]: fills a [target](handfast_storage::Target) from it.
//! 4. [`Move`]: writes a stopped storage into a file, so that only one of the two can go on.
//!
//! Nothing here knows an engine. Calls block, and memory does not grow with the data.
#![forbid(unsafe_code)]

mod copy;
mod cut;
mod error;
mod file;
mod frame;
mod header;
mod item;
mod moving;
mod reader;
mod restore;
mod writer;

pub use cut::Cut;
pub use error::Error;
pub use file::NewFile;
pub use frame::FORMAT;
pub use header::{Count, Header, Kind};
pub use moving::{Move, unseal};
pub use reader::{Progress, Reader, Summary};
pub use restore::{Keys, Mode, Restore};
