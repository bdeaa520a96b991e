//! `handfast lock`.

use std::{ffi::OsString, time::Duration};

use clap::{Args, Subcommand, ValueEnum};
use handfast_client::wire::{LockMode, Permits};

use super::{Confirm, Limit, Node, Wait, common::unlimited, duration};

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
    #[command(mut_arg("limit", unlimited))]
    Ls {
        /// Only locks whose names begin with this.
        #[arg(default_value = "")]
        prefix: String,
        /// Only locks that have waiters.
        #[arg(long)]
        contended: bool,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show one lock: its holders, its queue, and its earlier holders.
    Show {
        /// The lock's name.
        name: String,
    },
    /// Show each waiter, with the holders that block it.
    Waits,
    /// Release a lock by force, for all its current holders.
    Release {
        /// The lock's name.
        name: String,
        /// The reason; kept in the lock's history.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Only if the holder with this token still has the lock; `show` prints the token.
        #[arg(long, value_name = "TOKEN")]
        only: Option<u64>,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Print the guard that makes a database refuse writes from earlier holders of a lock: its
    /// setup, and the statement for each write.
    Guard {
        /// The database to which the holders write.
        #[arg(long = "for", value_name = "SYSTEM")]
        system: Guarded,
    },
}

#[derive(Args)]
#[command(mut_arg("wait", |arg| arg.help(
    "How long to wait while others hold the lock: 10m by default, 0s for not at all"
)))]
pub struct RunLocked {
    /// The lock's name.
    pub name: String,
    /// How long the lock stays taken if this process dies.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    pub ttl: Duration,
    #[command(flatten)]
    pub wait: Wait,
    /// The exit status if others hold the lock. Other failures to acquire it still give 125.
    #[arg(short = 'E', long, value_name = "STATUS")]
    pub conflict_exit_code: Option<u8>,
    /// Hold the lock for at least this time, even if the command ends earlier, so that a job that
    /// starts on several hosts runs once. Makes 0s the default of --wait.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub min_hold: Option<Duration>,
    /// `exclusive`, `shared`, or permits such as `1/5`: one of five.
    #[arg(long, default_value = "exclusive", value_parser = mode)]
    pub mode: LockMode,
    /// The holder's name, for lists and deadlock detection; by default the host and this process.
    #[arg(long)]
    pub owner: Option<String>,
    /// The command and its arguments. HANDFAST_FENCE holds the fencing token.
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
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
