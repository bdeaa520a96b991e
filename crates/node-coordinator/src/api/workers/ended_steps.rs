//! Tells a worker which rows of its barrier it may delete. An undo without its row undoes nothing,
//! and a `do` without it runs again, so a row is released only on evidence: the log has its run,
//! and that run has ended for good.

use std::collections::HashMap;

use handfast_core::{id::BranchId, transaction::Known};
use handfast_node_base::problem::{Problem, codes};

use crate::{
    api::ScopedApi,
    model::{functions::function_of, known_from},
    resources::workers::protocol::{BarrierRow, EndedSteps, EndedStepsQuery},
};

/// Most rows of one request.
const ROWS_MAX: usize = 200;

impl ScopedApi<'_> {
    /// Those of the rows that belong to the worker's functions in runs that have ended.
    pub async fn ended_steps(
        self,
        resource: &str,
        query: EndedStepsQuery,
    ) -> Result<EndedSteps, Problem> {
        let api = self.api;
        self.scope.check_resource("resource", resource)?;
        api.role.ownership().check().await?;
        api.workers(resource)?;
        check_query(&query, api.retention_ms())?;
        let EndedStepsQuery { sagas, ended_for_ms, mut rows } = query;
        rows.retain(|row| {
            self.scope.has_name(&row.gid)
                && id_of(row).is_some_and(|id| id.cluster == *api.runs.cluster())
        });
        let mut gids = Vec::from_iter(rows.iter().map(|row| row.gid.clone()));
        gids.sort_unstable();
        gids.dedup();
        let latest_ms = api.runs.now_ms().saturating_sub(ended_for_ms);
        let read = api.runs.read_unless_store_is_down(move |reader| {
            let mut ended = HashMap::new();
            for gid in gids {
                let entries = reader.stream(&gid)?;
                let is_old = entries.last().is_some_and(|last| last.at_ms <= latest_ms);
                let known =
                    known_from(&entries).filter(|it| is_old && it.finished && !it.is_mixed());
                ended.extend(known.map(|known| (gid, known)));
            }
            Ok(ended)
        });
        let ended = read.await?;
        let is_own = |row: &BarrierRow, known: &Known, id: BranchId| {
            let branch = known.branches.get(usize::from(id.index));
            let function = function_of(known, id.index);
            known.run == id.run
                && self.scope.has_transaction(&row.gid, known.saga(), known.own_resources())
                && branch.is_some_and(|branch| branch.resource == resource)
                && function.is_some_and(|function| sagas.iter().any(|it| it == function.saga))
        };
        rows.retain(|row| {
            let found = ended.get(&row.gid).zip(id_of(row));
            !api.runs.loss().holds_gid(&row.gid)
                && found.is_some_and(|(known, id)| is_own(row, known, id))
        });
        Ok(EndedSteps { rows })
    }
}

/// The row of an item has its number after a dot.
fn id_of(row: &BarrierRow) -> Option<BranchId> {
    BranchId::parse(row.branch.split('.').next()?)
}

fn check_query(query: &EndedStepsQuery, retention_ms: u64) -> Result<(), Problem> {
    if query.rows.len() > ROWS_MAX {
        let detail = format!("`rows` has {} rows; the limit is {ROWS_MAX}", query.rows.len());
        return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Ask in smaller batches."));
    }
    if query.ended_for_ms > retention_ms / 2 {
        let detail = format!(
            "`ended_for_ms` is {}, but the node forgets a run {retention_ms} ms after its end",
            query.ended_for_ms
        );
        let cure = "Keep the rows for at most half of that time, or raise `retention_ms`.";
        return Err(Problem::new(&codes::BAD_TIME, detail).cure(cure));
    }
    Ok(())
}
