//! What all features build on. Nothing here knows a feature.

pub(crate) mod backoff;
pub(crate) mod cluster;
pub mod context;
pub(crate) mod list_scans;
pub(crate) mod numbers;
pub mod operator_commands;
pub mod partition_host;
pub(crate) mod refusal_after_restore;
pub(crate) mod retry_gids;
pub mod scope;
pub mod shard_messages;
pub(crate) mod stored_texts;
pub mod tasks;
