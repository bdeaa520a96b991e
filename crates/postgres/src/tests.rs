//! The connections, the fences and the log, on real servers.

mod bed;

mod answers;
mod fences;
mod finished;
mod logs;
mod on_demand;
mod packs;
mod refusals;
mod replication;
