//! The arguments of `handfast loss`.

use clap::{Args, Subcommand};

use super::{Node, tx::Ended};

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
    /// Commit or roll back the prepared branches of a run whose decision may be lost, at all
    /// resources. Exits with 1 if some may be left.
    End {
        /// The id of any branch of the run, from `loss status`.
        branch: String,
        /// How they must end.
        #[arg(long)]
        outcome: Ended,
        /// What you have checked, for the node's log.
        #[arg(long)]
        reason: String,
        /// Also if a resource does not answer, and also against evidence of a commit.
        #[arg(long)]
        anyway: bool,
    },
    /// End the hold: grant locks, and run new idempotency keys and transactions again.
    Resume {
        /// What you have checked, for the node's log.
        #[arg(long)]
        reason: String,
    },
}
