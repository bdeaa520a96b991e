//! `handfast outbox`.

use clap::{Args, Subcommand, ValueEnum};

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
}

#[derive(Clone, Copy, ValueEnum)]
pub enum OutboxDatabase {
    #[value(alias = "postgresql")]
    Postgres,
    /// MySQL or MariaDB.
    #[value(alias = "mariadb")]
    Mysql,
}
