//! Removes the barrier's rows of a worker's steps, once the node says that their runs have ended.
//! The rows hold the steps' outputs, and those often have personal data.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use super::{
    Failure,
    database::{BarrierTable, RowKey},
    polls::{Phase, Poller},
};
use crate::{
    connection::link::{escape, json},
    wire::whole_ms,
};

/// The node's limit for one request. So few rows are also deleted without a long lock.
const BATCH_ROWS: i64 = 200;
const PAUSE_BETWEEN_BATCHES: Duration = Duration::from_millis(50);
/// A row outlives its time by at most a quarter, and each is looked at about five times.
const PASSES_PER_PERIOD: u32 = 4;
const PAUSE_BETWEEN_PASSES_MIN: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE_MAX: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct EndedSteps {
    rows: Vec<RowKey>,
}

/// Works until the worker stops. `after` is the time since the end of a row's run.
pub(super) async fn keep_removing(worker: Arc<Poller>, after: Duration) {
    let functions = worker.sagas.iter().flat_map(|saga| saga.functions());
    let tables = functions.filter_map(|(_, functions)| functions.barrier_table.as_deref());
    let tables = BTreeMap::from_iter(tables.map(|table| (table.pool_id(), table)));
    let passes = async {
        loop {
            let mut pause = (after / PASSES_PER_PERIOD).max(PAUSE_BETWEEN_PASSES_MIN);
            for table in tables.values() {
                if let Err(why) = remove_ended(&worker, *table, after).await {
                    tracing::warn!(%why, "the barrier's old rows are not removed");
                    pause = pause.min(PAUSE_AFTER_FAILURE_MAX);
                }
            }
            sleep(pause).await;
        }
    };
    tokio::select! {
        () = worker.reached(Phase::Draining) => {}
        () = passes => {}
    }
}

/// One pass over a table.
async fn remove_ended(
    worker: &Poller,
    table: &dyn BarrierTable,
    after: Duration,
) -> Result<(), Failure> {
    let link = &worker.client.link;
    let path = format!("/v1/workers/{}/ended-steps", escape(&worker.sagas[0].resource));
    let sagas = Vec::from_iter(worker.sagas.iter().map(|saga| &saga.settings.name));
    let mut last_gid = String::new();
    loop {
        let mut rows = table.keys_after(last_gid, BATCH_ROWS).await?;
        // The last gid may have further rows, so it begins the next batch, unless it is alone.
        if rows.len() as i64 == BATCH_ROWS && rows[0].gid != rows[rows.len() - 1].gid {
            let cut = rows[rows.len() - 1].gid.clone();
            rows.retain(|row| row.gid != cut);
        }
        let Some(last) = rows.last() else { return Ok(()) };
        last_gid = last.gid.clone();
        let query = json!({ "sagas": sagas, "ended_for_ms": whole_ms(after), "rows": rows });
        let call = link.post_slow_once(path.clone(), json(&query)).await;
        let ended: EndedSteps = link.parsed(call)?;
        if !ended.rows.is_empty() {
            table.remove(ended.rows).await?;
        }
        sleep(PAUSE_BETWEEN_BATCHES).await;
    }
}
