//! Tests of the store on real servers.
#![allow(clippy::unwrap_used)]

mod cluster;
