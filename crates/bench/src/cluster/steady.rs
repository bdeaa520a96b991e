//! What a saga costs in a large store: with random gids and labels, vacuum, the removal of old
//! runs, and a retention of many checkpoints.
//!
//! Time is shrunk. What matters for the WAL is how many checkpoints' worth of runs the indexes
//! hold, and not how long a checkpoint lasts.

use std::{path::Path, time::Duration};

use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::time::Instant;
use tokio_postgres::Client;

use super::{
    WITHIN, connect,
    costs::{CLIENTS_OF_NODE, COSTS, Costs, SLOWER_MAX, used},
    nodes::Nodes,
    store::Store,
};
use crate::{
    Args, Line, Result, median,
    node::Process,
    saga::{
        Connection, Gid, Service,
        stored::{self, LABELLED},
    },
};

const NODES: usize = 3;
/// The time between two checkpoints. The sagas of a period are sent at its start, as quickly as the
/// callers can, so that they share commits as in a busy store.
const PERIOD: Duration = Duration::from_millis(600);
/// The retention, in periods.
const KEPT: u32 = 400;
/// The periods before the measurement. Nodes remove old runs up to two minutes late.
const UNSTEADY: u32 = KEPT + 150;
/// The periods of the measurement.
const STEADY: u32 = 400;
/// The age of the runs that are read at the end, in periods.
const READ_AGE: u32 = KEPT * 3 / 4;
const READS: usize = 101;
/// Indexes into [`COSTS`].
const PRIMARY: usize = 1;
const WAL: usize = 3;
const TABLES: usize = 4;

/// The tables and indexes that are not nearly empty, and their bytes.
const RELATIONS: &str = "SELECT relname::text, pg_relation_size(oid)::float8 FROM pg_class
    WHERE relnamespace = 'handfast'::regnamespace AND pg_relation_size(oid) > 65536 ORDER BY 1";
/// The runs that are left, and how often the table with most of them was vacuumed.
const UPKEEP: &str = "SELECT n_tup_ins - n_tup_del, autovacuum_count FROM pg_stat_user_tables
    WHERE relname IN ('stream', 'finished') ORDER BY 1 DESC LIMIT 1";

/// A spread cluster under load.
struct LoadedCluster<'a> {
    nodes: Nodes,
    store: &'a Store,
    client: Client,
    service: u16,
    callers: Vec<Connection>,
    /// The gids of each period so far.
    periods: Vec<Vec<Gid>>,
}

/// What a cluster has used since its start.
struct Reading {
    sagas: f64,
    costs: Costs,
    memory_mib: f64,
    /// The bytes of each table and index.
    relations: Vec<(String, f64)>,
}

/// The figures of one program.
struct Figures {
    /// For one saga. Tables are measured before the first removal, the rest in the steady periods.
    costs: Costs,
    grown: Reading,
    steady: Reading,
    last: Reading,
    /// Medians.
    old_run_ms: f64,
    rare_label_ms: f64,
}

/// Two programs run at the same time, because a busier machine makes larger and cheaper batches.
/// Each has servers of its own.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    let rate = args.steady_rate;
    let Some(earlier) = &args.earlier else {
        return Ok(own_lines(&measure(&args.binary, store, rate).await?, rate));
    };
    let earlier_store = Store::start()?;
    let (ours, theirs) = tokio::try_join!(
        measure(&args.binary, store, rate),
        measure(earlier, &earlier_store, rate)
    )?;
    let mut lines = own_lines(&ours, rate);
    lines.extend(compared_lines(&ours, &theirs, rate));
    Ok(lines)
}

fn line(rate: u32, what: &str, figures: [f64; 2], unit: &'static str, aim: &'static str) -> Line {
    let [ours, yardstick] = figures;
    Line { what: format!("cluster: {NODES} × {rate} sagas/s: {what}"), ours, yardstick, unit, aim }
}

