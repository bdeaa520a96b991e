//! The task `bench`: builds the programs as for production, starts private servers, and runs
//! `handfast-bench` with them.

mod outbox;
mod sdks;

use std::{fs, time::Duration};

use crate::{
    Result,
    process::{Interrupt, Stream, follow, output},
    repo,
    servers::{BROKERS, Kind, MARIADB, Options as ServerOptions, POSTGRES, Servers},
    yardsticks::Yardsticks,
};

const BUILD_WITHIN: Duration = Duration::from_secs(60 * 60);
const RUN_WITHIN: Duration = Duration::from_secs(60 * 60);

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// The benchmarks to run: databases, shards, contention, decisions, recovery, locks, keys,
    /// events, schemas, projection, backup, saga, cluster, instructions; all of them by default.
    /// `saga-systems` is the first part of saga alone, and `in-flight` the last. The parts of
    /// contention are `contention/postgres`, `/mariadb`, `/shards`, `/locks`, `/functions`,
    /// `/sagas` and `/overload`; those of cluster are `cluster/idle`, `/kill`, `/kill-sagas`,
    /// `/handover`, `/sagas` and `/scale`. `console`, `console/postgres`, `waiting`,
    /// `isolation`, `sessions` (or `sessions/postgres` and `/mysql` for open transactions, and
    /// `/go`, `/go-mysql`, `/python`, `/typescript` and `/spring` for leases) and `brokers` (or
    /// `brokers/kafka`, `/rabbitmq`, `/nats`) run only if they are named, as do `cluster/steady`,
    /// `backlog`, `labels`, `queues` (or `queues/unfilled`, `/serial`, `/memory`, `/draining`),
    /// `queues/draining-keys` and `outbox` (or `outbox/go`, `/python`, `/latency`, `/idle`,
    /// `/direct`, `/dbos`, `/draining`, `/snapshot`).
    only: Vec<String>,
    /// Rounds of each measurement; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of one round, in seconds.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// How long `cluster/idle` watches, in seconds.
    #[arg(long)]
    idle_seconds: Option<u64>,
    /// The sagas a second that each node gets in `cluster/scale`.
    #[arg(long)]
    scale_rate: Option<u32>,
    /// The sagas a second that each of the three nodes gets in `cluster/steady`.
    #[arg(long)]
    steady_rate: Option<u32>,
    /// The numbers of sagas that wait in `waiting`, with commas between them.
    #[arg(long)]
    waiting: Option<String>,
    /// The timers that are due together in `waiting`.
    #[arg(long)]
    waiting_timers: Option<usize>,
    /// The messages in the smaller and the larger backlog of `brokers`, with a comma between them.
    #[arg(long)]
    backlog: Option<String>,
    /// The numbers of runs in `backlog`, with commas between them.
    #[arg(long)]
    backlog_runs: Option<String>,
    /// The storage of `backlog`.
    #[arg(long, value_parser = ["directory", "store", "spread"])]
    backlog_on: Option<String>,
    /// The calls that wait in `backlog`; both kinds by default.
    #[arg(long, value_parser = ["deliveries", "workers"])]
    backlog_of: Option<String>,
    /// The sizes of the payloads in `backlog`, in bytes, with commas between them.
    #[arg(long)]
    backlog_payloads: Option<String>,
    /// The numbers of finished runs in `labels`, with commas between them.
    #[arg(long)]
    labels_runs: Option<String>,
    /// The storage of `labels`.
    #[arg(long, value_parser = ["directory", "store"])]
    labels_on: Option<String>,
    /// The queued runs in `queues`.
    #[arg(long)]
    queues_runs: Option<u64>,
    /// The queued runs with whose draining `queues` compares.
    #[arg(long)]
    queues_baseline_runs: Option<u64>,
    /// The storage of `queues`.
    #[arg(long, value_parser = ["directory", "store", "spread"])]
    queues_on: Option<String>,
    /// The rows of the large table in `outbox`.
    #[arg(long)]
    outbox_rows: Option<u64>,
    /// The rows of the table that `outbox` compares with that one, with direct starts and DBOS.
    #[arg(long)]
    outbox_baseline_rows: Option<u64>,
    /// The workflows in each measurement of DBOS's queue.
    #[arg(long)]
    outbox_dbos_rows: Option<u64>,
    /// The database of the table in `outbox`.
    #[arg(long, value_parser = ["postgres", "mariadb"])]
    outbox_on: Option<String>,
    /// The ways that `sessions` measures, with commas between them: hand, hand-in-turn,
    /// four-requests, two-requests, client.
    #[arg(long)]
    ways: Option<String>,
    /// The numbers of callers in `sessions`, with commas between them.
    #[arg(long)]
    callers: Option<String>,
    /// A `handfast` to measure instead of the one that is built.
    #[arg(long)]
    binary: Option<std::path::PathBuf>,
    /// A `handfast-bench` to run instead of the one that is built.
    #[arg(long)]
    bench_binary: Option<std::path::PathBuf>,
    /// An earlier `handfast`, with which `isolation`, `one-caller`, `cluster/sagas` and
    /// `cluster/steady` compare this one.
    #[arg(long)]
    earlier: Option<std::path::PathBuf>,
    /// The build to measure.
    #[arg(long, default_value = "release", value_parser = ["release", "dist"])]
    profile: String,
}

