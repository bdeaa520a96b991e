//! The storage of a cluster: everything that a node keeps, in a replicated PostgreSQL.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! The store decides who may write; clocks decide only when to take over. Every write is a numbered
//! batch of one partition. It is accepted only in the owner's epoch and after the owner's previous
//! batch, and it is sent again until it is acknowledged. `docs/internals/cluster.md` has the format
//! and the reasons.
//!
//! All calls block. No statement needs a session, so a pooler may run in transaction mode.
#![forbid(unsafe_code)]

mod settings;
mod trouble;

mod address;
mod args;
mod clock;
mod database;
mod link;
mod schema;

mod heartbeat;
mod primary;
mod progress;
mod reader;
mod tenure;
mod writer;

mod log;

mod documents;
mod events;
mod outer_key;

mod cluster;

pub use cluster::*;
pub use schema::{FORMAT, migration_sql, schema_sql, spread_sql};
pub use settings::StoreSettings;

#[cfg(test)]
mod tests;
