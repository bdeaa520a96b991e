//! `handfast saga`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Node;

#[derive(Args)]
pub struct Saga {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: SagaCommand,
}

#[derive(Subcommand)]
pub enum SagaCommand {
    /// Store a definition at the node. A stored version never changes.
    Apply {
        /// YAML or JSON; `-` for stdin.
        file: PathBuf,
    },
    /// List the sagas that the node has stored.
    Ls,
    /// Show one saga: its branches, their order, and the findings of lint.
    Show {
        /// The saga's name.
        name: String,
        /// The version; by default the last.
        #[arg(long)]
        version: Option<u32>,
    },
    /// Show how many runs are at each branch now, and where the last ones failed.
    Status {
        /// The saga's name.
        name: String,
    },
    /// Report errors and warnings in a definition. This needs no node.
    Lint {
        /// YAML or JSON; `-` for stdin.
        file: PathBuf,
        /// Treat warnings as errors.
        #[arg(long)]
        strict: bool,
    },
    /// Run a saga.
    Run {
        /// The saga's name.
        name: String,
        /// The input: a JSON object, or `@` and a file that holds one.
        #[arg(long, value_name = "JSON|@FILE")]
        input: Option<String>,
        /// The transaction's name. If the command is repeated with the same name and input, the
        /// saga does not run twice.
        #[arg(long)]
        gid: Option<String>,
        /// The version; by default the last.
        #[arg(long)]
        version: Option<u32>,
        /// Wait for the outcome, for at most this many seconds; 60 without a number.
        #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
        #[arg(default_missing_value = "60")]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
        wait: Option<u64>,
    },
    /// Draw a definition, or one transaction, as SVG.
    Graph {
        /// A file with a definition, or the name of a stored saga.
        #[arg(value_name = "FILE|NAME", required_unless_present = "tx")]
        what: Option<String>,
        /// The version of the saga; by default the last.
        #[arg(long, conflicts_with = "tx")]
        version: Option<u32>,
        /// Draw this transaction instead, as it is now.
        #[arg(long, value_name = "GID", conflicts_with = "what")]
        tx: Option<String>,
        /// The file to write; stdout by default.
        #[arg(long, short, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}
