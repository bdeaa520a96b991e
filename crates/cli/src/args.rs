//! The command line.

mod audit;
mod backup;
mod barrier;
mod cluster;
mod common;
mod config;
mod cut;
#[cfg(feature = "demo")]
mod demo;
mod flow;
mod group;
mod help;
mod import;
mod init;
mod key;
mod lock;
mod loss;
pub mod notes;
mod outbox;
mod projection;
#[cfg(feature = "demos")]
mod proof;
mod proxy;
mod saga;
mod schema;
mod selection;
mod service;
mod stream;
mod subject;
#[cfg(test)]
mod tests;
mod time;
mod tx;

use std::{ffi::OsString, path::PathBuf, time::SystemTime};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

#[cfg(feature = "demo")]
pub use self::demo::{ClusterDemo, Decide, Demo, DemoPart, Demos, LocksDemo, SagaDemo, WorkerArgs};
#[cfg(feature = "demos")]
pub use self::proof::{Check, Lab, Sim, What};
use self::time::{duration, positive_duration, since};
pub use self::{
    audit::Audit,
    backup::{Backup, BackupCommand, Restore},
    barrier::{Barrier, BarrierCommand, Database, Prune},
    cluster::{Cluster, ClusterCommand, Store, StoreAt, StoreCommand},
    common::{Confirm, Destroy, Limit, Reason, Wait, WaitFor, WholeList},
    config::{Config, ConfigCommand},
    cut::Cut,
    flow::{Flow, FlowCommand, HeldActions},
    group::{CreateGroup, Group, GroupCommand},
    import::{CsvOptions, Decimal, Import, Times},
    init::{Init, Language},
    key::{Key, KeyCommand, OneKey},
    lock::{Guarded, Lock, LockCommand, RunLocked},
    loss::{Loss, LossCommand},
    outbox::{Outbox, OutboxCommand, OutboxDatabase},
    projection::{Projection, ProjectionCommand},
    proxy::Proxy,
    saga::{Saga, SagaCommand, TestSaga},
    schema::{Schema, SchemaCommand},
    selection::{StartLabels, TimeRange},
    service::{CheckCommand, CheckKey, CheckService, Checks},
    stream::{Append, Change, Retain, Stream, StreamCommand, Which},
    subject::{Subject, SubjectCommand},
    tx::{Edit, Filter, Level, NewRules, Reply, Reschedule, Restart, Told, Tx, TxCommand, Whom},
};
use crate::exit::{Exit, Failure};

/// Transactions across databases and services: all of it happens, or none of it does.
#[derive(Parser)]
#[command(name = "handfast", version = env!("HANDFAST_VERSION"))]
#[command(max_term_width = 100, subcommand_required = true)]
#[command(after_help = "Exit codes: 0 done, 1 aborted or no, 2 wrong request, 3 outcome unknown, \
                        4 node not reachable, 5 denied, 6 not found, 70 bug.")]
pub struct Cli {
    /// The command.
    #[command(subcommand)]
    pub command: Command,
    /// Print results as JSON on stdout.
    #[arg(long, global = true)]
    pub json: bool,
}

impl Cli {
    /// All commands, as the help shows them.
    pub fn tree() -> clap::Command {
        help::grouped(notes::added(Self::command()))
    }

    /// Parses a command line, which begins with the program's name.
    pub fn read(words: &[OsString]) -> Result<Self, clap::Error> {
        let parse =
            |words: &[OsString]| Self::from_arg_matches(&Self::tree().try_get_matches_from(words)?);
        parse(&common::join_wait(words)).or_else(|error| {
            // The word after `--wait` may be a saga or a file whose name looks like a duration.
            let is_named = |cli: &Self| matches!(cli.command, Command::Saga(_) | Command::Tx(_));
            parse(words).ok().filter(is_named).ok_or(error)
        })
    }
}

