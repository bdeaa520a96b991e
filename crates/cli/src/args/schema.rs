//! `handfast schema`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Node, Reason, WholeList};

#[derive(Args)]
pub struct Schema {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: SchemaCommand,
}

#[derive(Subcommand)]
pub enum SchemaCommand {
    /// Register the new versions in files, if they are compatible.
    #[command(alias = "add")]
    Apply {
        /// JSON or YAML, each with all versions of one event type; `-` for stdin.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        reason: Reason,
    },
    /// Check files against the node's versions and events, and register nothing. Exits with 1 if
    /// one is not compatible.
    Check {
        /// JSON or YAML, each with all versions of one event type; `-` for stdin.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Without a node: only compare the versions in each file with each other.
        #[arg(long)]
        offline: bool,
    },
    /// List the event types that have a schema.
    Ls(WholeList),
    /// Print all versions of an event type, as `apply` takes them.
    Show {
        /// The event type.
        #[arg(value_name = "TYPE")]
        event_type: String,
    },
}
