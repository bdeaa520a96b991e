//! Benchmarks. Each measures Handfast and a yardstick side by side, checks that the work was really
//! done, and reports medians of several rounds and their ratio.
//!
//! `cargo xtask bench` runs it: it builds the binary for production and starts the databases.

mod backlog;
mod backup;
mod bank;
mod brokers;
mod cluster;
mod console;
mod contention;
mod databases;
mod decisions;
mod events;
mod grpc;
mod instructions;
mod isolation;
mod keys;
mod labels;
mod link;
mod locks;
mod node;
mod orders;
mod outbox;
mod queues;
mod recovery;
mod saga;
mod sessions;
mod shards;
mod site;
mod waiting;

use std::path::PathBuf;

use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;

/// The same allocator as in the measured program. The processor time that it saves in the callers
/// and their service is left for that program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The result of a benchmark. An error is shown to the user.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Parser)]
struct Args {
    /// The benchmarks to run: databases, shards, contention, decisions, recovery, locks, keys,
    /// events, schemas, projection, backup, saga, cluster, instructions; all of them by default.
    /// `saga-systems` is the first part of saga alone, and `in-flight` the last. The parts of
    /// contention are `contention/postgres`, `/mariadb`, `/shards`, `/locks`, `/functions`,
    /// `/sagas` and `/overload`; those of cluster are `cluster/idle`, `/kill`, `/kill-sagas`,
    /// `/handover`, `/sagas` and `/scale`. `cluster/steady`, `one-caller`, `console`,
    /// `console/postgres`, `waiting`, `isolation`, `backlog`, `labels`, `sessions` (or
    /// `sessions/postgres`, `/mysql`) and `brokers` (or `brokers/kafka`, `/rabbitmq`, `/nats`) run
    /// only if they are named, as do `queues` and `outbox`, whose parts
    /// docs/internals/benchmarks.md lists.
    only: Vec<String>,
    /// The binary to measure.
    #[arg(long)]
    binary: PathBuf,
    /// An earlier binary, with which `isolation`, `one-caller`, `cluster/sagas` and
    /// `cluster/steady` compare.
    #[arg(long)]
    earlier: Option<PathBuf>,
    /// The audits of each kind in `isolation`.
    #[arg(long, default_value_t = 10_000)]
    audits: u32,
    /// Two PostgreSQL servers.
    #[arg(long, env = "HANDFAST_TEST_POSTGRES", value_delimiter = ',')]
    postgres: Vec<String>,
    /// A MariaDB server. `sessions` also takes MySQL.
    #[arg(long, env = "HANDFAST_TEST_MYSQL")]
    mariadb: Option<String>,
    /// A Kafka broker.
    #[arg(long, env = "HANDFAST_TEST_KAFKA")]
    kafka: Option<String>,
    /// A RabbitMQ broker.
    #[arg(long, env = "HANDFAST_TEST_RABBITMQ")]
    rabbitmq: Option<String>,
    /// A NATS server with JetStream.
    #[arg(long, env = "HANDFAST_TEST_NATS")]
    nats: Option<String>,
    /// The dtmrs program to compare sagas with.
    #[arg(long)]
    dtmrs: Option<PathBuf>,
    /// The Redis server for dtmrs.
    #[arg(long)]
    redis: Option<PathBuf>,
    /// The directory in which `crates/bench/peers` is installed and built, to compare sagas with
    /// Restate and DBOS. `node` must be on the PATH.
    #[arg(long)]
    peers: Option<PathBuf>,
    /// The etcd server to compare locks with.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The UmaDB server to compare the event store with.
    #[arg(long)]
    umadb: Option<PathBuf>,
    /// The directory of SQL files of Message DB, to compare the event store with.
    #[arg(long)]
    message_db: Option<PathBuf>,
    /// The events in the smaller and the larger store of `backup`.
    #[arg(long, value_delimiter = ',', default_value = "1000000,10000000")]
    backup_events: Vec<u64>,
    /// The messages in the smaller and the larger backlog of `brokers`.
    #[arg(long, value_delimiter = ',', default_value = "200000,1000000")]
    backlog: Vec<u64>,
    /// The finished transactions of `console`.
    #[arg(long, default_value_t = 1_000_000)]
    console_finished: usize,
    /// The open transactions of `console`.
    #[arg(long, default_value_t = 50_000)]
    console_open: usize,
    /// The numbers of sagas that wait in `waiting`.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
    waiting: Vec<usize>,
    /// The timers that are due together in `waiting`.
    #[arg(long, default_value_t = 100_000)]
    waiting_timers: usize,
    /// How long `cluster/idle` watches, in seconds. Two thirds of it should hold two removals of
    /// old heartbeats, which come every 16 s.
    #[arg(long, default_value_t = 54)]
    idle_seconds: u64,
    /// The sagas a second that each node gets in `cluster/scale`.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    scale_rate: u32,
    /// The sagas a second that each of the three nodes gets in `cluster/steady`.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u32).range(5..=100_000))]
    steady_rate: u32,
    #[command(flatten)]
    backlog_cases: backlog::Options,
    #[command(flatten)]
    labels: labels::Options,
    #[command(flatten)]
    outbox: outbox::Options,
    #[command(flatten)]
    queues: queues::Options,
    #[command(flatten)]
    sessions: sessions::Options,
    /// Rounds of each measurement; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of one round, in seconds.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
}

