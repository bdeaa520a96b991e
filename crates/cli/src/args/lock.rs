//! `handfast lock`.

use std::{ffi::OsString, time::Duration};

use clap::{Args, Subcommand, ValueEnum, builder::ArgPredicate};
use handfast_client::wire::{LockMode, Permits};

use super::Node;

#[derive(Args)]
pub struct Lock {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: LockCommand,
}

#[derive(Subcommand)]
pub enum LockCommand {
    /// Run a command while holding a lock. Exits with the command's status; 124 if the lock was
    /// lost, 125 if it was not acquired.
    Run(RunLocked),
    /// List the locks that are held.
    Ls {
        /// Only locks whose names begin with this.
        #[arg(default_value = "")]
        prefix: String,
        /// Only locks that somebody waits for.
        #[arg(long)]
        contended: bool,
    },
    /// Show one lock: its holders, its queue, and who held it before.
    Show {
        /// The lock's name.
        name: String,
    },
    /// Show who waits for whom.
    Waits,
    /// Take a lock away from those who hold it now.
    Release {
        /// The lock's name.
        name: String,
        /// Why; kept in the lock's history.
        #[arg(long)]
        reason: String,
        /// Only if the holder with this token still has the lock; `show` prints the token.
        #[arg(long, value_name = "TOKEN")]
        only: Option<u64>,
    },
    /// Print the guard that refuses writes of earlier holders of a lock: what to install in a
    /// database, and what to run there.
    Guard {
        /// Where the holders of the lock write.
        #[arg(long = "for", value_name = "SYSTEM")]
        system: Guarded,
    },
}

#[derive(Args)]
pub struct RunLocked {
    /// The lock's name.
    pub name: String,
    /// How long the lock stays taken if this process dies.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    pub ttl: Duration,
    /// How long to wait while others hold the lock; 0s for not at all.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = time)]
    #[arg(default_value_if("min_hold", ArgPredicate::IsPresent, "0s"))]
    pub wait: Duration,
    /// The exit status if others hold the lock. Other failures to acquire it still give 125.
    #[arg(short = 'E', long, value_name = "STATUS")]
    pub conflict_exit_code: Option<u8>,
    /// Hold the lock for at least this time, even if the command ends earlier, so that a job that
    /// starts on several hosts runs once. Makes 0s the default of --wait.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub min_hold: Option<Duration>,
    /// `exclusive`, `shared`, or permits such as `1/5`: one of five.
    #[arg(long, default_value = "exclusive", value_parser = mode)]
    pub mode: LockMode,
    /// Who holds the lock, for people and to find deadlocks; by default the host and this process.
    #[arg(long)]
    pub owner: Option<String>,
    /// The command and its arguments. HANDFAST_FENCE holds the fencing token.
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

pub(super) fn time(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|_| "give a time, such as 30s or 5m".into())
}

fn mode(text: &str) -> Result<LockMode, String> {
    let permits = || {
        let (permits, of) = text.split_once('/')?;
        Some(Permits { permits: permits.parse().ok()?, of: of.parse().ok()? })
    };
    match text {
        "exclusive" => Ok(LockMode::Exclusive),
        "shared" => Ok(LockMode::Shared),
        _ => permits()
            .map(LockMode::Permits)
            .ok_or_else(|| "give `exclusive`, `shared`, or permits such as `1/5`".into()),
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Guarded {
    #[value(alias = "postgresql")]
    Postgres,
    /// MySQL or MariaDB.
    #[value(alias = "mariadb")]
    Mysql,
    Sqlite,
    /// Redis or Valkey.
    #[value(alias = "valkey")]
    Redis,
}
