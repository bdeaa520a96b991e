//! `handfast subject`.

use clap::{Args, Subcommand};

use super::{Confirm, Node};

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
        /// The reason, such as a ticket number. It is stored, so leave out personal data.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Mark the subject as forgotten even if its key was lost.
        #[arg(long)]
        anyway: bool,
        #[command(flatten)]
        confirm: Confirm,
    },
}