impl Args {
    /// Whether this part of a benchmark is named, by itself or with its benchmark.
    fn names_part(&self, benchmark: &str, part: &str) -> bool {
        self.only.iter().any(|only| only == benchmark || *only == format!("{benchmark}/{part}"))
    }
}

/// One line of the report.
pub struct Line {
    /// What was measured.
    pub what: String,
    /// Handfast's figure.
    pub ours: f64,
    /// The yardstick's figure, in the same unit.
    pub yardstick: f64,
    /// The unit, and what the yardstick is.
    pub unit: &'static str,
    /// The aim for the ratio, as text.
    pub aim: &'static str,
}

impl Line {
    /// Handfast's figure divided by the yardstick's.
    pub fn ratio(&self) -> f64 {
        self.ours / self.yardstick
    }

    /// A line that is also printed at once, for a benchmark that takes many minutes.
    fn printed(what: String, figures: [f64; 2], unit: &'static str, aim: &'static str) -> Self {
        let [ours, yardstick] = figures;
        eprintln!("{what}: {ours:.1} and {yardstick:.1} {unit}");
        Self { what, ours, yardstick, unit, aim }
    }
}

fn main() -> Result<()> {
    let args = Args::parse();
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Thousands of callers need as many connections.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let lines = measure(&args)?;
    println!("{}", table(&lines));
    Ok(())
}

