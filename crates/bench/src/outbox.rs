//! The outbox table: its cost for an application, its draining, its latency, and its idle load.

mod application;
mod database;
mod dbos;
mod idle;
mod latency;

use std::{path::PathBuf, time::Instant};

use self::database::{Database, Product};
use crate::{
    Args, Line, Result,
    orders::{self, PLAIN, Shop, Starts},
    site::Topology,
};

/// The cases to measure.
#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// The rows of the large table in `outbox`.
    #[arg(long, default_value_t = 1_000_000)]
    outbox_rows: u64,
    /// The rows of the table that `outbox` compares with that one, with direct starts and DBOS.
    #[arg(long, default_value_t = 100_000)]
    outbox_baseline_rows: u64,
    /// The workflows in each measurement of DBOS's queue.
    #[arg(long, default_value_t = 1_500)]
    outbox_dbos_rows: u64,
    /// The database of the table in `outbox`.
    #[arg(long, value_enum, default_value = "postgres")]
    outbox_on: Product,
    /// The directory into which `crates/bench/peers/outbox/install` has put its programs.
    #[arg(long)]
    outbox_programs: Option<PathBuf>,
}

impl Options {
    fn program(&self, path: &str) -> Result<PathBuf> {
        let missing = "this part needs --outbox-programs; `cargo xtask bench` passes it";
        Ok(self.outbox_programs.as_ref().ok_or(missing)?.join(path))
    }
}

/// What a new node has shown with a filled table.
struct Drained {
    rate: f64,
    peak_mib: f64,
}

/// Measures the parts that are named.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let named = |part| args.names_part("outbox", part);
    let mut lines = Vec::new();
    for language in ["go", "python"] {
        if named(language) {
            lines.extend(application::compare(args, language).await?);
        }
    }
    if named("latency") {
        lines.push(latency::compare(args).await?);
    }
    if named("idle") {
        lines.push(idle::count_queries(args).await?);
    }
    if ["direct", "dbos", "draining", "snapshot"].into_iter().any(named) {
        lines.extend(filled_tables(args).await?);
    }
    Ok(lines)
}

/// The parts that compare with the draining of the smaller table.
async fn filled_tables(args: &Args) -> Result<Vec<Line>> {
    let named = |part| args.names_part("outbox", part);
    let Options { outbox_rows: rows, outbox_baseline_rows: baseline_rows, .. } = args.outbox;
    let mut lines = Vec::new();
    let mut add = |what: &str, figures, unit, aim| {
        lines.push(line(args, what, figures, unit, aim));
    };
    let baseline = drain(args, baseline_rows, false).await?;
    let what = format!("draining {baseline_rows} rows");
    if named("direct") {
        let rates = [baseline.rate, direct_rate(args, baseline_rows).await?];
        add(&what, rates, "sagas/s, against direct starts", "0.9; 0.5 at least");
    }
    if named("dbos") {
        let rates = [baseline.rate, dbos::best_rate(args).await?];
        add(&what, rates, "sagas/s, against DBOS's queue on PostgreSQL", "15; 3 at least");
    }
    for (part, beside) in [("draining", ""), ("snapshot", " beside an open snapshot")] {
        if named(part) {
            let large = drain(args, rows, part == "snapshot").await?;
            let what = format!("draining {rows} rows{beside}, against {baseline_rows}");
            add(&what, [large.rate, baseline.rate], "sagas/s", "1; 0.5 at least");
            add(&what, [large.peak_mib, baseline.peak_mib], "MiB of the node at most", "1");
        }
    }
    Ok(lines)
}

async fn drain(args: &Args, rows: u64, has_snapshot: bool) -> Result<Drained> {
    eprintln!("outbox: draining {rows} rows …");
    let mut database = Database::create(args, "table").await?;
    let shop = database.start_shop(args).await?;
    let snapshot = if has_snapshot { Some(database.open_snapshot().await?) } else { None };
    database.fill(rows).await?;
    let committed = Instant::now();
    let rate = shop.finish(rows).await?.rate_since(committed);
    let peak_mib = shop.site.peak_mib()?;
    database.until_empty().await?;
    if let Some(snapshot) = snapshot {
        snapshot.check_and_end().await?;
    }
    drop(shop);
    database.remove().await?;
    Ok(Drained { rate, peak_mib })
}

/// On a new node and with as many runs, because a log slows down as it grows.
async fn direct_rate(args: &Args, runs: u64) -> Result<f64> {
    let shop = Shop::start(args, Topology::Directory, Vec::new(), &[orders::saga(PLAIN)]).await?;
    shop.start_runs(Starts::PLAIN, runs).await?;
    Ok(shop.finish(runs).await?.rate())
}

fn line(args: &Args, what: &str, figures: [f64; 2], unit: &'static str, aim: &'static str) -> Line {
    Line::printed(format!("outbox on {}: {what}", args.outbox.outbox_on.name()), figures, unit, aim)
}
