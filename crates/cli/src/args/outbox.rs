//! `handfast outbox`.

use clap::{Args, Subcommand, ValueEnum};

use super::{Confirm, Node};

#[derive(Args)]
pub struct Outbox {
    #[command(subcommand)]
    pub command: OutboxCommand,
}

#[derive(Subcommand)]
pub enum OutboxCommand {
    /// Print the SQL that creates the outbox's tables if they do not exist.
    Schema {
        /// The application's database.
        #[arg(long = "for", value_name = "DATABASE")]
        database: OutboxDatabase,
    },
    /// Drop a row that is stuck, so that it never takes effect.
    #[command(alias = "delete")]
    Rm {
        #[command(flatten)]
        node: Node,
        /// The gid of the transaction that keeps the row.
        gid: String,
        /// Why, such as "refunded by hand"; kept in the log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub enum OutboxDatabase {
    #[value(alias = "postgresql")]
    Postgres,
    /// MySQL or MariaDB.
    #[value(alias = "mariadb")]
    Mysql,
}
