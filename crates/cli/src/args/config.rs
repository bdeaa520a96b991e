//! The arguments of `handfast config`.

use clap::{Args, Subcommand};

use super::Serve;

#[derive(Args)]
pub struct Config {
    #[command(subcommand)]
    pub command: ConfigCommand,
}

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Find the errors that `serve` would find with the same flags, file and variables. Opens no
    /// port, no connection and no data directory. Exits with 1 if there are errors.
    Check(Serve),
    /// Make a running node read its configuration again: tokens, the certificate, headers and new
    /// resources. Names the changes that need a restart. Exits with 1 if the files are wrong.
    Reload {
        #[command(flatten)]
        node: super::Node,
        #[command(flatten)]
        reason: super::Reason,
    },
}
