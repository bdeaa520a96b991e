//! Checks an operator's request to move the deadline of a run, and turns it into the machine's
//! command.
//!
//! A step's call has told its barrier to keep the step's row until the deadline of that time, and
//! an undo whose row is pruned undoes nothing. So a long extension needs the operator's word that
//! the rows last.

use handfast_core::{
    plan::Kind,
    transaction::{Command, Known},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::{WAIT_MS_MAX, span};
use handfast_wire as wire;

use super::scoped::ScopedApi;

/// `handfast barrier prune` keeps a row for at least 14 days after the deadline that its call has
/// named. Half of that is left for a slow undo.
const COVERED_BY_BARRIERS_MS: u64 = 7 * 24 * 3_600_000;

impl ScopedApi<'_> {
    pub(super) async fn checked_extension(
        self,
        gid: &str,
        by_ms: u64,
        outlast_barriers: bool,
    ) -> Result<Command, Problem> {
        let runs = &self.api.runs;
        if runs.has_older_nodes() {
            let detail = "a node of an earlier release could not read the new deadline";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure("Upgrade all nodes."));
        }
        // The machine explains why a run without these has no deadline to move.
        let known = runs.known(gid).await?.filter(|known| known.decision.is_none());
        let Some(known) = known else { return Ok(Command::Extend { by_ms }) };
        let left_ms = match known.deadline_ms() {
            Some(at_ms) => at_ms.saturating_sub(runs.now_ms()),
            None => known.queue_terms().and_then(|it| it.deadline_after_ms).unwrap_or(0),
        };
        if left_ms.saturating_add(by_ms) > WAIT_MS_MAX {
            let detail = "`by`: the deadline would be more than 366 days away";
            return Err(Problem::new(&codes::BAD_TIME, detail).cure("Move it by less."));
        }
        let total_ms = known.extended_ms().saturating_add(by_ms);
        if total_ms > COVERED_BY_BARRIERS_MS && may_need_barrier_row(&known) && !outlast_barriers {
            let detail = format!(
                "`by`: the deadline would be {} after the first one, which needs \
                 `outlast_barriers`: barriers keep the rows of its steps until then, and an undo \
                 whose row is pruned reports success, but undoes nothing",
                span(total_ms)
            );
            let cure = "Check that your barriers are pruned only at a greater age than that, and \
                        add `outlast_barriers` (`--outlast-barriers`).";
            return Err(Problem::new(&codes::BAD_TIME, detail).cure(cure));
        }
        Ok(Command::Extend { by_ms })
    }
}

/// The length of an extension, in ms.
pub(super) fn extension_ms(by: &str) -> Result<u64, Problem> {
    let bad = |why: &str| Problem::new(&codes::BAD_TIME, format!("`by` {why}"));
    match wire::duration_ms(by).map_err(bad)? {
        0 => Err(bad("is zero").cure("Give the time to add, such as `3d`.")),
        by_ms => Ok(by_ms),
    }
}

/// Whether a call that a barrier has recorded may still have to be undone or confirmed.
fn may_need_barrier_row(known: &Known) -> bool {
    let Some(plan) = known.plan.as_ref().filter(|_| !known.is_queued()) else { return false };
    let is_reverted = |at| plan.kind(at) == Kind::Step && plan.has_undo(at) || plan.reserves(at);
    (0..).take(known.branches.len()).any(is_reverted)
}