fn own_lines(figures: &Figures, rate: u32) -> Vec<Line> {
    let Figures { costs, grown, steady, last, .. } = figures;
    let bytes = "bytes for a saga, against its tables and indexes";
    let mut lines = Vec::new();
    for (cost, what) in COSTS.into_iter().enumerate() {
        let (whole, unit) = match cost {
            WAL | TABLES => (TABLES, bytes),
            _ => (0, "µs of a core for a saga, against all nodes"),
        };
        lines.push(line(rate, what, [costs[cost], costs[whole]], unit, "none"));
    }
    for (name, size) in &grown.relations {
        lines.push(line(rate, name, [size / grown.sagas, costs[TABLES]], bytes, "none"));
    }
    let unit = "MiB after the steady periods, against before them";
    let aim = "≤ 1; floor 1.5";
    lines.push(line(rate, "the store", [last, steady].map(Reading::store_mib), unit, aim));
    lines.push(line(rate, "memory of all nodes", [last.memory_mib, steady.memory_mib], unit, aim));
    lines
}

fn compared_lines(ours: &Figures, theirs: &Figures, rate: u32) -> Vec<Line> {
    let both = [ours, theirs];
    let mut lines = Vec::new();
    for (cost, what) in COSTS.into_iter().enumerate() {
        let bytes = "bytes for a saga, against the earlier program";
        let time = "µs of a core for a saga, against the earlier program";
        let (unit, aim) = match cost {
            WAL => (bytes, "≤ 0.1; floor 0.5"),
            TABLES => (bytes, "≤ 0.25; floor 1"),
            PRIMARY => (time, "≤ 0.5; floor 1.2"),
            _ => (time, "none"),
        };
        lines.push(line(rate, what, both.map(|it| it.costs[cost]), unit, aim));
    }
    let unit = "MiB after the steady periods, against the earlier program";
    let sizes = both.map(|it| it.last.store_mib());
    lines.push(line(rate, "the store", sizes, unit, "≤ 0.25; floor 1"));
    let unit = "ms p50, against the earlier program";
    let aim = "≤ 1; floor 5";
    lines.push(line(rate, "an old run", both.map(|it| it.old_run_ms), unit, aim));
    lines.push(line(rate, "the page of a rare label", both.map(|it| it.rare_label_ms), unit, aim));
    lines
}

/// Runs a spread cluster in which each node gets `rate` sagas a second.
async fn measure(binary: &Path, store: &Store, rate: u32) -> Result<Figures> {
    let service = Service::start(NODES * CLIENTS_OF_NODE)?;
    let mut cluster = LoadedCluster::start(binary, store, &service).await?;
    let of_period = (PERIOD * rate * NODES as u32).as_secs() as usize;
    let empty = cluster.read().await?;
    let grown = cluster.load(KEPT, of_period).await?;
    let steady = cluster.load(UNSTEADY - KEPT, of_period).await?;
    let last = cluster.load(STEADY, of_period).await?;
    service.verify(last.sagas as u64).await?;
    cluster.check_upkeep(of_period).await?;
    let costs = std::array::from_fn(|cost| {
        let [before, after] = if cost == TABLES { [&empty, &grown] } else { [&steady, &last] };
        (after.costs[cost] - before.costs[cost]) / (after.sagas - before.sagas)
    });
    let [old_run_ms, rare_label_ms] = cluster.time_reads().await?;
    Ok(Figures { costs, grown, steady, last, old_run_ms, rare_label_ms })
}

impl Reading {
    fn store_mib(&self) -> f64 {
        self.costs[TABLES] / f64::from(1 << 20)
    }
}

impl<'a> LoadedCluster<'a> {
    async fn start(binary: &Path, store: &'a Store, service: &Service) -> Result<Self> {
        let retention = format!("--set=retention_ms={}", (PERIOD * KEPT).as_millis());
        let flags = vec![format!("--resource={}", service.resource()), retention];
        let nodes = Nodes::start_program(binary, store, flags, NODES).await?;
        nodes.spread().await?;
        LABELLED.store(nodes.all[0].port).await?;
        let client = connect(&nodes.store).await?;
        // The least that PostgreSQL takes. By default, it looks five times between two checkpoints.
        client.batch_execute("ALTER SYSTEM SET autovacuum_naptime = 1").await?;
        client.batch_execute("SELECT pg_reload_conf()").await?;
        let ports = nodes.all.iter().map(|node| node.port).cycle().take(NODES * CLIENTS_OF_NODE);
        let callers = try_join_all(ports.map(Connection::open)).await?;
        Ok(Self { nodes, store, client, service: service.port, callers, periods: Vec::new() })
    }

