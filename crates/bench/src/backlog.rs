//! A backlog of runs whose service is down, or whose workers are absent, with default settings.
//!
//! The nodes are filled, measured, killed and started again. Then the target returns. A refusal, a
//! missing call, or a delivery out of order ends the benchmark.

mod target;

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use self::target::{Kind, ORDER_KEYS, Target};
use crate::{
    Args, Line, Result, median,
    node::free_port,
    saga::{CLIENTS, Gid, HANDFAST, Service},
    site::{SETTLE, Site, Topology},
};

/// The payload of the waiting sagas with which every backlog is compared.
const WAITING_PAYLOAD_BYTES: usize = 100;
/// Most runs with which the rate without a backlog is measured.
const BASELINE_RUNS_MAX: usize = 50_000;

/// The cases to measure.
#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// The numbers of runs in `backlog`.
    #[arg(long = "backlog-runs", value_delimiter = ',', default_value = "100000,1000000")]
    runs: Vec<usize>,
    /// The storage of `backlog`.
    #[arg(long = "backlog-on", value_enum, default_value = "directory")]
    topology: Topology,
    /// The calls that wait in `backlog`.
    #[arg(long = "backlog-of", value_delimiter = ',', default_value = "deliveries,workers")]
    kinds: Vec<Kind>,
    /// The sizes of the payloads in `backlog`, in bytes.
    #[arg(long = "backlog-payloads", value_delimiter = ',', default_value = "100,4096")]
    payloads: Vec<usize>,
}

#[derive(Clone, Copy)]
struct Case {
    runs: usize,
    kind: Kind,
    payload_bytes: usize,
}

/// All measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let options = &args.backlog_cases;
    let mut lines = Vec::new();
    for &runs in &options.runs {
        eprintln!("backlog: {runs} waiting sagas, as the yardstick …");
        let waiting_mib = waiting_sagas_mib(args, runs).await?;
        for &kind in &options.kinds {
            for &payload_bytes in &options.payloads {
                lines.extend(Case { runs, kind, payload_bytes }.measure(args, waiting_mib).await?);
            }
        }
    }
    Ok(lines)
}

/// Nodes with a saga `backlog` of these branches, the service `noop`, which is up, and the service
/// `mail`, at whose port nothing listens yet.
async fn start_site(args: &Args, mail_port: u16, branches: &[Value]) -> Result<Site> {
    let flags = vec![
        format!("--resource={}", Service::start(0)?.resource()),
        format!("--resource=mail=service+http://127.0.0.1:{mail_port}"),
    ];
    let saga = json!({ "name": "backlog", "version": 1, "branches": branches });
    Site::start(args, args.backlog_cases.topology, flags, &[saga]).await
}

/// The memory that so many waiting sagas add to empty nodes.
async fn waiting_sagas_mib(args: &Args, runs: usize) -> Result<f64> {
    let wait = json!({ "name": "paid", "kind": "wait", "signal": "paid", "within": "30d" });
    let site = start_site(args, free_port()?, &[wait, Kind::Workers.branch()]).await?;
    let empty_mib = site.resident_mib()?;
    begin(&site, 0..runs, WAITING_PAYLOAD_BYTES, &json!("none")).await?;
    tokio::time::sleep(SETTLE).await;
    Ok(site.resident_mib()? - empty_mib)
}

