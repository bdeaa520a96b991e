//! What every part of a node builds on: its settings, its error type, the platform for tasks and
//! partitions, and the filling of templates. Nothing here knows a lock, an event or a transaction's
//! progress.
//!
//! This crate is a part of `handfast-node`, which re-exports what other programs may use.
//!
//! A module imports only those that are declared before it.

pub mod config;

pub mod problem;

pub mod platform;

pub mod template;
