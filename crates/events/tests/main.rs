//! The tests of the event store: the contract, damage, loss, kills.
#![allow(clippy::unwrap_used)]

mod model;
mod scratch;

mod damage;
mod engines;
mod exports;
mod items;
mod kill;
mod reclaim;
mod schedules;
mod searches;
mod tables;
