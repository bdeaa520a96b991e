//! `handfast projection`.

use clap::{Args, Subcommand};

use super::Node;

#[derive(Args)]
pub struct Projection {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: ProjectionCommand,
}

#[derive(Subcommand)]
pub enum ProjectionCommand {
    /// List projections: their position, how far they are behind, and why they fail.
    Ls,
    /// Remove a projection that runs no more from the list. Its tables stay.
    Rm {
        /// The projection.
        name: String,
    },
}
