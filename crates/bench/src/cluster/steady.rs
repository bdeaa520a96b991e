//! What a saga costs in a steady state: with vacuum, checkpoints, and the removal of old runs.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use tokio_postgres::Client;

use super::{
    connect,
    costs::{CLIENTS_OF_NODE, COSTS, Costs, SLOWER_MAX, load, used},
    nodes::Nodes,
    store::Store,
};
use crate::{
    Args, Line, Result,
    node::Process,
    saga::{
        Service,
        stored::{LABELLED, PLAIN, StoredSaga},
    },
};

const NODES: usize = 3;
/// The retention, and the time between two checkpoints. Nodes remove old runs once a minute, so a
/// shorter period would show no steady state.
const PERIOD: Duration = Duration::from_secs(60);
const PERIODS: usize = 10;
/// The last period in which no run is removed yet.
const GROWING: usize = 1;
/// The first period with all of the steady work, and the yardstick of the last one.
const STEADY: usize = 3;
/// The periods of each program in a comparison with an earlier one.
const COMPARED_PERIODS: usize = 5;
/// Indexes into [`COSTS`].
const WAL: usize = 3;
const TABLES: usize = 4;

/// The tables and indexes that are not nearly empty, and their bytes.
const RELATIONS: &str = "SELECT relname::text, pg_relation_size(oid)::float8 FROM pg_class
    WHERE relnamespace = 'handfast'::regnamespace AND pg_relation_size(oid) > 65536 ORDER BY 1";
/// The runs that are left, and how often `stream` and `record` were vacuumed, at least.
const UPKEEP: &str = "SELECT (SELECT count(*) FROM handfast.stream WHERE kind = 1),
    (SELECT min(autovacuum_count) FROM pg_stat_user_tables WHERE relname IN ('stream', 'record'))";

/// What a cluster has used from its start until the end of a period.
struct Reading {
    sagas: f64,
    costs: Costs,
    memory_mib: f64,
    /// The bytes of each table and index.
    relations: Vec<(String, f64)>,
}

/// A reading before the first period, and one after each.
struct Readings(Vec<Reading>);

impl Readings {
    /// One of [`COSTS`], for one saga. Tables are measured while they only grow, as they do for
    /// most of a long retention, and the rest in the steady periods.
    fn for_one_saga(&self, cost: usize) -> f64 {
        let (before, after) = match cost {
            TABLES => (&self.0[0], &self.0[GROWING]),
            _ => (&self.0[STEADY - 1], &self.0[self.0.len() - 1]),
        };
        (after.costs[cost] - before.costs[cost]) / (after.sagas - before.sagas)
    }
}

/// Measures a saga with labels. With an earlier program, it compares one without labels instead.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    if let Some(earlier) = &args.earlier {
        return compare(args, store, earlier).await;
    }
    let readings = measure(&args.binary, store, LABELLED, args.steady_rate, PERIODS).await?;
    Ok(steady_lines(&readings, args.steady_rate))
}

fn steady_lines(readings: &Readings, rate: u32) -> Vec<Line> {
    let line = |what: &str, ours, yardstick, unit, aim| Line {
        what: format!("cluster: {NODES} × {rate} sagas/s with labels: {what}"),
        ours,
        yardstick,
        unit,
        aim,
    };
    let mut lines = Vec::new();
    for (cost, what) in COSTS.into_iter().enumerate() {
        let (whole, unit) = match cost {
            WAL | TABLES => (TABLES, "bytes for a saga, against its tables and indexes"),
            _ => (0, "µs of a core for a saga, against all nodes"),
        };
        let ours = readings.for_one_saga(cost);
        lines.push(line(what, ours, readings.for_one_saga(whole), unit, "none"));
    }
    let grown = &readings.0[GROWING];
    for (name, bytes) in &grown.relations {
        let unit = "bytes for a saga, against its tables and indexes";
        lines.push(line(name, bytes / grown.sagas, readings.for_one_saga(TABLES), unit, "none"));
    }
    let (third, last) = (&readings.0[STEADY], &readings.0[PERIODS]);
    let mib = |reading: &Reading| reading.costs[TABLES] / f64::from(1 << 20);
    let unit = "MiB after the tenth period, against the third";
    let aim = "≤ 1; floor 1.5";
    lines.push(line("the store", mib(last), mib(third), unit, aim));
    lines.push(line("memory of all nodes", last.memory_mib, third.memory_mib, unit, aim));
    lines
}

