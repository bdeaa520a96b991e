//! The tests of the runtime: partition, driver, callers, death.
#![allow(clippy::unwrap_used)]

mod counter;

mod blocks;
mod callers;
mod driver;
mod ending;
mod kill;
mod misfits;
mod partition;
mod timers;