impl Case {
    async fn measure(self, args: &Args, waiting_mib: f64) -> Result<Vec<Line>> {
        let runs = self.runs as f64;
        let mail_port = free_port()?;
        let mut site = start_site(args, mail_port, &[self.kind.branch()]).await?;
        let empty_idle = idle(args, &site).await?;
        let empty_mib = site.resident_mib()?;
        self.begin(&site, 0..self.runs).await?;
        let mut lines = vec![self.line("accepted", [runs, runs], "runs, against all", "1")];
        let mut add = |what, figures, unit, aim| lines.push(self.line(what, figures, unit, aim));
        tokio::time::sleep(SETTLE).await;
        let full_mib = site.resident_mib()?;
        let bytes = [full_mib - empty_mib, waiting_mib].map(|mib| mib * 1_048_576.0 / runs);
        add("memory", bytes, "bytes for each, against a waiting saga", "1; 2 at most");
        let unit = "ms of processor time a second, against none";
        add("idle", [idle(args, &site).await?, empty_idle], unit, "the same at every size");
        let others_meanwhile = other_sagas_rate(args, &site).await?;

        let killed = Instant::now();
        site.kill_and_start().await?;
        let ready_s = killed.elapsed().as_secs_f64();
        site.until_open(self.runs).await?;
        let loaded_s = killed.elapsed().as_secs_f64();
        add("kill to all counted", [loaded_s, ready_s], "s, against ready", "linear");
        let unit = "MiB resident, against before the kill";
        add("most memory of that start", [site.peak_mib()?, full_mib], unit, "near 1");

        let more = self.runs.min(BASELINE_RUNS_MAX);
        let mut target = Target::start(self.kind, &site, mail_port, self.runs + more).await?;
        // Workers get no call for one lease after a start, which is no part of the rate.
        target.until_arrived(1).await?;
        let returned = Instant::now();
        let arrived = target.until_arrived(self.runs).await? as f64;
        site.until_open(0).await?;
        let draining = runs / returned.elapsed().as_secs_f64();
        add(self.kind.arrival(), [arrived, runs], "runs, against all", "1");

        tokio::time::sleep(SETTLE).await;
        let others = [others_meanwhile, other_sagas_rate(args, &site).await?];
        let unit = "a second, against no backlog";
        add("other sagas", others, unit, "1; 0.8 at least");
        let began = Instant::now();
        self.begin(&site, self.runs..self.runs + more).await?;
        target.until_arrived(self.runs + more).await?;
        site.until_open(0).await?;
        let flowing = more as f64 / began.elapsed().as_secs_f64();
        add("draining", [draining, flowing], unit, "1; 0.5 at least");
        Ok(lines)
    }

    async fn begin(self, site: &Site, numbers: Range<usize>) -> Result<()> {
        let wait = match self.kind {
            // By default a caller waits for the decision, which fixes the order of deliveries.
            Kind::Deliveries => Value::Null,
            Kind::Workers => json!("none"),
        };
        begin(site, numbers, self.payload_bytes, &wait).await
    }

    /// Also prints the figures at once, because a large case takes many minutes.
    fn line(self, what: &str, figures: [f64; 2], unit: &'static str, aim: &'static str) -> Line {
        let [ours, yardstick] = figures;
        let what =
            format!("{} {} of {} B: {what}", self.runs, self.kind.name(), self.payload_bytes);
        eprintln!("backlog: {what}: {ours:.1} and {yardstick:.1} {unit}");
        Line { what, ours, yardstick, unit, aim }
    }
}

/// Runs the site's saga once for each number. All runs with one order key have the same caller.
async fn begin(
    site: &Site,
    numbers: Range<usize>,
    payload_bytes: usize,
    wait: &Value,
) -> Result<()> {
    let payload = &"x".repeat(payload_bytes);
    let numbers = &numbers;
    let callers = (0..CLIENTS).map(|caller| async move {
        let mut connection = site.connect(caller).await?;
        for number in numbers.clone().skip(caller).step_by(CLIENTS) {
            let input = json!({ "key": number % ORDER_KEYS, "payload": payload });
            let run = json!({ "gid": target::gid(number), "input": input, "wait": wait });
            let begun = connection.post("/v1/sagas/backlog:run", run.to_string()).await;
            begun.map_err(|error| format!("run {number} was not accepted: {error}"))?;
        }
        Result::Ok(())
    });
    try_join_all(callers).await.map(drop)
}

/// The processor time of nodes that get no request, in ms for each second.
async fn idle(args: &Args, site: &Site) -> Result<f64> {
    let seconds = args.seconds * args.rounds as f64;
    let before = site.cpu_seconds()?;
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
    Ok((site.cpu_seconds()? - before) * 1e3 / seconds)
}

/// Sagas a second over a service that is up. The first round only warms up.
async fn other_sagas_rate(args: &Args, site: &Site) -> Result<f64> {
    let mut rates = Vec::new();
    for _ in 0..=args.rounds {
        let began = Instant::now();
        let callers = (0..CLIENTS).map(|caller| async move {
            let mut connection = site.connect(caller).await?;
            let mut committed = 0.0;
            while began.elapsed().as_secs_f64() < args.seconds {
                HANDFAST.send(&mut connection, Gid::next(caller), 0).await?;
                committed += 1.0;
            }
            Result::<f64>::Ok(committed)
        });
        let committed: f64 = try_join_all(callers).await?.iter().sum();
        rates.push(committed / began.elapsed().as_secs_f64());
    }
    Ok(median(rates.split_off(1)))
}