/// Runs the benchmarks that are wanted.
fn measure(args: &Args) -> Result<Vec<Line>> {
    let runtime = Runtime::new()?;
    let wanted = |name: &str| args.only.is_empty() || args.only.iter().any(|only| only == name);
    let mut lines = Vec::new();
    if wanted("decisions") {
        eprintln!("decisions: the log alone …");
        lines.extend(decisions::run(args)?);
    }
    if wanted("databases") {
        eprintln!("databases: transfers between two PostgreSQL …");
        lines.extend(runtime.block_on(databases::run(args))?);
    }
    if wanted("shards") {
        eprintln!("shards: transfers between two shards …");
        lines.extend(runtime.block_on(shards::run(args))?);
    }
    if wanted("recovery") {
        eprintln!("recovery: 2,000 prepared branches, a million finished transactions …");
        lines.extend(runtime.block_on(recovery::run(args))?);
    }
    if wanted("locks") {
        eprintln!("locks: against etcd …");
        lines.extend(runtime.block_on(locks::run(args))?);
    }
    let has_part = |prefix: &str| args.only.iter().any(|only| only.starts_with(prefix));
    if wanted("contention") || has_part("contention/") {
        lines.extend(one_thread()?.block_on(contention::run(args))?);
    }
    if wanted("keys") {
        eprintln!("keys: a proxy, against a table …");
        lines.extend(one_thread()?.block_on(keys::run(args))?);
    }
    if wanted("events") {
        eprintln!("events: against UmaDB and Message DB …");
        lines.extend(one_thread()?.block_on(events::run(args))?);
    }
    if wanted("schemas") {
        eprintln!("schemas: appends with a check and without …");
        lines.extend(one_thread()?.block_on(events::schemas::run(args))?);
    }
    if wanted("projection") {
        eprintln!("projection: into PostgreSQL …");
        lines.push(one_thread()?.block_on(events::projection::run(args))?);
    }
    if wanted("backup") {
        lines.extend(runtime.block_on(backup::run(args))?);
    }
    lines.extend(measure_sagas(args, &runtime, &one_thread()?)?);
    lines.extend(measure_console(args, &one_thread()?)?);
    if wanted("cluster") || has_part("cluster/") {
        lines.extend(one_thread()?.block_on(cluster::run(args))?);
    }
    lines.extend(one_thread()?.block_on(isolation::run(args))?);
    lines.extend(one_thread()?.block_on(sessions::run(args))?);
    if wanted("instructions") {
        eprintln!("instructions: counted by callgrind …");
        lines.extend(one_thread()?.block_on(instructions::run(args))?);
    }
    Ok(lines)
}

/// One thread, so that callers and service take little processor time from what is measured.
fn one_thread() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Runs the benchmarks of sagas and their deliveries, or the parts that are named.
fn measure_sagas(args: &Args, runtime: &Runtime, one_thread: &Runtime) -> Result<Vec<Line>> {
    let named = |name: &str| args.only.iter().any(|only| only == name);
    let mut lines = Vec::new();
    if named("backlog") {
        lines.extend(one_thread.block_on(backlog::run(args))?);
    }
    if named("labels") {
        lines.extend(one_thread.block_on(labels::run(args))?);
    }
    if named("one-caller") {
        lines.push(one_thread.block_on(saga::one_caller::run(args))?);
    }
    if named("waiting") {
        lines.extend(one_thread.block_on(waiting::run(args))?);
    }
    lines.extend(one_thread.block_on(queues::run(args))?);
    lines.extend(one_thread.block_on(outbox::run(args))?);
    lines.extend(one_thread.block_on(brokers::run(args))?);
    if args.only.is_empty() || named("saga") {
        eprintln!("saga: two steps over a service, against dtmrs, Restate and DBOS …");
        lines.extend(one_thread.block_on(saga::run(args))?);
        return Ok(lines);
    }
    if named("saga-systems") {
        lines.extend(one_thread.block_on(saga::compare_systems(args))?);
    }
    if named("in-flight") {
        eprintln!("saga: in flight …");
        lines.extend(runtime.block_on(saga::in_flight(args))?);
    }
    Ok(lines)
}

/// Runs the benchmarks of the console that are named. Filling their nodes takes minutes.
fn measure_console(args: &Args, runtime: &Runtime) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for (name, in_store) in [("console", false), ("console/postgres", true)] {
        if args.only.iter().any(|only| only == name) {
            eprintln!("{name}: the pages of a full node, and open consoles …");
            lines.extend(runtime.block_on(console::run(args, in_store))?);
        }
    }
    Ok(lines)
}

fn table(lines: &[Line]) -> String {
    let mut text = String::from(
        "| what | Handfast | yardstick | unit | ratio | aim |\n|---|---:|---:|---|---:|---|\n",
    );
    for line in lines {
        text.push_str(&format!(
            "| {} | {} | {} | {} | {:.2} | {} |\n",
            line.what,
            figure(line.ours),
            figure(line.yardstick),
            line.unit,
            line.ratio(),
            line.aim
        ));
    }
    text
}

fn figure(number: f64) -> String {
    match number {
        n if n >= 100.0 => format!("{n:.0}"),
        n => format!("{n:.2}"),
    }
}

/// The median.
fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
}