/// Runs the task.
pub fn run(options: &Options) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    let only_sdks = !options.only.is_empty() && options.only.iter().all(|name| sdks::has(name));
    if !only_sdks || options.binary.is_none() {
        build(options, &interrupt)?;
    }
    let target = repo::target_directory()?;
    let wanted = |name: &str| options.only.is_empty() || options.only.iter().any(|one| one == name);
    let yardsticks = Yardsticks::find(&target, wanted, &interrupt)?;
    let outbox_programs = outbox::install(&options.only, &target, &interrupt)?;
    let servers = Servers::start(&ServerOptions::of(kinds(options)), &interrupt)?;
    let programs = target.join(&options.profile);
    let binary = options.binary.clone().unwrap_or_else(|| programs.join("handfast"));
    sdks::run(options, &fs::canonicalize(&binary)?, &servers, &interrupt)?;
    if only_sdks {
        return Ok(());
    }
    let built = programs.join("handfast-bench");
    let mut bench = std::process::Command::new(options.bench_binary.as_ref().unwrap_or(&built));
    bench.args(&options.only).envs(servers.variables());
    bench.args(["--rounds", &options.rounds.to_string()]);
    bench.args(["--seconds", &options.seconds.to_string()]);
    bench.args(options.idle_seconds.map(|seconds| format!("--idle-seconds={seconds}")));
    bench.args(options.scale_rate.map(|rate| format!("--scale-rate={rate}")));
    bench.args(options.steady_rate.map(|rate| format!("--steady-rate={rate}")));
    bench.args(options.waiting.as_ref().map(|sagas| format!("--waiting={sagas}")));
    bench.args(options.waiting_timers.map(|timers| format!("--waiting-timers={timers}")));
    bench.args(options.backlog.as_ref().map(|messages| format!("--backlog={messages}")));
    bench.args(options.backlog_runs.as_ref().map(|runs| format!("--backlog-runs={runs}")));
    bench.args(options.backlog_on.as_ref().map(|storage| format!("--backlog-on={storage}")));
    bench.args(options.backlog_of.as_ref().map(|kind| format!("--backlog-of={kind}")));
    bench
        .args(options.backlog_payloads.as_ref().map(|sizes| format!("--backlog-payloads={sizes}")));
    bench.args(options.labels_runs.as_ref().map(|runs| format!("--labels-runs={runs}")));
    bench.args(options.labels_on.as_ref().map(|storage| format!("--labels-on={storage}")));
    bench.args(options.queues_runs.map(|runs| format!("--queues-runs={runs}")));
    bench.args(options.queues_baseline_runs.map(|runs| format!("--queues-baseline-runs={runs}")));
    bench.args(options.queues_on.as_ref().map(|storage| format!("--queues-on={storage}")));
    bench.args(options.outbox_rows.map(|rows| format!("--outbox-rows={rows}")));
    bench.args(options.outbox_baseline_rows.map(|rows| format!("--outbox-baseline-rows={rows}")));
    bench.args(options.outbox_dbos_rows.map(|rows| format!("--outbox-dbos-rows={rows}")));
    bench.args(options.outbox_on.as_ref().map(|database| format!("--outbox-on={database}")));
    bench.args(outbox_programs.map(|path| format!("--outbox-programs={}", path.display())));
    bench.args(options.ways.as_ref().map(|ways| format!("--ways={ways}")));
    bench.args(options.callers.as_ref().map(|callers| format!("--callers={callers}")));
    bench.args(options.earlier.as_ref().map(|path| format!("--earlier={}", path.display())));
    bench.arg("--binary").arg(binary).args(yardsticks.flags());
    let status = follow(&mut bench, &interrupt, RUN_WITHIN, |stream, line| match stream {
        Stream::Err => eprintln!("{line}"),
        Stream::Out => println!("{line}"),
    })?;
    if !status.success() {
        return Err("the benchmarks failed".into());
    }
    println!("{}", machine(&servers, &yardsticks)?);
    Ok(())
}

