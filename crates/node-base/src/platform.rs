//! The infrastructure on which all features of a node build: tasks, partitions, the cluster, the
//! limits of tokens, and retries. Transactions, locks, idempotency keys, events and flows all need
//! it, so it lies below them and imports none of them.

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