#[derive(Subcommand)]
pub enum Command {
    /// Run a node: the coordinator and its API.
    Serve(Serve),
    /// Write an example project, or a configuration with the SQL for its databases.
    Init(Init),
    /// Check the configuration of a node, or reload it.
    Config(Config),
    /// Run a shard: a key-value store that takes part in transactions.
    Shard(Shard),
    /// Watch transfers, orders or locks survive while processes are killed.
    ///
    /// Without a command, it moves money between two banks, and then checks that none is lost.
    #[cfg(feature = "demo")]
    Demo(Demos),
    /// Show whether everything is well, and what needs attention.
    ///
    /// Exits with 1 unless everything is well.
    Status(Node),
    /// List the workers, and the calls that wait for them.
    Workers(Node),
    /// Begin and inspect transactions, and resolve those that are stuck.
    Tx(Tx),
    /// Run a command, such as pg_dump, on one consistent cut of several databases.
    ///
    /// Exits with the command's status; 124 if the cut expired, 125 if it was not taken.
    Cut(Cut),
    /// Find a transaction, lock, key, stream, group or saga by an id or a name.
    Search(Search),
    /// List the commands that operators have given: who, when, what and why.
    Audit(Audit),
    /// Check, store, draw, run and delete saga definitions.
    Saga(Saga),
    /// Run a command under a distributed lock, and inspect locks.
    Lock(Lock),
    /// Run a proxy that adds idempotency keys to an HTTP service.
    Proxy(Proxy),
    /// Inspect idempotency keys, and release those that are stuck.
    Key(Key),
    /// Append, read, follow, import and export events, and close or delete their streams.
    Stream(Stream),
    /// Create, inspect and delete consumer groups, and retry failed events.
    Group(Group),
    /// Check and store flows, and show which event a run is missing.
    Flow(Flow),
    /// Check and register the schemas of events.
    Schema(Schema),
    /// Show how far read models lag behind the events.
    Projection(Projection),
    /// Erase a person's data from all events.
    Subject(Subject),
    /// List and check the databases, services and shards that take part.
    Resource(Resource),
    /// List what is unknown after a restore or another data loss, and resume work.
    Loss(Loss),
    /// Show the nodes of a cluster, and make a standby the owner.
    Cluster(Cluster),
    /// Print the SQL that creates a cluster's tables.
    Store(Store),
    /// Write a consistent backup of a node or a proxy, check one, or move a stopped node.
    Backup(Backup),
    /// Create a node's storage from a backup or a move.
    Restore(Restore),
    /// Simulate large random models with faults of every kind.
    #[cfg(feature = "demos")]
    Sim(Sim),
    /// Test a service, or check every schedule of a small model.
    #[cfg_attr(not(feature = "demos"), command(about = "Test a service"))]
    Check(Checks),
    /// Compare the behaviour and cost of commit protocols in virtual time.
    #[cfg(feature = "demos")]
    Lab(Lab),
    /// Print the SQL for all tables that the SDKs keep in an application's database.
    ///
    /// These are the tables of the outbox, the barrier, fences and read models. The statements
    /// create only what does not exist, so put them into a migration as they are. The tables that
    /// the node itself writes are in the SQL of `init`.
    Tables {
        /// The application's database.
        #[arg(long = "for", value_name = "DATABASE")]
        database: Database,
    },
    /// Create the table through which an application starts sagas with its own commits.
    Outbox(Outbox),
    /// Create and prune the table that protects a service from repeated and late calls.
    Barrier(Barrier),
    /// Print a script that completes commands and flags in a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command.
    #[command(hide = true)]
    Man {
        /// The directory for the pages. It is created if needed.
        dir: PathBuf,
    },
    /// Check the examples in the help, and print the page docs/reference/cli.md.
    #[command(hide = true)]
    Reference,
}

#[derive(Args)]
pub struct Search {
    #[command(flatten)]
    pub node: Node,
    /// A gid, branch id, message id, trace id or traceparent; or a name, or its beginning.
    pub text: String,
}

#[derive(Args)]
pub struct Serve {
    /// A TOML file of settings; docs/settings.md lists them all.
    #[arg(long, value_name = "FILE", env = "HANDFAST_CONFIG")]
    pub config: Option<PathBuf>,
    /// The data directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The PostgreSQL of a cluster, instead of a data directory: postgres://user@host/database.
    /// Nodes with the same store take over from each other.
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub listen: Option<String>,
    /// A database, service or shard that takes part; repeatable.
    #[arg(long, value_name = "NAME=URL")]
    pub resource: Vec<Pair>,
    /// For development: a changed saga replaces its version. It needs a loopback address, and a
    /// data directory that is new or was made with --dev.
    #[arg(long)]
    pub dev: bool,
    /// Let callers move the clock of transactions forward. For tests only.
    #[arg(long)]
    pub test_clock: bool,
    /// Any setting, such as transaction.timeout_ms=3000; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<Pair>,
}

