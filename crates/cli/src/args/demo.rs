//! `handfast demo`, and its parts `cluster`, `saga` and `locks`.

use std::{net::SocketAddr, path::PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use handfast_client::wire;
use handfast_example_kit::{Options, ServiceArgs};
use handfast_example_order::Play;

use super::Pair;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Demos {
    #[command(subcommand)]
    pub part: Option<DemoPart>,
    #[command(flatten)]
    pub bank: Demo,
    /// Print the address of the node's console, and run slowly until Ctrl-C, so that you can watch.
    #[arg(long, conflicts_with_all = ["transfers", "kills", "decide"])]
    pub console: bool,
    /// The loopback address of the node and its console, such as 127.0.0.1:7400. Default: a free
    /// port.
    #[arg(long, value_name = "ADDRESS:PORT", conflicts_with = "decide")]
    pub listen: Option<SocketAddr>,
}

#[derive(Subcommand)]
pub enum DemoPart {
    /// Move money between two PostgreSQL banks while the owner of a cluster of three is killed and
    /// paused, then check that no money is missing.
    Cluster(ClusterDemo),
    /// Send orders through four services while processes are killed, then check that each order is
    /// complete everywhere or undone everywhere.
    Saga(SagaDemo),
    /// Run one of these services.
    #[command(hide = true)]
    Service(ServiceArgs),
    /// Increment a number under a lock while its holders are paused and the node is killed, then
    /// check that no increment is lost.
    Locks(LocksDemo),
    /// Run one of the processes that increment it.
    #[command(hide = true)]
    Worker(WorkerArgs),
}

#[derive(Args, Clone)]
pub struct Demo {
    /// Number of transfers.
    #[arg(long, default_value_t = 2_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub transfers: u32,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub clients: u32,
    /// Number of kills.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub kills: u32,
    /// Seed of all random choices; the same seed makes the same choices.
    #[arg(long)]
    pub seed: Option<u64>,
    /// A real database instead of one of the demo's own banks, such as checking=postgres://…; give
    /// two.
    #[arg(long, value_name = "NAME=URL")]
    pub resource: Vec<Pair>,
    /// The commit protocol. With any other than `log`, the demo runs two nodes and kills one of
    /// them permanently. Then it repeats the transfers with `log`, to compare. Each run has half of
    /// the transfers.
    #[arg(long, default_value = "log", conflicts_with = "resource")]
    pub decide: Decide,
    /// Keep the directory, with the logs of all processes.
    #[arg(long)]
    pub keep: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Decide {
    /// The node's log decides.
    Log,
    /// Three-phase commit among the banks. It may split a transfer if the network is partitioned or
    /// a process is slow.
    ThreePhase,
    /// A majority of the node and its acceptors decides.
    Paxos,
}

impl Decide {
    /// The value on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::ThreePhase => "three_phase",
            Self::Paxos => "paxos",
        }
    }
}

impl From<Decide> for wire::Decide {
    fn from(decide: Decide) -> Self {
        match decide {
            Decide::Log => Self::Log,
            Decide::ThreePhase => Self::ThreePhase,
            Decide::Paxos => Self::Paxos,
        }
    }
}

#[derive(Args)]
pub struct ClusterDemo {
    /// Number of transfers.
    #[arg(long, default_value_t = 3_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub transfers: u32,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub clients: u32,
    /// How often the owner is killed.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub kills: u32,
    /// How often the owner is paused until another node has taken over.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub pauses: u32,
    /// Seed of all random choices; the same seed makes the same choices.
    #[arg(long)]
    pub seed: Option<u64>,
    /// A running PostgreSQL as the store, instead of one that the demo starts.
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// A running database as a bank, such as checking=postgres://…; give two.
    #[arg(long, value_name = "NAME=URL")]
    pub resource: Vec<Pair>,
    /// The directory with `initdb` and `postgres`, if they are not on the PATH or in a usual place.
    #[arg(long, value_name = "DIR")]
    pub postgres_dir: Option<PathBuf>,
    /// Keep the directories, with the databases and the logs of all processes.
    #[arg(long)]
    pub keep: bool,
}

#[derive(Args)]
pub struct SagaDemo {
    /// Number of orders.
    #[arg(long, default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub orders: u32,
    /// Number of concurrent callers.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub callers: u32,
    /// Number of kills: of the node, a service, or everything at once.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub kills: u32,
    /// Seed of all random choices; the same seed makes the same choices.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Keep the directory, with the databases and the logs of all processes.
    #[arg(long)]
    pub keep: bool,
}

#[derive(Args)]
pub struct LocksDemo {
    /// Number of increments.
    #[arg(long, default_value_t = 300)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub increments: u32,
    /// Number of processes that increment the number.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(2..=64))]
    pub workers: u32,
    /// How often a worker is paused for longer than its lease, while it holds the lock.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub pauses: u32,
    /// How often the node is killed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub kills: u32,
    /// Seed of all random choices; the same seed makes the same choices.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Keep the directory, with the number and the logs of all processes.
    #[arg(long)]
    pub keep: bool,
}

#[derive(Args)]
pub struct WorkerArgs {
    /// Its number in what it reports.
    #[arg(long)]
    pub name: usize,
    /// The address of the node.
    #[arg(long)]
    pub node: String,
    /// The file with the number.
    #[arg(long)]
    pub file: PathBuf,
    /// It ends when the number is this.
    #[arg(long)]
    pub until: u32,
}

/// The share of the orders that a service refuses.
const REFUSED: f64 = 0.1;

impl From<SagaDemo> for Play {
    fn from(args: SagaDemo) -> Self {
        let SagaDemo { orders, callers, kills, seed, keep } = args;
        let fail_rate = Some(REFUSED);
        let options = Options { callers, kills, fail_rate, seed, keep, ..Options::default() };
        Self { orders, options, ..Self::default() }
    }
}
