//! DBOS's queue, filled by its own SQL function, with the saga of `crates/bench/peers/dbos.ts`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::database::{Database, GID_OF_SEQ, Product};
use crate::{
    Args, Result,
    saga::{Connection, Gid, Ledger, Service, start_dbos},
};

/// Values of `workerConcurrency` and `minPollingIntervalMs`. With the default interval of a second,
/// a limited queue would be idle most of the time. The first pair only warms up Node.js.
const SETTINGS: [(u32, u32); 4] = [(256, 50), (64, 10), (256, 50), (1024, 100)];
/// DBOS reads the settings of its queues once a second.
const SETTINGS_READ_WITHIN: Duration = Duration::from_millis(1_500);

/// Workflows a second, with the best of the settings.
pub async fn best_rate(args: &Args) -> Result<f64> {
    let rows = args.outbox.outbox_dbos_rows;
    let mut database = Database::create_empty(args, Product::Postgres, "dbos").await?;
    let service = Service::start(0)?;
    let dbos = start_dbos(&args.outbox.program("dbos")?, &database.url, service.port).await?;
    let mut rates = Vec::new();
    for (concurrency, interval_ms) in SETTINGS {
        let queue =
            json!({ "workerConcurrency": concurrency, "minPollingIntervalMs": interval_ms });
        Connection::open(dbos.port).await?.post("/queue", queue.to_string()).await?;
        tokio::time::sleep(SETTINGS_READ_WITHIN).await;
        *service.ledger() = Some(Ledger::unlimited());
        database.link.send(&enqueue(rows)).await?;
        let committed = Instant::now();
        let rate = service.finished_ledger(rows).await?.rate_since(committed);
        eprintln!("outbox: DBOS with {queue}: {rate:.0} a second");
        rates.push(rate);
        let all = rows * rates.len() as u64;
        database.until_count("dbos.workflow_status WHERE status = 'SUCCESS'", all).await?;
        service.verify(all).await?;
    }
    drop(dbos);
    database.remove().await?;
    Ok(rates.into_iter().skip(1).fold(0.0, f64::max))
}

/// Without new statistics, DBOS's queries would be planned for an empty table.
fn enqueue(rows: u64) -> String {
    let numbers = Gid::reserve(rows);
    format!(
        "SELECT dbos.enqueue_workflow('saga', 'sagas', ARRAY[to_json({GID_OF_SEQ})], \
         workflow_id => {GID_OF_SEQ}) FROM generate_series({}, {}) seq; \
         ANALYZE dbos.workflow_status",
        numbers.start,
        numbers.end - 1
    )
}
