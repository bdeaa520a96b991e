//! Begins the try that a restart has recorded.

use std::time::Duration;

use handfast_core::transaction::{Known, NextTry};
use handfast_node_base::{
    platform::{backoff::Backoff, cluster::node_calls::Call, context::Unlimited},
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    HolderResponse, Rejected, encode_response,
    next_try::restart::{Objection, marked_route, restart_of},
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::saga_of;
use crate::sagas::{Definitions, Start, StartOrigin, start::AbortedRun};

/// How long the first record of a try may take to reach the log.
const STORED_WITHIN: Duration = Duration::from_secs(10);

/// Begins the next try of a run at the holder of that try, which reads all else from the log.
#[derive(Serialize, Deserialize)]
pub(crate) struct BeginTry {
    restart_of: String,
}

impl Call for BeginTry {
    const NAME: &'static str = "begin-try";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl BeginTry {
    /// Carries it out at a share.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<HolderResponse, Problem> {
        encode_response(Box::pin(definitions.begin_try_here(&self.restart_of)).await)
    }
}

impl Definitions {
    /// Begins the next try of a run that was restarted earlier, unless that try has begun.
    pub(super) async fn complete_restart(&self, gid: &str, known: &Known) -> Result<(), Problem> {
        let Some(next) = known.next_try() else { return Ok(()) };
        if self.is_try_due(gid, next).await? {
            self.begin_try(gid, next).await?;
        }
        Ok(())
    }

    /// Whether a recorded try has yet to begin. Fails with `wrong_state` if it never may.
    pub(super) async fn is_try_due(&self, gid: &str, next: &NextTry) -> Result<bool, Problem> {
        let coordinator = self.transactions.coordinator();
        if let Some(stored) = coordinator.api().stored_run(&next.gid).await? {
            return check_is_restart(&stored, gid).map(|()| false);
        }
        let age_ms = coordinator.transaction_time_ms().saturating_sub(next.at_ms);
        if age_ms > coordinator.api().retention_ms() / 2 {
            let detail = format!(
                "`{gid}` was restarted as `{}` more than half the retention period ago, and the \
                 log lacks that try: it may have committed, and be forgotten",
                next.gid
            );
            let cure =
                "Look at its participants. If the work is not done, start it under a new gid.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        Ok(true)
    }

    /// Returns when the log has the next try of `gid`.
    pub(super) async fn begin_try(&self, gid: &str, next: &NextTry) -> Result<(), Problem> {
        let call = BeginTry { restart_of: gid.into() };
        let here = Box::pin(self.begin_try_here(gid));
        let begun = self.transactions.coordinator().role().run_at_holder(&next.gid, call, here);
        let Err(mut problem) = begun.await else { return Ok(()) };
        if problem.wire().code == codes::OTHER_CONTENT.name {
            return Objection::Superseded.check(gid);
        }
        problem.wire_mut().detail += "; the restart is recorded, and the node keeps trying";
        Err(problem.cure("The try begins when the cause has passed. Do not start the work anew."))
    }

    async fn begin_try_here(&self, gid: &str) -> Result<(), Problem> {
        self.transactions.check_active().await?;
        let api = self.transactions.coordinator().api();
        let known = api.stored_run(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let next = known.next_try().ok_or(Rejected::NoSuchTransaction)?;
        // The operator's scope was checked before the restart was recorded.
        Box::pin(self.start(Start::of_restart(gid, &known, next)?, &Unlimited)).await?;
        let end = Instant::now() + STORED_WITHIN;
        let mut backoff = Backoff::new();
        loop {
            match api.stored_run(&next.gid).await {
                Ok(Some(stored)) if check_is_restart(&stored, gid).is_ok() => return Ok(()),
                Ok(Some(_)) => return Err(Rejected::OtherContent.into()),
                Ok(None) if Instant::now() < end => backoff.wait().await,
                Ok(None) | Err(_) => {
                    let detail = format!("it is not known whether `{}` has begun", next.gid);
                    return Err(Problem::new(&codes::UNKNOWN, detail));
                }
            }
        }
    }
}

impl Start {
    /// The start of the try that follows the aborted run `gid`.
    pub(super) fn of_restart(gid: &str, known: &Known, next: &NextTry) -> Result<Self, Problem> {
        let mut request = wire::RunSaga { gid: Some(next.gid.clone()), ..Default::default() };
        let plan = known.plan.as_ref().ok_or(Rejected::Damaged)?;
        handfast_saga::digits::set_input(&mut request, &plan.terms.input)
            .map_err(|_| Rejected::Damaged)?;
        request.version = Some(next.version);
        request.wait = Some(wire::Wait::None);
        let aborted = AbortedRun { gid: gid.into(), known: known.clone() };
        Ok(Self {
            origin: StartOrigin::Restart(Box::new(aborted)),
            marked_route: marked_route(known),
            ..Self::new(saga_of(known)?.0, request)
        })
    }
}

fn check_is_restart(stored: &Known, gid: &str) -> Result<(), Problem> {
    match restart_of(stored) {
        Some(restart) if restart.gid == gid => Ok(()),
        _ => Objection::Superseded.check(gid),
    }
}
