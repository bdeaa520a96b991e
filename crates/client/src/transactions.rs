//! Transactions and runs of sagas: building and sending them, and their outcomes.

pub(crate) mod block;
pub(crate) mod cut;
pub(crate) mod gid;
pub(crate) mod newest_try;
pub(crate) mod open;
pub(crate) mod outcome;
pub(crate) mod params;
pub(crate) mod retries;
pub(crate) mod saga;
pub(crate) mod start;
pub(crate) mod strings;
pub(crate) mod transaction;
pub(crate) mod waiting;
