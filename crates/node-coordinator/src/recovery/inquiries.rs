//! Answers a participant that asks for the decision about one of its prepared branches, so that it
//! can release its locks without waiting for the node's call. A run that is neither open nor
//! recorded is presumed aborted. That answer is given only when no node can still commit the run,
//! and the log cannot have lost its decision. In a spread cluster, the inquiry is forwarded to the
//! node that can tell.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    transaction::{Answer, Input},
};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, To},
    problem::Problem,
};
use handfast_runtime::Addressed;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{Recovery, ended::is_epoch_alive};
use crate::{model::Rejected, runs::ResponseDetail};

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
    type Response = wire::Inquiry;
}

impl Recovery {
    /// Answers the inquiry of a participant: what was decided for its branch. If only another node
    /// can tell, it is pending.
    pub(crate) async fn inquire(&self, branch: BranchId) -> Result<wire::Inquiry, Rejected> {
        let run = branch.run;
        if branch.cluster != *self.runs.cluster() {
            return Err(Rejected::NoSuchTransaction);
        }
        match self.runs.gid_of(run).await? {
            Some(gid) if self.role.holds(&gid) => self.inquire_here(gid, &branch).await,
            Some(_) => Ok(wire::Inquiry::Pending),
            None if self.role.ownership().members().is_some()
                && run.epoch != self.runs.table().epoch =>
            {
                Ok(wire::Inquiry::Pending)
            }
            None if self.runs.loss().is_unclear(None, run) => Err(Rejected::DecisionLost),
            None => {
                // The run is not open, and nothing was decided: presumed abort. An inquiry about a
                // later epoch than ours is for a successor, or else a mistake of the participant.
                self.role.ownership().confirm().await.map_err(|_| Rejected::Stopping)?;
                let ours = run.epoch <= self.runs.table().epoch;
                if ours { Ok(wire::Inquiry::Abort) } else { Err(Rejected::NoSuchTransaction) }
            }
        }
    }

    /// As [`Recovery::inquire`], but asks the node that can tell.
    pub(crate) async fn inquire_anywhere(
        &self,
        branch: BranchId,
    ) -> Result<wire::Inquiry, Problem> {
        let run = branch.run;
        let Some(members) =
            self.role.ownership().members().filter(|_| branch.cluster == *self.runs.cluster())
        else {
            return Ok(self.inquire(branch).await?);
        };
        // The share's end is confirmed before the log is read, because a share can record a commit
        // until it ends.
        let map = match is_epoch_alive(&members.spread.map(), run.epoch) {
            true => None,
            false => Some(self.role.map_after(&[run.epoch].into()).await?),
        };
        let gid = self.runs.gid_of(run).await?.map(|gid| gid.to_string());
        let to = match (&gid, map.filter(|map| !is_epoch_alive(map, run.epoch))) {
            (Some(gid), _) => To::holder_of(gid),
            (None, None) => To::Share(run.epoch),
            (None, Some(_)) if self.runs.loss().is_unclear(None, run) => {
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
        self.role.ownership().check_for_open_work().await?;
        Ok(match asked.gid {
            Some(gid) if self.role.holds(&gid) => {
                self.inquire_here(gid.into(), &asked.branch).await
            }
            Some(_) => Err(Rejected::Stopping),
            None => self.inquire(asked.branch).await,
        }?)
    }

    async fn inquire_here(&self, gid: Arc<str>, of: &BranchId) -> Result<wire::Inquiry, Rejected> {
        let run = of.run;
        if self.runs.loss().is_unclear(Some(&gid), run) {
            return Err(Rejected::DecisionLost);
        }
        let waiting = self.runs.callers().wait(ResponseDetail::WithBranches);
        let input = Input::Inquired { request: waiting.request, run };
        self.runs.driver().try_send(Addressed { stream: gid, input, fresh: false })?;
        let told = self.role.ownership().unless_down(waiting).await.flatten();
        match told.ok_or(Rejected::Stopping)??.answer {
            Answer::InquiryCommit if !self.isolation.is_commit_held((run, of.index)) => {
                Ok(wire::Inquiry::Commit)
            }
            Answer::InquiryAbort => Ok(wire::Inquiry::Abort),
            _ => Ok(wire::Inquiry::Pending),
        }
    }
}