    /// Runs so many periods, each with so many sagas and a checkpoint.
    async fn load(&mut self, periods: u32, of_period: usize) -> Result<Reading> {
        let began = Instant::now();
        for period in 1..=periods {
            let sagas = tokio::time::timeout(WITHIN, self.send_sagas(of_period)).await;
            sagas.map_err(|_| "a saga never ended")??;
            self.client.batch_execute("CHECKPOINT").await?;
            tokio::time::sleep_until(began + PERIOD * period).await;
        }
        if began.elapsed() > (PERIOD * periods).mul_f64(SLOWER_MAX) {
            return Err("this machine does not keep the rate; lower --steady-rate".into());
        }
        let reading = self.read().await?;
        let wal_mb = reading.costs[WAL] / 1e6;
        let store_mib = reading.store_mib();
        let periods = self.periods.len();
        eprintln!("cluster: period {periods}: store {store_mib:.0} MiB, WAL {wal_mb:.0} MB");
        Ok(reading)
    }

    async fn send_sagas(&mut self, count: usize) -> Result<()> {
        let callers = self.callers.len();
        let gids: Vec<_> = (0..count).map(|turn| Gid::next(turn % callers)).collect();
        let service = self.service;
        let send = async |(caller, connection): (usize, &mut Connection)| {
            for gid in gids.iter().skip(caller).step_by(callers) {
                LABELLED.ask_with_random_gid().send(connection, *gid, service).await?;
            }
            Result::Ok(())
        };
        try_join_all(self.callers.iter_mut().enumerate().map(send)).await?;
        self.periods.push(gids);
        Ok(())
    }

    async fn read(&self) -> Result<Reading> {
        let relations = self.client.query(RELATIONS, &[]).await?;
        Ok(Reading {
            sagas: self.periods.iter().map(Vec::len).sum::<usize>() as f64,
            costs: used(&self.nodes, self.store, &self.client).await?,
            memory_mib: self.nodes.all.iter().map(Process::resident_mib).sum::<Result<f64>>()?,
            relations: relations.iter().map(|row| (row.get(0), row.get(1))).collect(),
        })
    }

    /// Fails unless old runs were removed, no others were, and their table was vacuumed.
    async fn check_upkeep(&self, of_period: usize) -> Result<()> {
        let row = self.client.query_one(UPKEEP, &[]).await?;
        let kept = row.get::<_, i64>(0) as f64 / of_period as f64;
        let vacuums = row.get::<_, i64>(1);
        if kept < f64::from(KEPT) / SLOWER_MAX || kept > f64::from(KEPT) * 1.6 || vacuums == 0 {
            let found = format!("the runs of {kept:.0} periods are left");
            return Err(format!("no steady state: {found}, after {vacuums} vacuums").into());
        }
        Ok(())
    }

    /// The time to read an old run, and to find another by its customer. Each run is read once.
    async fn time_reads(&mut self) -> Result<[f64; 2]> {
        let old = self.periods[self.periods.len() - READ_AGE as usize..].iter().flatten();
        let mut times_ms = [Vec::new(), Vec::new()];
        for (turn, gid) in old.step_by(7).take(2 * READS).enumerate() {
            let name = stored::random_name(*gid);
            let (path, pointer) = match turn % 2 {
                0 => (format!("/v1/transactions/{name}"), "/gid"),
                _ => {
                    let customer = stored::new_customer(*gid);
                    (format!("/v1/transactions?label=customer%3D{customer}"), "/transactions/0/gid")
                }
            };
            let began = Instant::now();
            let body = self.callers[0].get(&path).await?;
            times_ms[turn % 2].push(began.elapsed().as_secs_f64() * 1e3);
            if serde_json::from_slice::<Value>(&body)?.pointer(pointer) != Some(&name.into()) {
                return Err(format!("{path} does not show its run").into());
            }
        }
        Ok(times_ms.map(median))
    }
}
