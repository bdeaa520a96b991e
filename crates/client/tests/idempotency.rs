//! Idempotency keys: the layer over a store in memory, and the same cases for all stores.

mod answers;
mod bodies;
mod callers;
mod kit;
mod node;
mod page;
mod plain;
mod runs;
mod same;
mod stores;
