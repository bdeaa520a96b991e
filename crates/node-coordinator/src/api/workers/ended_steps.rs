//! Tells a worker which rows of its barrier it may blank, and which blanked rows it may delete.
//!
//! An undo may need its step's output, so a row is blanked only on evidence: the log has its run,
//! and that run has ended for good. A `do` without its row runs again, so the worker keeps a
//! blanked row for two more weeks. By then the log has usually forgotten the run, unless a restore
//! has brought it back.

use std::collections::HashMap;

use handfast_core::{id::BranchId, transaction::Known};
use handfast_node_base::problem::{Problem, codes};

use crate::{
    api::ScopedApi,
    model::{functions::function_of, known_from},
    resources::workers::protocol::{BarrierRow, EndedSteps, EndedStepsQuery, RowPurpose},
};

/// Most rows of one request.
const ROWS_MAX: usize = 200;

/// What the log has under a gid.
enum LoggedRun {
    Absent,
    /// It is unfinished, or its records cannot be read.
    Unfinished,
    /// With the time of its last record.
    Ended(Box<Known>, u64),
}

impl ScopedApi<'_> {
    /// Those of the rows that the worker may blank or delete.
    pub async fn ended_steps(
        self,
        resource: &str,
        query: EndedStepsQuery,
    ) -> Result<EndedSteps, Problem> {
        let api = self.api;
        self.scope.check_resource("resource", resource)?;
        api.role.ownership().check().await?;
        api.workers(resource)?;
        let EndedStepsQuery { purpose, sagas, ended_for_ms, mut rows } = query;
        if rows.len() > ROWS_MAX {
            let detail = format!("`rows` has {} rows; the limit is {ROWS_MAX}", rows.len());
            return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Ask in smaller batches."));
        }
        // The worker must ask again before the log forgets the run.
        let ended_for_ms = ended_for_ms.min(api.retention_ms() / 2);
        let deletes = purpose == Some(RowPurpose::Delete);
        // A worker that names no purpose would delete rows that a restore needs.
        if purpose.is_none() || (deletes && api.runs.loss().is_on_hold()) {
            rows.clear();
        }
        rows.retain(|row| {
            self.scope.has_name(&row.gid)
                && !api.runs.loss().holds_gid(&row.gid)
                && id_of(row).is_some_and(|id| id.cluster == *api.runs.cluster())
        });
        if rows.is_empty() {
            return Ok(EndedSteps { rows, ended_for_ms });
        }
        let logged = self.logged_runs(&rows).await?;
        let latest_ms = api.runs.now_ms().saturating_sub(ended_for_ms);
        let is_own = |row: &BarrierRow, known: &Known, id: BranchId| {
            let branch = known.branches.get(usize::from(id.index));
            known.run == id.run
                && self.scope.has_transaction(&row.gid, known.saga(), known.own_resources())
                && branch.is_some_and(|branch| branch.resource == resource)
                && is_function_of(known, &id, &sagas)
        };
        rows.retain(|row| match logged.get(&row.gid) {
            None | Some(LoggedRun::Unfinished) => false,
            Some(LoggedRun::Absent) => deletes,
            Some(LoggedRun::Ended(known, _)) if deletes => !known.is_mixed(),
            Some(LoggedRun::Ended(known, at_ms)) => {
                let is_due = known.is_erased() || (*at_ms <= latest_ms && !known.is_mixed());
                is_due && id_of(row).is_some_and(|id| is_own(row, known, id))
            }
        });
        Ok(EndedSteps { rows, ended_for_ms })
    }

    async fn logged_runs(self, rows: &[BarrierRow]) -> Result<HashMap<String, LoggedRun>, Problem> {
        let mut gids = Vec::from_iter(rows.iter().map(|row| row.gid.clone()));
        gids.sort_unstable();
        gids.dedup();
        let read = self.api.runs.read_unless_store_is_down(move |reader| {
            let mut logged = HashMap::new();
            for gid in gids {
                let entries = reader.stream(&gid)?;
                let run = match (entries.last(), known_from(&entries)) {
                    (None, _) => LoggedRun::Absent,
                    (Some(last), Some(known)) if known.finished => {
                        LoggedRun::Ended(Box::new(known), last.at_ms)
                    }
                    (Some(_), _) => LoggedRun::Unfinished,
                };
                logged.insert(gid, run);
            }
            Ok(logged)
        });
        Ok(read.await?)
    }
}

/// The row of an item has its number after a dot.
fn id_of(row: &BarrierRow) -> Option<BranchId> {
    BranchId::parse(row.branch.split('.').next()?)
}

/// Whether a branch calls a function of one of these sagas. An erased run has no calls any more, so
/// only its own saga can tell, if it has one.
fn is_function_of(known: &Known, id: &BranchId, sagas: &[String]) -> bool {
    let is_listed = |saga: &str| sagas.iter().any(|it| it == saga);
    if known.is_erased() {
        known.saga().and_then(|saga| saga.split('@').next()).is_none_or(is_listed)
    } else {
        function_of(known, id.index).is_some_and(|function| is_listed(function.saga))
    }
}
