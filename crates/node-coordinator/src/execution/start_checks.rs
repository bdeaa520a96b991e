//! Checks the sagas that a transaction will start after its commit, while that transaction can
//! still abort. A start with an invalid input, or one that needs a lock of the starting
//! transaction, would otherwise be stuck when nothing can be undone. The check runs when the
//! request arrives, and again when an output that a start uses becomes known.

use std::{collections::BTreeSet, sync::Arc};

use handfast_core::{
    plan::{Planned, Terms},
    rules::Rules,
    transaction::Known,
    vote::Proof,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::SAGAS;

use super::Execution;
use crate::model::{
    NewOutput, other_values,
    start_deliveries::{SagaStart, filled_starts, saga_of},
};

/// The transaction that has a start among its branches.
pub(crate) struct StartingTransaction<'a> {
    pub(crate) gid: &'a str,
    pub(crate) terms: &'a Terms,
    /// The outputs of its branches, and the other values that templates can name.
    pub(crate) outputs: Vec<(String, Proof)>,
    /// The locks of its request; `None` if it has begun, and they must be looked up.
    pub(crate) locks: Option<&'a [Arc<str>]>,
}

impl Execution {
    /// Checks the runs of a start that has its terms, and all outputs that it uses. Returns the
    /// names of the lines in which they will stand: their locks, or their key.
    pub(crate) async fn check_start(
        self: &Arc<Self>,
        parent: &StartingTransaction<'_>,
        planned: &Planned,
        rules: Option<&Rules>,
    ) -> Result<BTreeSet<Arc<str>>, Problem> {
        let mut locks = BTreeSet::new();
        let starter = self.resources.starts_at(SAGAS)?.starter()?;
        let calls = filled_starts(planned, rules, (&parent.terms.input, &parent.outputs));
        for call in calls.map_err(|why| Problem::new(&codes::BAD_CALL, why))? {
            let run = starter.check(SagaStart::of(&call, parent.gid)?).await?;
            if !run.locks.names.is_empty() && !parent.terms.releases_locks_early {
                self.refuse_shared_lock(parent, &run.locks.names).await?;
            }
            let terms = run.terms.unwrap_or_default();
            let saga = saga_of(&call);
            match terms.queue_key.filter(|_| self.isolation.has_concurrency(saga)) {
                Some(key) => locks.extend([format!("{saga} {key}").into()]),
                None => locks.extend(run.locks.names),
            }
        }
        Ok(locks)
    }

    async fn refuse_shared_lock(
        self: &Arc<Self>,
        parent: &StartingTransaction<'_>,
        needed: &[Arc<str>],
    ) -> Result<(), Problem> {
        let mut held = parent.locks.unwrap_or_default().to_vec();
        if parent.locks.is_none()
            && let Some(mut view) = self.known_view(parent.gid).await
        {
            self.isolation.named_locks().refresh(&mut view).await;
            held.extend(view.locks.into_iter().map(Arc::<str>::from));
        }
        let Some(lock) = needed.iter().find(|lock| held.contains(lock)) else { return Ok(()) };
        let detail = format!(
            "`locks`: the run needs {lock:?}, which this transaction holds until the run has begun"
        );
        Err(Problem::new(&codes::BAD_LOCK, detail).cure(
            "Take the lock in only one of them, or say `release_locks: before_deliveries` in the \
             `defaults` of the starting saga.",
        ))
    }

    /// Checks the starts that have waited for this output. A check that cannot be made now refuses
    /// nothing.
    pub(super) async fn check_completed_starts(
        self: &Arc<Self>,
        gid: &str,
        known: &Known,
        new: &NewOutput<'_>,
    ) -> Result<(), Problem> {
        let Some(plan) = &known.plan else { return Ok(()) };
        for at in new.completed_starts() {
            let mut outputs = new.values().1.to_vec();
            outputs.extend(other_values(gid, Some(known)));
            let parent = StartingTransaction { gid, terms: &plan.terms, outputs, locks: None };
            let planned = &plan.branches[usize::from(at)];
            if let Err(refusal) = self.check_start(&parent, planned, plan.rules(at)).await
                && !refusal.wire().retryable
                && refusal.wire().status < 500
            {
                return Err(refusal.branch(&known.branches[usize::from(at)].name));
            }
        }
        Ok(())
    }
}
