//! `handfast cluster` and `handfast store`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Node, Pair, Reason};

#[derive(Args)]
pub struct Cluster {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Show the nodes, the owner and the store. Exits with 1 if there is no owner, a share has no
    /// living node, or the store cannot be written.
    Status,
    /// Make a standby the owner. Requests wait meanwhile, and the old owner becomes a standby.
    Handover(Reason),
    /// Spread transactions and idempotency keys over all nodes. Requests wait meanwhile. This
    /// changes the format of the store, and cannot be undone.
    Spread(Reason),
}

#[derive(Args)]
pub struct Store {
    #[command(subcommand)]
    pub command: StoreCommand,
}

#[derive(Subcommand)]
pub enum StoreCommand {
    /// Print the SQL that creates a store's tables, for a role that may not create them itself.
    Schema {
        /// The schema, as in the setting store.schema.
        #[arg(long, value_name = "NAME", default_value = "handfast")]
        schema: String,
        /// Print instead the SQL that does what `handfast cluster spread` does.
        #[arg(long)]
        spread: bool,
        /// Print instead the SQL that migrates a store of version 0.5.0 or earlier.
        #[arg(long, conflicts_with = "spread")]
        migrate: bool,
    },
}

/// A store, for commands that use it without a node.
#[derive(Args)]
pub struct StoreAt {
    /// The store of a cluster: postgres://user@host/database.
    #[arg(id = "store", long = "store", value_name = "URL")]
    pub url: Option<String>,
    /// A node's TOML file of settings. The store's settings are read from it.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// A setting of the store, such as store.durability=single; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<Pair>,
}
