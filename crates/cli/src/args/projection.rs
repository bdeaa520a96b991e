//! `handfast projection`.

use clap::{Args, Subcommand};

use super::{Destroy, Node, WholeList};

#[derive(Args)]
pub struct Projection {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: ProjectionCommand,
}

#[derive(Subcommand)]
pub enum ProjectionCommand {
    /// List projections: their position, lag and last error.
    Ls(WholeList),
    /// Remove a stopped projection from the list. Its tables stay.
    #[command(alias = "delete")]
    Rm {
        /// The projection.
        name: String,
        #[command(flatten)]
        destroy: Destroy,
    },
}
