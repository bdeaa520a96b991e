//! `handfast barrier`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueEnum};

use super::{Destroy, Node, duration};

#[derive(Args)]
pub struct Barrier {
    #[command(subcommand)]
    pub command: BarrierCommand,
}

#[derive(Subcommand)]
pub enum BarrierCommand {
    /// Print the SQL that creates the barrier's table if it does not exist.
    Schema {
        /// The service's database.
        #[arg(long = "for", value_name = "DATABASE")]
        database: Database,
    },
    /// Delete old rows from the barrier's table, except those that the node's runs still need.
    #[command(mut_arg("reason", |arg| arg.help("The reason; printed with the result")))]
    Prune(Prune),
}

#[derive(Args)]
pub struct Prune {
    /// The service's database: postgres://…, mysql://…, a SQLite file, or a resource in --config.
    pub database: String,
    /// Delete rows that have had no call for this long, such as 30d. It must be longer than the age
    /// of any backup of the node that you may restore.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub older_than: Duration,
    /// Ask no node, and accept less than 14d. Once its row is deleted, a late call counts as the
    /// first one, and an undo does nothing.
    #[arg(long)]
    pub anyway: bool,
    /// A TOML file of settings, with the address, password and TLS settings of the resource.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub destroy: Destroy,
    #[command(flatten)]
    pub node: Node,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Database {
    #[value(alias = "postgresql")]
    Postgres,
    /// MySQL or MariaDB.
    #[value(alias = "mariadb")]
    Mysql,
    Sqlite,
}
