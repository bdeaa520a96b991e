//! A cluster without callers: what it adds to its store, and the processor time that it takes.

use std::time::{Duration, Instant};

use tokio_postgres::Client;

use super::{connect, nodes::Nodes, store::Store};
use crate::{Args, Line, Result, node};

/// The time in which the work of the start ends.
const SETTLE: Duration = Duration::from_secs(2);
/// Shorter than the time between two heartbeats, so that no peak is missed.
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);
/// The most batches that the store should keep of a partition.
const BATCHES_MAX: f64 = 65.0;

/// Old heartbeats are removed in groups, so the store's size rises and falls. Its peak in the last
/// third of the time is compared with its peak before. The tables `batch` and `age` keep a limited
/// number of rows for each partition, which a new store takes long to reach.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    let nodes = Nodes::start(args, store, &[]).await?;
    let (client, epoch) = (connect(&nodes.store).await?, nodes.epoch().await?);
    let own = client.query_one("SELECT pg_backend_pid()", &[]).await?.get::<_, i32>(0);
    let used = || {
        let of_nodes = nodes.all.iter().map(node::Process::cpu_seconds).sum::<Result<f64>>()?;
        Result::Ok([of_nodes, cpu_seconds(&store.ids(), own.unsigned_abs())?])
    };
    tokio::time::sleep(SETTLE).await;
    let third = Duration::from_secs(args.idle_seconds) / 3;
    let (began, used_before) = (Instant::now(), used()?);
    let (early, late) = (peaks(&client, 2 * third).await?, peaks(&client, third).await?);
    let (seconds, used_after) = (began.elapsed().as_secs_f64(), used()?);
    if nodes.epoch().await? != epoch {
        return Err("the owner has changed".into());
    }
    let line = |which: &str, ours, yardstick, unit| Line {
        what: format!("cluster: idle for {} s: {which}", args.idle_seconds),
        ours,
        yardstick,
        unit,
        aim: "≤ 1",
    };
    let share = |of: usize| (used_after[of] - used_before[of]) / seconds * 100.0;
    let (peak, core) =
        ("peak of the last third, against the peak before", "% of a core, against the aim");
    Ok(vec![
        Line { aim: "levels off", ..line("all rows in the store", late[0], early[0], peak) },
        line("rows of tables without a limit", late[1], early[1], peak),
        line("most batches of a partition", late[2], BATCHES_MAX, "rows, against the limit"),
        Line { aim: "levels off", ..line("KiB of tables and indexes", late[3], early[3], peak) },
        line("three nodes", share(0), 1.0, core),
        line("primary and standby of the store", share(1), 1.0, core),
    ])
}

/// The peaks during this time: of all rows, of those outside `batch` and `age`, of the batches of
/// one partition, and of KiB.
async fn peaks(client: &Client, during: Duration) -> Result<[f64; 4]> {
    let tables = "SELECT format('%I.%I', schemaname, tablename) FROM pg_tables
                  WHERE schemaname = 'handfast'";
    let each = |table: &str| {
        format!("SELECT count(*) AS n, pg_total_relation_size('{table}') AS size FROM {table}")
    };
    let all: Vec<_> = client.query(tables, &[]).await?.iter().map(|row| each(row.get(0))).collect();
    let all = all.join(" UNION ALL ");
    let sql = format!(
        "SELECT sum(n)::float8,
            sum(n)::float8 - (SELECT count(*) FROM handfast.batch)
                - (SELECT count(*) FROM handfast.age),
            (SELECT count(*)::float8 FROM handfast.batch GROUP BY partition
                ORDER BY 1 DESC LIMIT 1),
            sum(size)::float8 / 1024
         FROM ({all}) AS tables"
    );
    let (size, began, mut peaks) = (client.prepare(&sql).await?, Instant::now(), [0.0; 4]);
    while began.elapsed() < during {
        let row = client.query_one(&size, &[]).await?;
        peaks = [0, 1, 2, 3].map(|column| f64::max(peaks[column], row.get(column)));
        tokio::time::sleep(BETWEEN_LOOKS).await;
    }
    Ok(peaks)
}

/// The processor time of these servers and of their processes, also of those that have ended,
/// without that of the session that measures.
pub fn cpu_seconds(servers: &[u32], own: u32) -> Result<f64> {
    let mut seconds = 0.0;
    for entry in std::fs::read_dir("/proc")? {
        let Ok(id) = entry?.file_name().to_string_lossy().parse() else { continue };
        // A process may end at any time.
        let Ok(usage) = node::usage(id) else { continue };
        if id != own && (servers.contains(&id) || servers.contains(&usage.parent)) {
            seconds += usage.seconds + usage.seconds_of_ended_children;
        }
    }
    Ok(seconds)
}
