//! `handfast config`: the configuration of a node.

pub(super) mod check;
mod reload;

use crate::{
    args::{Config, ConfigCommand},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(args: Config, output: &Output) -> Result<Exit, Failure> {
    match args.command {
        ConfigCommand::Reload { node, reason } => reload::run(node, &reason, output).await,
        ConfigCommand::Check(args) => check::run(args, output),
    }
}
