//! The event store of Handfast: facts in one order, that take part in transactions.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Read in this order:
//!
//! 1. [`store`]: the contract, with everything that an engine promises, and [`query`] and
//!    [`limits`], which belong to it.
//! 2. [`engine`]: the engine of a node. It is made of a [`journal`], which
//!    holds the events and knows nothing of them, and an [`index`], which finds them.
//! 3. [`conformance`]: the suite that every engine passes.
//!
//! Calls block, and there is no async code here. Appends are answered by a callback.
#![forbid(unsafe_code)]

pub mod store;

pub mod node_store;
pub mod transfer;

pub mod limits;
pub mod query;

pub mod conformance;

pub mod engine;
pub mod index;
pub mod record;

pub mod tables;

pub use engine::Engine;
use handfast_log::{fault, journal, varint};
pub use node_store::NodeStore;
pub use store::Store;
