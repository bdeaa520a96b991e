//! Keeps a transaction from taking effect twice after the log has lost its newest records. The log
//! then no longer recognises a repeated request, so the databases are searched for marks (commit
//! records) under its gid, and under the gids of its other tries, such as `order-1:try2`. A request
//! that would leave no mark is refused while the node is on hold. `api` calls this before it begins
//! a transaction, and `held` before an operator's command.

use std::sync::Arc;

use futures_util::{FutureExt as _, future::join_all};
use handfast_core::{
    id::BranchId,
    transaction::{Branch, Command, Known},
    work::Work,
};
use handfast_node_base::{
    platform::{
        refusal_after_restore,
        retry_gids::{BusinessKey, split},
    },
    problem::Problem,
};

use crate::{
    model::{Begin, Rejected},
    recovery::Recovery,
    resources::Resource,
};

impl Recovery {
    /// Refuses a new transaction that wants locks which are on hold, or that may have run in the
    /// lost time without leaving a mark.
    pub(crate) async fn check_hold(&self, begin: &Begin) -> Result<(), Problem> {
        if begin.keeps_lost_row() || self.runs.look(&begin.gid).await?.is_some() {
            return Ok(());
        }
        let leaves_mark = |branch: &Branch| {
            let resource = self.resources.get(&branch.resource);
            !matches!(branch.planned.work, Work::Calls(_))
                && resource.is_none_or(|resource| resource.can.runs_sql)
        };
        // An open transaction can still get branches that leave no mark.
        let is_marked = !begin.is_open() && begin.branches.iter().all(leaves_mark);
        if self.runs.loss().is_on_hold() && !begin.is_new && !is_marked {
            // A refusal because of a mark tells the caller more, so it comes first.
            self.check_marks(begin).await?;
            return Err(refusal_after_restore::refusal(
                "a transaction with this gid may have run before",
            ));
        }
        if begin.locks.names.is_empty() {
            Ok(())
        } else {
            self.isolation.named_locks().check_hold().await
        }
    }

    /// Refuses a request that is not in the log, but in a database: it or another try of its key
    /// ran before the loss. A repeated request has the same branches, so only their resources are
    /// asked. An open transaction can get other branches, so all resources are asked.
    pub(crate) async fn check_marks(&self, begin: &Begin) -> Result<(), Rejected> {
        if !self.runs.loss().is_recent() {
            return Ok(());
        }
        let gid = Arc::<str>::from(begin.gid.as_str());
        let known = self.runs.driver().ask_about(Arc::clone(&gid), move |partition| {
            partition.look(&gid).is_ok_and(|seen| seen.is_some())
        });
        if known.await? {
            return Ok(());
        }
        let is_asked = |resource: &Resource| {
            begin.is_open() || begin.branches.iter().any(|branch| branch.resource == resource.name)
        };
        // Boxed, because every request holds this future, and few come here.
        match Box::pin(self.marks_of_tries(&begin.gid, None, is_asked)).await? {
            Some(marks) => Err(Rejected::RanBeforeLoss(marks)),
            None => Ok(()),
        }
    }

    /// Refuses to let a held transaction continue if another try of its key has committed in the
    /// lost period. It was undone before that, so it must neither commit nor undo that try's work.
    pub(crate) async fn check_later_tries(
        &self,
        gid: &str,
        command: &Command,
    ) -> Result<(), Rejected> {
        let continues = matches!(command, Command::Retry { .. } | Command::Edit { .. });
        // The commit of which a caller has told the operator may be that of the other try.
        let declares = matches!(command, Command::Resolve { committed: true, anyway: true, .. });
        let is_checked = continues || declares;
        if !is_checked || !self.runs.loss().holds_gid(gid) {
            return Ok(());
        }
        let may_act = |known: &Known| {
            if declares {
                return known.takes_branches();
            }
            let mut branches = (0..).take(known.branches.len());
            known.decision.is_none()
                || branches.any(|at| known.is_called(at) && known.is_pending(at))
        };
        let Some(known) = self.runs.known(gid).await?.filter(may_act) else { return Ok(()) };
        let is_block = known.plan.is_some_and(|plan| plan.terms.is_joinable());
        let marks = match self.marks_of_tries(gid, Some(split(gid).1), |_| true).await {
            // A database that is down must not keep every held saga from continuing.
            Err(_) if !is_block => None,
            marks => marks?,
        };
        marks.map_or(Ok(()), |marks| {
            Err(Rejected::WrongState(format!(
                "it was undone in the lost period, because another try has committed ({marks}): \
                 `:abort` it, and `:resolve` each branch as aborted"
            )))
        })
    }

    /// Describes the branches that the tries of a gid's key have committed before the loss, but
    /// for the try with the number `except`. `None` if there are none.
    async fn marks_of_tries(
        &self,
        gid: &str,
        except: Option<usize>,
        is_asked: impl Fn(&Resource) -> bool,
    ) -> Result<Option<String>, Rejected> {
        let key = BusinessKey::of_try(gid);
        let mut asked = Vec::new();
        for resource in self.resources.values().filter(|resource| is_asked(resource)) {
            let marks = resource.participant.marks_of_tries(key.gids());
            asked.push(marks.map(|marks| (&resource.name, marks)));
        }
        let mut ended = Vec::new();
        let mut silent = None;
        for (resource, marks) in join_all(asked).await {
            let describe = |(mark, of): (BranchId, String)| {
                let counts =
                    Some(key.number_of(&of)?) != except && self.runs.loss().is_before(mark.run);
                let of = if of == gid { String::new() } else { format!(" of `{of}`") };
                counts.then(|| format!("{mark}{of} at `{resource}`"))
            };
            match marks {
                Ok(marks) => ended.extend(marks.into_iter().filter_map(describe)),
                Err(fault) => silent = Some(format!("`{resource}`: {fault}")),
            }
        }
        match (ended.is_empty(), silent) {
            (false, _) => Ok(Some(ended.join(", "))),
            (true, Some(silent)) => Err(Rejected::MarksUnknown(silent)),
            (true, None) => Ok(None),
        }
    }
}