#[derive(Args)]
pub struct Shard {
    /// The data directory.
    #[arg(long, value_name = "DIR", default_value = "./handfast-shard")]
    pub data_dir: PathBuf,
    /// The address to listen on. An address other than loopback needs --token-file.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:7500")]
    pub listen: String,
    /// The shard's name. It must be the resource's name at every node. Three-phase and Paxos commit
    /// need it.
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Another shard, to finish transactions with when their node is dead; repeatable.
    #[arg(long, value_name = "NAME=URL")]
    pub peer: Vec<Pair>,
    /// The node to ask for decisions; with CLUSTER=, only about branches of that cluster.
    /// Repeatable. URL may list the nodes of one cluster, with commas between them.
    #[arg(long, value_name = "[CLUSTER=]URL")]
    pub coordinator: Vec<String>,
    /// A file with the token that callers must send.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// The certificate and its chain, in PEM. The shard then speaks HTTPS.
    #[arg(long, value_name = "FILE", requires = "tls_key_file")]
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of the certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    pub tls_key_file: Option<PathBuf>,
    /// A PEM file of the certificate authorities for nodes and other shards, instead of the public
    /// ones.
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// A file with the token for the node; with CLUSTER=, for the node of that cluster. Repeatable.
    #[arg(long, value_name = "[CLUSTER=]FILE")]
    pub coordinator_token_file: Vec<String>,
    /// A file with the token for the other shards; with NAME=, for that shard. Repeatable.
    #[arg(long, value_name = "[NAME=]FILE")]
    pub peer_token_file: Vec<String>,
}

#[derive(Args)]
pub struct Node {
    /// The node's address; for a cluster, those of its nodes with commas between them.
    #[arg(long, global = true, value_name = "URL", env = "HANDFAST_SERVER")]
    #[arg(help_heading = "Connection")]
    #[arg(default_value = "http://127.0.0.1:7400")]
    pub server: String,
    /// A file with the token; HANDFAST_TOKEN can hold the token itself.
    #[arg(long, global = true, value_name = "FILE", env = "HANDFAST_TOKEN_FILE")]
    #[arg(help_heading = "Connection")]
    pub token_file: Option<PathBuf>,
    /// A PEM file of the certificate authorities to trust, instead of the public ones.
    #[arg(long, global = true, value_name = "FILE", env = "HANDFAST_CA_FILE")]
    #[arg(help_heading = "Connection")]
    pub ca_file: Option<PathBuf>,
}

#[derive(Args)]
pub struct Resource {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: ResourceCommand,
}

#[derive(Subcommand)]
pub enum ResourceCommand {
    /// List the resources: health, prepared branches, oldest in doubt.
    Ls(WholeList),
    /// Check whether resources can take part, and show how to correct those that cannot.
    Check {
        /// The resources; all of them by default.
        names: Vec<String>,
        #[command(flatten)]
        reason: Reason,
    },
    /// Make all steps, undos and deliveries at a resource wait, without using up their retries.
    Suspend {
        /// The resource's name.
        name: String,
        #[command(flatten)]
        reason: Reason,
    },
    /// Let the calls at a suspended resource go on.
    Resume {
        /// The resource's name.
        name: String,
        #[command(flatten)]
        reason: Reason,
    },
    /// After a fail-over or a restore, find committed branches that a database has lost, and
    /// aborted branches that it contains. Their transactions become mixed.
    Reconcile {
        /// The resource's name.
        name: String,
        /// Compare only changes since this time, such as 2026-11-21T14:40:00Z, or 2h for two hours
        /// ago.
        #[arg(long, value_name = "TIME", value_parser = since)]
        since: Option<SystemTime>,
        /// Only list the differences.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        reason: Reason,
    },
}

/// `name=value`. It is split later and not by the parser, because the parser's error messages
/// repeat the argument, and the value may hold a password.
#[derive(Clone)]
pub struct Pair(String);

impl From<String> for Pair {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl Pair {
    /// The name and the value. Neither may be empty.
    pub fn parts(self, flag: &str) -> Result<(String, String), Failure> {
        match self.0.split_once('=') {
            Some((name, value)) if !name.is_empty() && !value.is_empty() => {
                Ok((name.into(), value.into()))
            }
            _ => Err(Failure::new(Exit::Usage, format!("{flag} needs NAME=VALUE"))),
        }
    }
}