/// Both programs run at the same time, because a busier machine makes larger and cheaper batches.
/// Each has servers of its own.
async fn compare(args: &Args, store: &Store, earlier: &Path) -> Result<Vec<Line>> {
    let earlier_store = Store::start()?;
    let rate = args.steady_rate;
    let (ours, theirs) = tokio::try_join!(
        measure(&args.binary, store, PLAIN, rate, COMPARED_PERIODS),
        measure(earlier, &earlier_store, PLAIN, rate, COMPARED_PERIODS),
    )?;
    let line = |(cost, what)| {
        let (unit, aim) = match cost {
            WAL | TABLES => ("bytes for a saga, against the earlier program", "≤ 0.5; floor 1"),
            _ => ("µs of a core for a saga, against the earlier program", "none"),
        };
        Line {
            what: format!("cluster: {NODES} × {rate} sagas/s without labels: {what}"),
            ours: ours.for_one_saga(cost),
            yardstick: theirs.for_one_saga(cost),
            unit,
            aim,
        }
    };
    Ok(COSTS.into_iter().enumerate().map(line).collect())
}

/// Runs a spread cluster for so many periods, in which each node gets `rate` sagas a second.
async fn measure(
    binary: &Path,
    store: &Store,
    saga: StoredSaga,
    rate: u32,
    periods: usize,
) -> Result<Readings> {
    let service = Service::start(NODES * CLIENTS_OF_NODE)?;
    let retention = format!("--set=retention_ms={}", PERIOD.as_millis());
    let flags = vec![format!("--resource={}", service.resource()), retention];
    let nodes = Nodes::start_program(binary, store, flags, NODES).await?;
    nodes.spread().await?;
    saga.store(nodes.all[0].port).await?;
    let client = connect(&nodes.store).await?;
    let checkpoints = format!("ALTER SYSTEM SET checkpoint_timeout = {}", PERIOD.as_secs());
    client.batch_execute(&checkpoints).await?;
    client.batch_execute("SELECT pg_reload_conf()").await?;
    let mut sagas = 0;
    let mut readings = vec![read(&nodes, store, &client, sagas).await?];
    for period in 1..=periods {
        let began = Instant::now();
        sagas += load(&nodes, saga.ask(), service.port, rate, PERIOD).await?;
        if began.elapsed() > PERIOD.mul_f64(SLOWER_MAX) {
            return Err("this machine does not keep the rate; lower --steady-rate".into());
        }
        let reading = read(&nodes, store, &client, sagas).await?;
        let (bytes, memory) = (reading.costs[TABLES], reading.memory_mib);
        eprintln!("cluster: period {period}: store {:.0} MB, nodes {memory:.0} MiB", bytes / 1e6);
        readings.push(reading);
    }
    service.verify(sagas).await?;
    check_upkeep(&client, sagas / periods as u64).await?;
    Ok(Readings(readings))
}

async fn read(nodes: &Nodes, store: &Store, client: &Client, sagas: u64) -> Result<Reading> {
    let relations = client.query(RELATIONS, &[]).await?;
    Ok(Reading {
        sagas: sagas as f64,
        costs: used(nodes, store, client).await?,
        memory_mib: nodes.all.iter().map(Process::resident_mib).sum::<Result<f64>>()?,
        relations: relations.iter().map(|row| (row.get(0), row.get(1))).collect(),
    })
}

/// Fails unless old runs were removed and their tables vacuumed. A node learns the age of a run
/// up to a period late, and removes it up to a period after that.
async fn check_upkeep(client: &Client, sagas_of_period: u64) -> Result<()> {
    let row = client.query_one(UPKEEP, &[]).await?;
    let runs = row.get::<_, i64>(0).unsigned_abs();
    let vacuums = row.get::<_, i64>(1);
    if runs < sagas_of_period || runs > 4 * sagas_of_period || vacuums == 0 {
        let found = format!("{runs} runs are left of {sagas_of_period} in each period");
        return Err(format!("no steady state: {found}, after {vacuums} vacuums").into());
    }
    Ok(())
}
