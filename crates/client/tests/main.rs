//! The client against a scripted node; the barrier, fences and locks on real servers.
#![allow(clippy::unwrap_used)]

mod addresses;
mod ask;
mod barrier;
mod block;
mod consumer;
mod decider;
mod event;
mod fence;
mod idempotency;
mod in_process;
mod join;
mod leases;
mod lock;
mod lock_systems;
mod logs;
mod open;
mod outage;
mod outbox;
mod page;
mod participant;
mod projection;
mod queue;
mod reset;
mod run;
mod saga;
mod script;
#[cfg(unix)]
mod shutdown;
mod signature;
mod sql_pages;
mod strings;
mod template;
mod testing;
mod waiting;
mod worker;
