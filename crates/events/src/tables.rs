//! An engine that keeps its events in tables: in memory, or in a database across a network.
//!
//! [`Tables`] only store and find rows. [`TableStore`] has all the rules, and shares them with the
//! [`Engine`](crate::Engine) for files. [`MemoryTables`] are the tables in memory.
//!
//! * **Writing.** The store is the tables' only owner, and has one thread that writes. It takes all
//!   waiting commands as a batch, loads their rows in one call, decides, and writes in one call. It
//!   assigns the positions, so they have no gaps. Every answer waits for that write, even an empty
//!   one, because a deposed owner would answer from old rows.
//! * **Reading.** Readers ask the tables, but see only what is acknowledged.
//! * **Cutting.** A cut hides its events at once. Each later write erases up to 1,000 of them, and
//!   the next owner goes on where this one stopped.
//! * **Failing.** A failed write ends the store, since its outcome is unknown. A failed load
//!   refuses only its batch, unless the tables have another owner.

mod batch;
mod comparison;
mod contract;
mod lists;
mod memory;
mod read;
mod recent;
mod rows;
mod store;
mod transfer;
mod writer;

pub use comparison::compare_with_engine;
pub use contract::{
    BranchRow, Changes, ERASED_CONTENT_BYTES, EventPage, EventRow, EventScan, Head, IdRow, Keys,
    Loaded, PageSize, Row, Start, StreamRow, Tables,
};
pub use memory::MemoryTables;
pub use store::TableStore;
pub use transfer::TableImport;
