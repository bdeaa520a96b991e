//! The arguments of `handfast loss`.

use clap::{Args, Subcommand};

use super::Node;

#[derive(Args)]
pub struct Loss {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: LossCommand,
}

#[derive(Subcommand)]
pub enum LossCommand {
    /// List what the node cannot know. Exits with 1 while something waits for an operator.
    Status,
    /// End the hold: grant locks, and run new idempotency keys and transactions again.
    Resume {
        /// What you have checked, for the node's log.
        #[arg(long)]
        reason: String,
    },
}
