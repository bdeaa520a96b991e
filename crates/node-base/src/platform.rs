//! What all features build on. Nothing here knows a feature.

pub mod backoff;
pub mod cluster;
pub mod context;
pub mod list_scans;
pub mod numbers;
pub mod operator_commands;
pub mod partition_host;
pub mod refusal_after_restore;
pub mod retry_gids;
pub mod scope;
pub mod shard_messages;
pub mod stored_texts;
pub mod tasks;
