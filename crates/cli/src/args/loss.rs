//! The arguments of `handfast loss`.

use clap::{Args, Subcommand};

use super::{Confirm, Node, tx::Ended};

#[derive(Args)]
pub struct Loss {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: LossCommand,
}

#[derive(Subcommand)]
pub enum LossCommand {
    /// List the data that may be lost. Exits with 1 while an operator must act.
    Status,
    /// Commit or roll back the prepared branches of a run whose decision may be lost, at all
    /// resources. Exits with 1 if some may be left.
    End {
        /// The id of any branch of the run, from `loss status`.
        branch: String,
        /// The outcome for all branches of the run.
        #[arg(long)]
        outcome: Ended,
        /// The reason, with the checks that you made; kept in the node's log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Proceed even if a resource does not respond, or there is evidence of a commit.
        #[arg(long)]
        anyway: bool,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// End the hold: grant locks, and run new idempotency keys and transactions again.
    Resume {
        /// The reason, with the checks that you made; kept in the node's log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// The data directory was moved: its original has not run since it was copied, and never
        /// will.
        #[arg(long)]
        moved: bool,
    },
}