/// One after the other: in one build, the program would get the features of the benchmarks' crates.
fn build(options: &Options, interrupt: &Interrupt) -> Result<()> {
    let program = options.binary.is_none().then_some("handfast-cli");
    let bench = options.bench_binary.is_none().then_some("handfast-bench");
    for package in program.into_iter().chain(bench) {
        let mut build = repo::cargo();
        build.args(["build", "--profile", &options.profile, "--package", package]);
        if !follow(&mut build, interrupt, BUILD_WITHIN, |_, line| eprintln!("{line}"))?.success() {
            return Err(format!("{package} does not build").into());
        }
    }
    Ok(())
}

/// The servers that these benchmarks need.
fn kinds(Options { only, outbox_on, .. }: &Options) -> Vec<&'static Kind> {
    let named = |name: &str| only.iter().any(|one| one == name);
    let mut kinds = Vec::from(BROKERS);
    kinds.retain(|it| named("brokers") || named(&format!("brokers/{}", it.name.to_lowercase())));
    if only.is_empty() || only.iter().any(|one| !one.starts_with("brokers")) {
        kinds.extend([&POSTGRES; 2]);
    }
    let with_mariadb = ["contention", "contention/mariadb", "sessions", "sessions/mysql"];
    if only.is_empty()
        || with_mariadb.into_iter().any(named)
        || only.iter().any(|it| sdks::has(it))
        || outbox_on.as_deref() == Some("mariadb")
    {
        kinds.push(&MARIADB);
    }
    kinds
}

fn machine(servers: &Servers, yardsticks: &Yardsticks) -> Result<String> {
    let cores = std::thread::available_parallelism()?;
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processor.lines().find_map(|line| line.strip_prefix("model name"));
    let model = model.map_or("unknown", |line| line.trim_start_matches([':', ' ', '\t']));
    let kernel = output(std::process::Command::new("uname").args(["-sr"]))?;
    let compiler = output(std::process::Command::new("rustc").arg("--version"))?;
    let mut programs: Vec<_> = servers.0.iter().map(|server| server.version.clone()).collect();
    programs.extend(yardsticks.versions()?);
    Ok(format!(
        "Machine: {cores} cores ({model}), {}; {}; {}; every promise synced \
         (PostgreSQL `fsync = on`, SQLite `synchronous = FULL`, yardsticks `fdatasync`), \
         callers and servers on the same machine.",
        kernel.trim(),
        compiler.trim(),
        programs.join(", ")
    ))
}
