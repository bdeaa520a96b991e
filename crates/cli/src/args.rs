//! The command line.

mod backup;
mod cluster;
mod cut;
#[cfg(feature = "demos")]
mod demo;
mod flow;
mod group;
mod import;
mod key;
mod lock;
mod loss;
mod projection;
#[cfg(feature = "demos")]
mod proof;
mod proxy;
mod saga;
mod schema;
mod service;
mod stream;
mod subject;
mod time;
mod tx;

use std::{path::PathBuf, time::SystemTime};

use clap::{Args, Parser, Subcommand, ValueEnum};

use self::time::since;
pub use self::{
    backup::{Backup, BackupCommand, Restore},
    cluster::{Cluster, ClusterCommand, Store, StoreAt, StoreCommand},
    cut::Cut,
    flow::{Flow, FlowCommand},
    group::{Group, GroupCommand},
    import::{CsvOptions, Decimal, Import, Times},
    key::{Key, KeyCommand, OneKey},
    lock::{Guarded, Lock, LockCommand, RunLocked},
    loss::{Loss, LossCommand},
    projection::{Projection, ProjectionCommand},
    proxy::Proxy,
    saga::{Saga, SagaCommand},
    schema::{Schema, SchemaCommand},
    service::{CheckCommand, CheckKey, CheckService, Checks},
    stream::{Append, Change, Retain, Stream, StreamCommand, Which},
    subject::{Subject, SubjectCommand},
    tx::{Edit, Level, Reply, Told, Tx, TxCommand, Wait, Whom},
};
#[cfg(feature = "demos")]
pub use self::{
    demo::{ClusterDemo, Decide, Demo, DemoPart, Demos, LocksDemo, SagaDemo, WorkerArgs},
    proof::{Check, Lab, Sim, What},
};
use crate::exit::{Exit, Failure};

/// Transactions across databases and services: all of it happens, or none of it does.
#[derive(Parser)]
#[command(name = "handfast", version = env!("HANDFAST_VERSION"))]
#[command(max_term_width = 100, subcommand_required = true)]
#[command(after_help = "Exit codes: 0 done, 1 aborted or no, 2 wrong request, 3 outcome unknown, \
                        4 node not reachable, 5 denied, 6 not found, 70 bug. See docs/cli.md.")]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
    /// Print results as JSON on stdout.
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run a node: the coordinator and its API.
    Serve(Serve),
    /// Run a shard: a key-value store that takes part in transactions.
    Shard(Shard),
    /// Move money between two banks while processes are killed, then check that none of it is lost;
    /// or send orders through services, or increment a number under a lock.
    #[cfg(feature = "demos")]
    Demo(Demos),
    /// Show whether everything is well, and what needs a person. Exits with 1 unless all is well.
    Status(Node),
    /// Begin and inspect transactions, and resolve those that are stuck.
    Tx(Tx),
    /// Run a command that reads one consistent cut of several databases, such as pg_dump. Exits
    /// with the command's status; 124 if the cut expired, 125 if it was not taken.
    Cut(Cut),
    /// Find what an id from a log belongs to: a transaction, lock, key, stream, group or saga.
    Search(Search),
    /// Check, store, draw and run saga definitions.
    Saga(Saga),
    /// Run a command under a distributed lock, and inspect locks.
    Lock(Lock),
    /// Run a proxy before an HTTP service: requests with the same idempotency key are done once.
    Proxy(Proxy),
    /// Inspect idempotency keys, and release those that are stuck.
    Key(Key),
    /// Append, read, follow, import and export events, and close or delete their streams.
    Stream(Stream),
    /// Inspect consumer groups, and have events tried again that failed.
    Group(Group),
    /// Follow choreographies: check and store flows, and show which event a run is missing.
    Flow(Flow),
    /// Check and register the schemas of events.
    Schema(Schema),
    /// Show how far read models are behind the events.
    Projection(Projection),
    /// Forget the personal data of a person in all events.
    Subject(Subject),
    /// List and check the databases, services and shards that take part.
    Resource(Resource),
    /// After a restore or another loss: list what the node cannot know, and let it resume.
    Loss(Loss),
    /// Show the nodes of a cluster, and let its owner hand over.
    Cluster(Cluster),
    /// Print the SQL for the store of a cluster.
    Store(Store),
    /// Write a consistent backup of a node or a proxy, check one, or move a stopped node.
    Backup(Backup),
    /// Make a node's storage from a backup or a move.
    Restore(Restore),
    /// Simulate: run larger models at random, with faults of every kind.
    #[cfg(feature = "demos")]
    Sim(Sim),
    /// Check every schedule of a small model; or test a service.
    #[cfg_attr(not(feature = "demos"), command(about = "Test a service"))]
    Check(Checks),
    /// Show how commit protocols behave and what they cost: experiments in virtual time, with a
    /// report.
    #[cfg(feature = "demos")]
    Lab(Lab),
    /// Print the SQL for the barrier, which protects a service from repeated, late and reordered
    /// calls.
    Barrier(Barrier),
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
    /// Instead of it, the PostgreSQL of a cluster: postgres://user@host/database. Nodes with the
    /// same store take over from each other.
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub listen: Option<String>,
    /// A database, service or shard that takes part; repeatable.
    #[arg(long, value_name = "NAME=URL")]
    pub resource: Vec<Pair>,
    /// Lets callers move the clock of transactions forward. For tests only.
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
    #[arg(default_value = "http://127.0.0.1:7400")]
    pub server: String,
    /// A file with the token; HANDFAST_TOKEN can hold the token itself.
    #[arg(long, global = true, value_name = "FILE", env = "HANDFAST_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
    /// A PEM file of the certificate authorities to trust, instead of the public ones.
    #[arg(long, global = true, value_name = "FILE", env = "HANDFAST_CA_FILE")]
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
    Ls,
    /// Check whether resources can take part, and show how to correct those that cannot.
    Check {
        /// The resources; all of them by default.
        names: Vec<String>,
    },
    /// After a fail-over or a restore, find the branches that a database has lost though they
    /// committed, or has though they were aborted. Their transactions become mixed.
    Reconcile {
        /// The resource's name.
        name: String,
        /// Compare only what changed since then: a time, such as 2026-11-21T14:40:00Z, or how long
        /// ago, such as 2h.
        #[arg(long, value_name = "TIME", value_parser = since)]
        since: Option<SystemTime>,
        /// Only list the differences.
        #[arg(long)]
        dry_run: bool,
    },
}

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
