//! Blanks the outputs in the barrier's rows of a worker's steps, once the node says that their runs
//! have ended, because outputs often have personal data. The rows stay for two more weeks, so that
//! a node that is restored from a backup repeats no step.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::{
    Failure,
    database::{BarrierTable, RowKey},
    polls::{Phase, Poller},
};
use crate::{
    barrier::{BLANKED_BASE_MS, now_ms},
    connection::link::{escape, json},
    wire::whole_ms,
};

/// The node's limit for one request. So few rows are also changed without a long lock.
const BATCH_ROWS: i64 = 200;
/// The node relies on this time when it lets a run continue after a restore.
const BLANKED_ROWS_KEPT_MS: i64 = 14 * 86_400_000;
const PAUSE_BETWEEN_BATCHES: Duration = Duration::from_millis(50);
/// An output outlives its time by at most a quarter.
const PASSES_PER_PERIOD: u32 = 4;
const PAUSE_BETWEEN_PASSES_MIN: Duration = Duration::from_secs(1);
/// After a failure, and after the start, so that a worker that keeps crashing reads no table.
const SHORT_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Purpose {
    Blank,
    Delete,
}

impl Purpose {
    /// The values of `seen_ms` that its rows have now.
    fn range(self) -> Range<i64> {
        match self {
            Self::Blank => 0..BLANKED_BASE_MS,
            Self::Delete => BLANKED_BASE_MS..BLANKED_BASE_MS + now_ms() - BLANKED_ROWS_KEPT_MS,
        }
    }
}

#[derive(Deserialize)]
struct EndedSteps {
    rows: Vec<RowKey>,
    ended_for_ms: u64,
}

/// Works until the worker stops. `after` is the time from the end of a row's run to its blanking.
pub(super) async fn keep_removing(worker: Arc<Poller>, after: Duration) {
    let functions = worker.sagas.iter().flat_map(|saga| saga.functions());
    let tables = functions.filter_map(|(_, functions)| functions.barrier_table.as_deref());
    let tables = BTreeMap::from_iter(tables.map(|table| (table.pool_id(), table)));
    let passes = async {
        let mut pause = SHORT_PAUSE.min(after / PASSES_PER_PERIOD);
        loop {
            sleep(pause).await;
            pause = after / PASSES_PER_PERIOD;
            for table in tables.values() {
                for purpose in [Purpose::Blank, Purpose::Delete] {
                    match pass(&worker, *table, purpose, after).await {
                        Ok(period) => pause = pause.min(period / PASSES_PER_PERIOD),
                        Err(why) => {
                            tracing::warn!(%why, "the barrier's old outputs or rows stay");
                            pause = pause.min(SHORT_PAUSE);
                        }
                    }
                }
            }
            pause = pause.max(PAUSE_BETWEEN_PASSES_MIN);
        }
    };
    tokio::select! {
        () = worker.reached(Phase::Draining) => {}
        () = passes => {}
    }
}

/// One pass over a table. Returns `after`, or the shorter time that the node uses in its place.
async fn pass(
    worker: &Poller,
    table: &dyn BarrierTable,
    purpose: Purpose,
    after: Duration,
) -> Result<Duration, Failure> {
    let link = &worker.client.link;
    let path = format!("/v1/workers/{}/ended-steps", escape(&worker.sagas[0].resource));
    let sagas = Vec::from_iter(worker.sagas.iter().map(|saga| &saga.settings.name));
    let Range { start, end } = purpose.range();
    let mut last = RowKey { seen_ms: start, gid: String::new(), branch: String::new() };
    loop {
        let mut rows = table.keys_after(last, end, BATCH_ROWS).await?;
        let query = json!({
            "purpose": purpose, "sagas": sagas, "ended_for_ms": whole_ms(after), "rows": rows,
        });
        let call = link.post_slow_once(path.clone(), json(&query)).await;
        let ended: EndedSteps = link.parsed(call)?;
        match purpose {
            _ if ended.rows.is_empty() => {}
            Purpose::Blank => table.blank(ended.rows, BLANKED_BASE_MS + now_ms()).await?,
            Purpose::Delete => table.remove(ended.rows).await?,
        }
        let is_full = rows.len() as i64 == BATCH_ROWS;
        match rows.pop() {
            Some(row) if is_full => last = row,
            _ => return Ok(Duration::from_millis(ended.ended_for_ms)),
        }
        sleep(PAUSE_BETWEEN_BATCHES).await;
    }
}
