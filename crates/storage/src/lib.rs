//! Everything that a node of Handfast stores, behind one contract.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! 1. [`Storage`]: the contract. It hands out logs, event stores and documents by name.
//! 2. [`Directory`]: a data directory. No other code knows its layout.
//! 3. [`InMemory`]: for tests; it opens in milliseconds and can be opened again.
//! 4. [`Target`]: where a restore goes.
//! 5. [`conformance`]: the suite that every storage passes.
//!
//! Calls block, and there is no async code here.
#![forbid(unsafe_code)]

pub mod conformance;
mod contract;
pub mod directory;
mod files;
mod memory;
mod moved;
mod parts;
mod spread;
mod target;

pub use contract::{
    Collection, Epochs, LogName, OpenError, Part, Storage, StoreName, check_document_name,
};
pub use directory::Directory;
pub use memory::{InMemory, Memory};
pub use moved::Moved;
pub use parts::Parts;
pub use spread::Spread;
pub use target::{DirectoryTarget, Restored, Target};
