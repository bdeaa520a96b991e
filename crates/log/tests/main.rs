//! The tests of the log: engines, damage, loss.
#![allow(clippy::unwrap_used)]

mod scratch;

mod damage;
mod engines;
mod erasing;
mod following;
mod opening;
mod reader;
mod running;
mod shares;
mod transfer;
