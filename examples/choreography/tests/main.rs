//! The shop, as its README runs it.
#![allow(clippy::unwrap_used)]

mod kills;
mod shop;
