//! Refuses new transactions that may have run in the lost part of the log.

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_core::{id::BranchId, transaction::Branch, work::Work};

use crate::coordinator::{
    model::{Begin, Rejected},
    recovery::Recovery,
    resources::Resource,
};
use crate::{hold, problem::Problem};

impl Recovery {
    /// Refuses a new transaction that wants locks which are on hold, or that may have run in the
    /// lost time without leaving a mark.
    pub(crate) async fn check_hold(&self, begin: &Begin) -> Result<(), Problem> {
        if self.runs.look(&begin.gid).await?.is_some() {
            return Ok(());
        }
        let leaves_mark = |branch: &Branch| {
            let resource = self.resources.get(&branch.resource);
            !matches!(branch.planned.work, Work::Calls(_))
                && resource.is_none_or(|resource| resource.can.runs_sql)
        };
        let is_marked = !begin.branches.is_empty() && begin.branches.iter().all(leaves_mark);
        if self.runs.loss().is_on_hold() && !begin.is_new && !is_marked {
            // This answer says more.
            self.check_marks(&begin.gid.as_str().into(), &begin.branches).await?;
            return Err(hold::refusal("a transaction with this gid may have run before"));
        }
        if begin.locks.names.is_empty() {
            Ok(())
        } else {
            self.isolation.named_locks().check_hold().await
        }
    }

    /// Refuses a request that is not in the log, but in a database: it ran before the loss. A
    /// repeated request has the same branches, so only their resources are asked. An open
    /// transaction begins without branches, so all resources are asked.
    pub(crate) async fn check_marks(
        &self,
        gid: &Arc<str>,
        branches: &[Branch],
    ) -> Result<(), Rejected> {
        if !self.runs.loss().is_recent() {
            return Ok(());
        }
        let name = Arc::clone(gid);
        let known = self.runs.driver().ask_about(Arc::clone(gid), move |partition| {
            partition.look(&name).is_ok_and(|seen| seen.is_some())
        });
        if known.await? {
            return Ok(());
        }
        let is_asked = |resource: &&Arc<Resource>| {
            branches.is_empty() || branches.iter().any(|branch| branch.resource == resource.name)
        };
        let asked = self.resources.values().filter(is_asked).map(async |resource| {
            let marks = resource.participant.marks_of(Arc::clone(gid)).await;
            (&resource.name, marks)
        });
        let (mut ended, mut silent) = (Vec::new(), None);
        for (resource, marks) in join_all(asked).await {
            match marks {
                Ok(marks) => {
                    let before =
                        marks.into_iter().filter(|mark| self.runs.loss().is_before(mark.run));
                    ended.extend(before.map(|mark: BranchId| format!("{mark} at `{resource}`")));
                }
                Err(fault) => silent = Some(format!("`{resource}`: {fault}")),
            }
        }
        match (ended.is_empty(), silent) {
            (false, _) => Err(Rejected::RanBeforeLoss(ended.join(", "))),
            (true, Some(silent)) => Err(Rejected::MarksUnknown(silent)),
            (true, None) => Ok(()),
        }
    }
}
