//! Lists by label and time in a long history, and what labels cost a saga.

mod history;

use std::{path::Path, process::Command, sync::Arc, time::Instant};

use serde_json::{Value, json};

use self::history::{History, ORIGINAL, RUNS_PER_CUSTOMER};
use crate::{
    Args, Line, Result,
    cluster::Store,
    median,
    node::{self, Process, free_port},
    saga::{
        CLIENTS, Connection, Load, Pace, Service, WARM_UP_SECONDS,
        stored::{LABELLED, PLAIN, customer, input},
    },
};

const PAGE_LINES: usize = 50;
/// How often each page is read; the median counts.
const READS: usize = 31;

/// The cases to measure.
#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// The numbers of finished runs in `labels`. The first one is the yardstick of the others.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
    labels_runs: Vec<usize>,
    /// The storage of `labels`.
    #[arg(long, value_enum, default_value = "directory")]
    labels_on: Storage,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Storage {
    Directory,
    Store,
}

/// All measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let original = node::directory()?;
    run_original(args, original.path()).await?;
    let store = (args.labels.labels_on == Storage::Store).then(Store::start).transpose()?;
    let mut lines = Vec::new();
    let mut first_pages = None;
    for &runs in &args.labels.labels_runs {
        eprintln!("labels: {runs} finished runs …");
        let temporary = node::directory()?;
        let directory = temporary.path();
        let history = History::write(&original.path().join("node"), &directory.join("node"), runs)?;
        let storage = match &store {
            Some(store) => move_into(args, directory, store).await?,
            None => "--data-dir=node".into(),
        };
        let service = Service::start(CLIENTS)?;
        let node = start(args, directory, &storage, &service).await?;
        let pages = pages_ms(&node, &history).await?;
        let yardsticks = first_pages.get_or_insert_with(|| pages.clone());
        lines.extend(pages.iter().zip(yardsticks).map(|((what, ours), (_, yardstick))| Line {
            what: format!("{runs} runs: the first page for {what}"),
            ours: *ours,
            yardstick: *yardstick,
            unit: "ms, against the first size",
            aim: "1; 3 at most",
        }));
        let [ours, yardstick] = rates(args, &node, &service).await?;
        lines.push(Line {
            what: format!("{runs} runs: sagas with two labels"),
            ours,
            yardstick,
            unit: "a second, against none",
            aim: "0.95; 0.8 at least",
        });
    }
    Ok(lines)
}

/// Leaves a data directory with the one run that a history is made of.
async fn run_original(args: &Args, directory: &Path) -> Result<()> {
    let service = Service::start(0)?;
    let node = start(args, directory, "--data-dir=node", &service).await?;
    let body = json!({ "gid": ORIGINAL, "ack": "applied", "input": input(ORIGINAL) });
    Connection::open(node.port).await?.post(LABELLED.ask().path, body.to_string()).await?;
    node.terminate().await
}

/// Moves the data directory into an empty store, and returns the flag that names it.
async fn move_into(args: &Args, directory: &Path, store: &Store) -> Result<String> {
    let url = store.empty_database().await?;
    let flag = format!("--store={url}");
    for (command, storage) in [("backup", "--data-dir=node"), ("restore", flag.as_str())] {
        let mut program = Command::new(args.binary.canonicalize()?);
        program.args([command, "history.move", "--move", storage]).current_dir(directory);
        let output = program.output()?;
        if !output.status.success() {
            return Err(format!("{command}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
    }
    // Otherwise the server would do this during the measurement.
    crate::link::connect(&url).await?.batch_execute("VACUUM ANALYZE").await?;
    Ok(flag)
}

/// Starts a node with two sagas that differ only in their labels.
async fn start(args: &Args, directory: &Path, storage: &str, service: &Service) -> Result<Process> {
    let port = free_port()?;
    let mut program = Command::new(args.binary.canonicalize()?);
    program.args(["serve", storage, "--listen", &format!("127.0.0.1:{port}")]);
    program.args(["--resource", &service.resource()]).current_dir(directory);
    let node = Process::ready(&mut program, port).await?;
    LABELLED.store(port).await?;
    PLAIN.store(port).await?;
    Ok(node)
}

/// The time of each kind of page. A page with the wrong number of lines ends the benchmark.
async fn pages_ms(node: &Process, history: &History) -> Result<Vec<(&'static str, f64)>> {
    let old_range = format!("since_ms={}&until_ms={}", history.time_ms(0.1), history.time_ms(0.2));
    let mut connection = Connection::open(node.port).await?;
    let mut pages = Vec::new();
    for (what, query, expected) in [
        ("a rare label", format!("label=customer%3D{}", customer(1)), RUNS_PER_CUSTOMER),
        ("a common label", "label=shop%3Dnorth".into(), PAGE_LINES),
        ("a recent range", format!("since_ms={}", history.time_ms(0.9)), PAGE_LINES),
        ("an old range", old_range, PAGE_LINES),
    ] {
        let path = format!("/v1/transactions?limit={PAGE_LINES}&{query}");
        let mut times_ms = Vec::new();
        for _ in 0..READS {
            let began = Instant::now();
            let body = connection.get(&path).await?;
            times_ms.push(began.elapsed().as_secs_f64() * 1e3);
            let page: Value = serde_json::from_slice(&body)?;
            let found = page["transactions"].as_array().map_or(0, Vec::len);
            if found != expected {
                return Err(format!("the page for {what} has {found} lines, not {expected}").into());
            }
        }
        pages.push((what, median(times_ms)));
    }
    Ok(pages)
}

/// Sagas a second with labels and without, in alternating rounds.
async fn rates(args: &Args, node: &Process, service: &Arc<Service>) -> Result<[f64; 2]> {
    let loads = [LABELLED, PLAIN].map(|saga| Load::new(node.port, saga.ask(), service));
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        for (load, rates) in loads.iter().zip(&mut rates) {
            // The index follows the journal, so the previous round's work ends during this time.
            load.round(CLIENTS, Pace::Done, WARM_UP_SECONDS).await?;
            rates.push(load.round(CLIENTS, Pace::Done, args.seconds).await?.per_second);
        }
    }
    service.verify(loads.iter().map(|load| load.told()).sum()).await?;
    Ok(rates.map(median))
}
