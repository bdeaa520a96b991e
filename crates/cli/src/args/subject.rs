//! `handfast subject`.

use clap::{Args, Subcommand};

use super::Node;

#[derive(Args)]
pub struct Subject {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: SubjectCommand,
}

#[derive(Subcommand)]
pub enum SubjectCommand {
    /// Show whether a subject has a key, and when it was forgotten.
    Show {
        /// The subject, as events name it in `personal`.
        name: String,
    },
    /// Destroy the key of a subject, so that nobody can read its personal data. Cannot be undone.
    Forget {
        /// The subject, as events name it in `personal`.
        name: String,
        /// Why, such as the number of the request. It is kept: write no personal data.
        #[arg(long)]
        reason: String,
        /// Also if the node has no key for it, because the key was lost.
        #[arg(long)]
        anyway: bool,
    },
}
