//! The node's API, configuration and documents, from outside.
#![allow(clippy::unwrap_used)]

mod access;
mod admission;
mod api;
mod audit;
mod bulk;
mod calls;
mod cluster;
mod codes;
mod config;
mod console;
mod contract;
mod deadlocks;
mod door;
mod erasure;
mod escapes;
mod event_branches;
mod events;
mod fences;
mod foretold;
mod formats;
mod groups;
mod joins;
mod keys;
mod large_answers;
mod listen;
mod lock_client;
mod locks;
mod loss;
mod openapi;
mod operate;
mod ordered;
mod overview;
mod ownership;
mod pauses;
mod plans;
mod prefixes;
mod protocols;
mod proxy;
mod recovery;
mod released;
mod requests;
mod reservations;
mod responses;
mod sagas;
mod scans;
mod scopes;
mod search;
mod serve;
mod service;
mod services;
mod sessions;
mod shard;
mod shown;
mod sign_on;
mod steps;
mod timeline;
mod transactions;
mod waits;
mod workers;

/// Compares a committed page with what the code makes of it; rewrites it with `HANDFAST_BLESS=1`.
fn assert_fresh(page: &str, made: &str) {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
    if std::env::var_os("HANDFAST_BLESS").is_some() {
        std::fs::write(&path, made).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(committed == made, "docs/{page} is stale: run this test with HANDFAST_BLESS=1");
}
