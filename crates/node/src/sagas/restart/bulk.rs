//! Restarts the aborted runs that a filter selects, one page at a time.

use futures_util::{StreamExt as _, stream};
use handfast_node_base::{
    platform::operator_commands,
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{RestartResult, RestartRun};
use crate::sagas::Definitions;

/// The maximum number of runs that are restarted at the same time.
pub(super) const AT_ONCE: usize = 32;

impl Definitions {
    /// Restarts one page of the aborted runs in scope. `by` is the operator.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn restart_all(
        &self,
        wanted: wire::BulkRestart,
        by: &str,
    ) -> Result<wire::BulkRestarted, Problem> {
        self.transactions.check_active().await?;
        if wanted.version.is_some() && wanted.filter.saga.as_ref().is_none_or(String::is_empty) {
            let detail = "`version` needs `filter.saga`, because each saga has its own versions";
            return Err(Problem::new(&codes::BAD_QUERY, detail).cure("Name the saga."));
        }
        if wanted.filter.error.as_ref().is_some_and(|error| !error.is_empty()) {
            let detail = "`error` selects only runs that are stuck, mixed or retrying, so it \
                          misses those that can be restarted";
            let cure = "Select by `saga`, `label` and time. `handfast saga status` shows the \
                        failing steps.";
            return Err(Problem::new(&codes::BAD_QUERY, detail).cure(cure));
        }
        let command = RestartRun {
            gid: String::new(),
            version: wanted.version,
            reason: operator_commands::reason(wanted.reason)?,
            by: by.into(),
            scope: self.scope.clone(),
            dry_run: wanted.dry_run == Some(true),
            is_bulk: true,
            anyway: false,
            again: wanted.again,
        };
        let transactions = self.transactions.within(&self.scope);
        let page = transactions.list_aborted(wanted.filter).await?;
        let mut all = wire::BulkRestarted::default();
        all.done.dry_run = command.dry_run;
        all.done.next = page.next;
        all.done.unchecked = page.unchecked;
        let results = page.transactions.into_iter().map(|line| {
            let command = RestartRun { gid: line.gid, ..command.clone() };
            async move {
                let result = command.send(self).await;
                (command.gid, result)
            }
        });
        let mut results = stream::iter(results).buffered(AT_ONCE);
        while let Some((gid, result)) = results.next().await {
            add_result(&mut all, gid, result);
        }
        Ok(all)
    }
}

fn add_result(all: &mut wire::BulkRestarted, gid: String, result: Result<RestartResult, Problem>) {
    match result {
        Ok(RestartResult { left_out: Some(word), .. }) => {
            all.left_out.entry(word).or_default().push(gid);
        }
        Ok(RestartResult { restarted, .. }) if restarted.already => {
            all.restarted_as.insert(gid.clone(), restarted.restarted_as);
            all.done.already.push(gid);
        }
        Ok(RestartResult { restarted, .. }) => {
            all.done.warnings.extend(warning(&restarted).map(|text| (gid.clone(), text)));
            // Each saga has a list, so that a preview can warn of several.
            let places = all.gid_uses.entry(restarted.saga).or_default();
            if places.is_empty() {
                *places = restarted.gid_uses;
            }
            all.restarted_as.insert(gid.clone(), restarted.restarted_as);
            all.done.taken.push(gid);
        }
        Err(problem) if problem.wire().code == codes::UNKNOWN.name => all.done.unknown.push(gid),
        Err(problem) => drop(all.done.refused.insert(gid, problem.line())),
    }
}

fn warning(restarted: &wire::Restarted) -> Option<String> {
    // Every caution that was known beforehand has left its run out.
    if !restarted.cautions.is_empty() {
        return Some("a delivery may have announced the abort just before the restart".into());
    }
    let names = restarted.cancelled.join("`, `");
    (!names.is_empty()).then(|| format!("the restart cancels the delivery of `{names}`"))
}
