//! The adapters on real servers. `HANDFAST_TEST_POSTGRES` (two addresses, separated by a comma)
//! and `HANDFAST_TEST_MYSQL` (one) say where they are; `cargo xtask test` starts them.
#![allow(clippy::unwrap_used, missing_docs)]

mod certificates;
mod conformance;
mod http;
mod mysql;
mod postgres;
mod service;
mod sessions;
mod steps;
mod waits;
