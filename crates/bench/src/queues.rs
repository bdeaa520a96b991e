//! Sagas with a `queue`: the memory of queued runs, their draining, and the cost of a slot.
//!
//! A queue is filled while its saga is suspended, so the runs that have the slots keep them.

use serde_json::{Value, json};

use crate::{
    Args, Line, Result, median,
    orders::{self, CUSTOMERS, PLAIN, QUEUED, Shop, Starts, Wait},
    saga::{CLIENTS, WARM_UP_SECONDS},
    site::{SETTLE, Topology},
};

/// With many keys, each has this many queued runs.
const RUNS_PER_KEY: u64 = 10;
/// Callers use the keys in turn, so no key has that many runs at once.
const UNFILLED: Queue = Queue { keys: CUSTOMERS, concurrency: 5 };
const SERIAL: Queue = Queue { keys: 1, concurrency: 1 };

/// The cases to measure.
#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// The queued runs in `queues`.
    #[arg(long, default_value_t = 1_000_000)]
    queues_runs: u64,
    /// The queued runs with whose draining `queues` compares.
    #[arg(long, default_value_t = 100_000)]
    queues_baseline_runs: u64,
    /// The storage of `queues`.
    #[arg(long, value_enum, default_value = "directory")]
    queues_on: Topology,
}

#[derive(Clone, Copy)]
struct Queue {
    keys: u64,
    concurrency: u64,
}

impl Queue {
    /// As many slots as the other benchmarks have callers.
    fn one_key(_runs: u64) -> Self {
        Self { keys: 1, concurrency: CLIENTS as u64 }
    }

    fn many_keys(runs: u64) -> Self {
        Self { keys: runs.div_ceil(RUNS_PER_KEY), concurrency: 1 }
    }

    fn slots(self) -> u64 {
        self.keys * self.concurrency
    }

    fn saga(self) -> Value {
        let mut saga = orders::saga(QUEUED);
        saga["queue"] = json!({ "key": "{{input.customer}}", "concurrency": self.concurrency });
        saga
    }

    async fn start_shop(self, args: &Args) -> Result<Shop> {
        let sagas = [orders::saga(PLAIN), self.saga()];
        Shop::start(args, args.queues.queues_on, Vec::new(), &sagas).await
    }

    /// Takes all slots, and queues so many runs behind them.
    async fn fill(self, shop: &Shop, runs: u64) -> Result<()> {
        let suspension = json!({ "saga": QUEUED, "reason": "the benchmark fills the queue" });
        shop.site.connect(0).await?.post("/v1/suspensions", suspension.to_string()).await?;
        shop.expect_limit(self.keys, self.concurrency);
        let starts = Starts { saga: QUEUED, customers: self.keys, wait: Wait::Stored };
        shop.start_runs(starts, self.slots() + runs).await?;
        shop.site.until_metric("handfast_queued_runs{", runs).await
    }

    /// Ends the suspension of [`Self::fill`], and returns the rate.
    async fn drain(self, shop: &Shop, runs: u64) -> Result<f64> {
        let suspension = json!({ "saga": QUEUED }).to_string();
        shop.site.connect(0).await?.post("/v1/suspensions:resume", suspension).await?;
        Ok(shop.finish(self.slots() + runs).await?.rate())
    }
}

/// Measures the parts that are named.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let named = |part| args.names_part("queues", part);
    let mut lines = Vec::new();
    if named("unfilled") {
        lines.push(unfilled(args).await?);
    }
    if named("serial") {
        lines.push(serial(args).await?);
    }
    let waiting_mib = if named("memory") { Some(waiting_sagas_mib(args).await?) } else { None };
    lines.extend(full_queue(args, Queue::one_key, waiting_mib, named("draining")).await?);
    let drains_keys = args.only.iter().any(|only| only == "queues/draining-keys");
    lines.extend(full_queue(args, Queue::many_keys, waiting_mib, drains_keys).await?);
    Ok(lines)
}

