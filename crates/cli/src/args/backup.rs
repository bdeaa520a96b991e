//! `handfast backup` and `handfast restore`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use super::{Node, Reason, StoreAt};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group(ArgGroup::new("stopped").args(["data_dir", "store"])), group(store_settings()))]
pub struct Backup {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    /// The file to write; `-` is stdout.
    #[arg(required = true)]
    pub file: Option<PathBuf>,
    /// Write the keys of subjects to this file instead, so that they can expire sooner.
    #[arg(long, value_name = "FILE")]
    pub keys_file: Option<PathBuf>,
    /// Keep the keys of subjects in the backup: its restore brings back whom you forget later.
    #[arg(long, conflicts_with_all = ["keys_file", "only_keys"])]
    pub with_keys: bool,
    /// Write only the keys of subjects: a newer file of keys for earlier backups.
    #[arg(long, conflicts_with_all = ["keys_file", "moves"])]
    pub only_keys: bool,
    /// Replace files that exist, once the new ones are complete.
    #[arg(long)]
    pub overwrite: bool,
    /// Read the data directory of a stopped node or proxy, instead of asking a running one.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub store: StoreAt,
    /// Move the stopped node or cluster: it refuses to start from now on, and the file restores
    /// without a loss.
    #[arg(long = "move", requires = "stopped")]
    pub moves: bool,
    #[command(flatten)]
    pub node: Node,
    #[command(flatten)]
    pub reason: Reason,
}

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Check a backup or a file of keys without a node, and show what is in it.
    Verify {
        /// The file; `-` is stdin.
        file: PathBuf,
    },
}

#[derive(Args)]
#[command(group(ArgGroup::new("target").args(["data_dir", "store"]).required(true)))]
#[command(group(store_settings()))]
pub struct Restore {
    /// The backup; `-` is stdin.
    pub file: PathBuf,
    /// The data directory to create. It must be new or empty, or hold an unfinished restore.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub store: StoreAt,
    /// Take the keys of subjects from this file. The newest one keeps forgotten subjects forgotten.
    #[arg(long, value_name = "FILE")]
    pub keys_file: Option<PathBuf>,
    /// Accept a file of keys that is older than the backup.
    #[arg(long, requires = "keys_file")]
    pub accept_older_keys: bool,
    /// Restore no keys of subjects: events with personal data cannot be read.
    #[arg(long, conflicts_with = "keys_file")]
    pub without_keys: bool,
    /// The file is a move, and no node has run from it or from a copy: continue without a loss.
    #[arg(long = "move")]
    pub moves: bool,
    /// The file is a move, but a node may have run from it: treat the time since as a loss.
    #[arg(long, conflicts_with = "moves")]
    pub as_backup: bool,
}

/// Only `--store` chooses a store, so these flags would do nothing without it.
fn store_settings() -> ArgGroup {
    let group = ArgGroup::new("store_settings").args(["config", "set"]).multiple(true);
    group.requires("store").conflicts_with("data_dir")
}
