//! Answers participants that ask what was decided for a branch.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    transaction::{Answer, Input},
};
use handfast_runtime::Addressed;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{ended::lives, orphans::gid_of};
use crate::{
    coordinator::{Coordinator, model::requests::Rejected, runs::callers::ResponseDetail},
    members::{Call, To},
    problem::Problem,
};

/// Most time to wait for another node. The participant then asks again.
const WITHIN: Duration = Duration::from_secs(3);

/// An inquiry, for the holder of its gid, or else for the share that began its run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inquire {
    branch: BranchId,
    gid: Option<String>,
}

impl Call for Inquire {
    const NAME: &'static str = "inquire";
    const MAY_REPEAT: bool = true;
    type Answer = wire::Inquiry;
}

impl Coordinator {
    /// Answers the inquiry of a participant: what was decided for its branch. If only another node
    /// can tell, it is pending.
    ///
    /// # Errors
    /// Not known now; ask again.
    pub async fn inquire(&self, branch: BranchId) -> Result<wire::Inquiry, Rejected> {
        let (inner, run) = (&self.inner, branch.run);
        if branch.cluster != inner.cluster {
            return Err(Rejected::NoSuchTransaction);
        }
        match gid_of(inner, run).await? {
            Some(gid) if inner.holds(&gid) => self.inquire_here(gid, &branch).await,
            Some(_) => Ok(wire::Inquiry::Pending),
            None if inner.members().is_some() && run.epoch != inner.runs.epoch => {
                Ok(wire::Inquiry::Pending)
            }
            None if inner.loss.is_unclear(None, run) => Err(Rejected::DecisionLost),
            None => {
                // The run is not open, and nothing was decided: presumed abort. An inquiry about a
                // later epoch than ours is for a successor, or else a mistake of the participant.
                inner.ownership.confirm().await.map_err(|_| Rejected::Stopping)?;
                let ours = run.epoch <= inner.runs.epoch;
                if ours { Ok(wire::Inquiry::Abort) } else { Err(Rejected::NoSuchTransaction) }
            }
        }
    }

    /// As [`Coordinator::inquire`], but asks the node that can tell.
    pub(crate) async fn inquire_anywhere(
        &self,
        branch: BranchId,
    ) -> Result<wire::Inquiry, Problem> {
        let (inner, run) = (&self.inner, branch.run);
        let Some(members) = inner.members().filter(|_| branch.cluster == inner.cluster) else {
            return Ok(self.inquire(branch).await?);
        };
        // Before the log is read: until its end, a share can record a commit.
        let map = match lives(&members.spread.map(), run.epoch) {
            true => None,
            false => Some(inner.map_after(&[run.epoch].into()).await?),
        };
        let gid = gid_of(inner, run).await?.map(|gid| gid.to_string());
        let to = match (&gid, map.filter(|map| !lives(map, run.epoch))) {
            (Some(gid), _) => To::holder_of(gid),
            (None, None) => To::Share(run.epoch),
            (None, Some(_)) if inner.loss.is_unclear(None, run) => {
                return Err(Rejected::DecisionLost.into());
            }
            (None, Some(map)) if map.has_ended(run) => return Ok(wire::Inquiry::Abort),
            (None, Some(_)) => return Err(Rejected::NoSuchTransaction.into()),
        };
        match tokio::time::timeout(WITHIN, members.call(to, Inquire { branch, gid })).await {
            // That share has ended, or is silent. Its end will decide.
            Ok(Err(_)) if matches!(to, To::Share(_)) => Ok(wire::Inquiry::Pending),
            Ok(answer) => answer,
            Err(_) => Ok(wire::Inquiry::Pending),
        }
    }

    /// Answers an inquiry that another node has passed on.
    pub(crate) async fn inquired(&self, asked: Inquire) -> Result<wire::Inquiry, Problem> {
        self.inner.ownership.check_for_open_work().await?;
        Ok(match asked.gid {
            Some(gid) if self.inner.holds(&gid) => {
                self.inquire_here(gid.into(), &asked.branch).await
            }
            Some(_) => Err(Rejected::Stopping),
            None => self.inquire(asked.branch).await,
        }?)
    }

    async fn inquire_here(&self, gid: Arc<str>, of: &BranchId) -> Result<wire::Inquiry, Rejected> {
        let (inner, run) = (&self.inner, of.run);
        if inner.loss.is_unclear(Some(&gid), run) {
            return Err(Rejected::DecisionLost);
        }
        let waiting = inner.callers.wait(ResponseDetail::Outcome);
        let input = Input::Inquired { request: waiting.request, run };
        inner.driver.try_send(Addressed { stream: gid, input, fresh: false })?;
        let told = inner.ownership.unless_down(waiting).await.flatten();
        match told.ok_or(Rejected::Stopping)??.answer {
            Answer::InquiryCommit if !inner.is_commit_held((run, of.index)) => {
                Ok(wire::Inquiry::Commit)
            }
            Answer::InquiryAbort => Ok(wire::Inquiry::Abort),
            _ => Ok(wire::Inquiry::Pending),
        }
    }
}