async fn unfilled(args: &Args) -> Result<Line> {
    let shop = UNFILLED.start_shop(args).await?;
    let ways = [Starts { saga: QUEUED, ..Starts::PLAIN }, Starts::PLAIN];
    let round = async |starts, seconds| {
        shop.expect_limit(UNFILLED.keys, UNFILLED.concurrency);
        let runs = shop.start_for(starts, CLIENTS, seconds).await?;
        Result::Ok(shop.finish(runs).await?.rate())
    };
    round(ways[0], WARM_UP_SECONDS).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        for (starts, rates) in ways.into_iter().zip(&mut rates) {
            rates.push(round(starts, args.seconds).await?);
        }
    }
    let aim = match args.queues.queues_on {
        Topology::Spread => "0.9; 0.35 at least",
        Topology::Directory | Topology::Store => "0.9; 0.5 at least",
    };
    let what = "sagas whose queue never fills".into();
    Ok(Line::printed(what, rates.map(median), "sagas/s, against no queue", aim))
}

/// The queue gets as many runs as the caller has just finished.
async fn serial(args: &Args) -> Result<Line> {
    let shop = SERIAL.start_shop(args).await?;
    let (mut through_key, mut by_caller) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        let runs = shop.start_for(Starts::PLAIN, 1, args.seconds).await?;
        by_caller.push(shop.finish(runs).await?.rate());
        SERIAL.fill(&shop, runs).await?;
        through_key.push(SERIAL.drain(&shop, runs).await?);
    }
    let what = "one key with `concurrency: 1`".into();
    let unit = "sagas/s, against one caller who waits for each run";
    Ok(Line::printed(what, [through_key, by_caller].map(median), unit, "1"))
}

/// The memory that empty nodes gain by as many sagas that wait for a signal before their steps.
async fn waiting_sagas_mib(args: &Args) -> Result<f64> {
    let Options { queues_runs: runs, queues_on: topology, .. } = args.queues;
    eprintln!("queues: {runs} waiting sagas, as the yardstick …");
    let mut saga = orders::saga(PLAIN);
    let wait = json!({ "name": "paid", "kind": "wait", "signal": "paid", "within": "30d" });
    saga["branches"].as_array_mut().ok_or("the saga has no branches")?.insert(0, wait);
    let shop = Shop::start(args, topology, Vec::new(), &[saga]).await?;
    let empty_mib = shop.site.resident_mib()?;
    shop.start_runs(Starts { wait: Wait::Stored, ..Starts::PLAIN }, runs).await?;
    shop.site.until_metric("handfast_transactions_waiting{", runs).await?;
    tokio::time::sleep(SETTLE).await;
    Ok(shop.site.resident_mib()? - empty_mib)
}

/// Measures the memory if that has a yardstick, and the draining if `drains`. One fill serves both.
async fn full_queue(
    args: &Args,
    queue_of: fn(u64) -> Queue,
    waiting_mib: Option<f64>,
    drains: bool,
) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    if waiting_mib.is_none() && !drains {
        return Ok(lines);
    }
    let Options { queues_runs: runs, queues_baseline_runs: baseline_runs, .. } = args.queues;
    let queue = queue_of(runs);
    let what = match queue.keys {
        1 => format!("{runs} queued runs under one key"),
        keys => format!("{runs} queued runs under {keys} keys"),
    };
    eprintln!("queues: {what} …");
    let shop = queue.start_shop(args).await?;
    let empty_mib = shop.site.resident_mib()?;
    queue.fill(&shop, runs).await?;
    if let Some(waiting_mib) = waiting_mib {
        tokio::time::sleep(SETTLE).await;
        let mib = [shop.site.resident_mib()? - empty_mib, waiting_mib];
        let bytes = mib.map(|mib| mib * 1_048_576.0 / runs as f64);
        let unit = "bytes for each, against a waiting saga";
        lines.push(Line::printed(format!("{what}: memory"), bytes, unit, "1; 2 at most"));
    }
    if drains {
        let rate = queue.drain(&shop, runs).await?;
        drop(shop);
        let queue = queue_of(baseline_runs);
        let shop = queue.start_shop(args).await?;
        queue.fill(&shop, baseline_runs).await?;
        let rates = [rate, queue.drain(&shop, baseline_runs).await?];
        let what = format!("{what}: draining, against {baseline_runs}");
        lines.push(Line::printed(what, rates, "sagas/s", "1; 0.7 at least"));
    }
    Ok(lines)
}
