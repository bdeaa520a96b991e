//! The requests of operators: commands for transactions, and the state of a node or a cluster.

pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod erase;
pub(crate) mod operate;
pub(crate) mod overview;
pub(crate) mod search;
mod suspensions;
