//! Checks and begins the runs that transactions start with their commit.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use handfast_core::transaction::Index;
use handfast_node_base::{
    platform::{backoff::Backoff, cluster::node_calls::Call, context::Unlimited, scope::Scope},
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    Begin, HolderResponse, Rejected, SagaStarter,
    checks::Trace,
    encode_response,
    start_deliveries::{SagaStart, StartTerms},
};
use handfast_runtime::stop_point;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Start, StartOrigin};
use crate::sagas::Definitions;

/// How long the first record of a run may take to reach the log.
const STORED_WITHIN: Duration = Duration::from_secs(10);

/// Begins a run at the holder of its gid. The delivery repeats it.
#[derive(Serialize, Deserialize)]
pub(crate) struct StartRun {
    start: SagaStart,
    trace: Trace,
}

impl Call for StartRun {
    const NAME: &'static str = "start-run";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl StartRun {
    /// Carries it out at a share.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<HolderResponse, Problem> {
        let started =
            async { definitions.start_durably(Start::of_commit(&self.start, self.trace)?).await };
        encode_response(Box::pin(started).await)
    }
}

impl SagaStarter for Definitions {
    fn terms<'a>(
        &'a self,
        saga: &'a str,
        version: Option<u32>,
        scope: &'a Scope,
        depth: u32,
    ) -> BoxFuture<'a, Result<StartTerms, Problem>> {
        Box::pin(async move {
            self.refresh().await?;
            let last = self.sagas.version(saga, None).map(|last| last.saga.definition.version);
            let is_older = version.is_some() && version != last;
            let version = self.within(scope).find(saga, version)?.saga.definition.version;
            Ok(StartTerms { version, is_older, depth, scope: scope.clone() })
        })
    }

    fn check(&self, start: SagaStart) -> BoxFuture<'_, Result<Begin, Problem>> {
        Box::pin(async move {
            let SagaStart { saga, gid, terms, .. } = &start;
            terms.scope.check_name("gid", gid)?;
            self.refresh().await?;
            // The next check would look for the run of a missing saga, which another node may hold.
            self.within(&terms.scope).find(saga, Some(terms.version))?;
            let mut checked = Start::of_commit(&start, Trace::default())?;
            checked.request.version = Some(terms.version);
            let refusal = match self.check_start(checked).await {
                Err(refusal) if refusal.wire().status < 500 => refusal,
                result => return result,
            };
            // Its caller would conclude that nothing has begun, so a repeat must not be refused.
            let mut repeat = Start::of_commit(&start, Trace::default())?;
            let version = self.version_of_repeated_run(&repeat, &repeat.request).await?;
            if version.is_none_or(|version| self.sagas.version(saga, Some(version)).is_none()) {
                return Err(refusal);
            }
            repeat.request.version = version;
            self.check_start(repeat).await
        })
    }

    fn has_waited<'a>(
        &'a self,
        parent: &'a str,
        start: Index,
    ) -> BoxFuture<'a, Result<bool, Problem>> {
        let api = self.transactions.coordinator().api();
        Box::pin(async move { Ok(api.has_waited_before(parent, start).await?) })
    }

    fn start(&self, start: SagaStart, trace: Trace) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move {
            let call = StartRun { start: start.clone(), trace: trace.clone() };
            let here =
                Box::pin(async { self.start_durably(Start::of_commit(&start, trace)?).await });
            self.transactions.coordinator().role().run_at_holder(&start.gid, call, here).await
        })
    }

    fn carry_out_row<'a>(
        &'a self,
        gid: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(self.carry_out_kept(gid, body))
    }

    fn hand_over_signals<'a>(
        &'a self,
        gid: &'a str,
        wait: Index,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(self.transactions.unscoped().hand_over_signals(gid, wait))
    }
}

impl Definitions {
    /// Lets transactions start these sagas, until the node's tasks end.
    pub(crate) fn serve_starts(&self) {
        let resources = self.transactions.coordinator().participants();
        let Ok(starts) = resources.starts_at(handfast_saga::SAGAS) else { return };
        let starter: Arc<dyn SagaStarter> = Arc::new(self.clone());
        starts.install(&starter);
        self.transactions.tasks().spawn(async move {
            std::future::pending::<()>().await;
            drop(starter);
        });
    }

    /// Returns when the run is in the log, because only then may its delivery count as done.
    pub(in crate::sagas) async fn start_durably(&self, start: Start) -> Result<(), Problem> {
        let saga = start.saga.clone();
        let gid = start.request.gid.clone().unwrap_or_default();
        let run = Box::pin(self.start(start, &Unlimited)).await?;
        // Without either, the gid's machine has not compared the request with its own content.
        let is_taken = !run.branches.is_empty() || run.outcome != wire::Outcome::Unknown;
        if !is_taken || !self.is_stored_in_time(&saga, &gid).await.unwrap_or(false) {
            let detail = format!("it is not known whether `{gid}` has begun");
            return Err(Problem::new(&codes::UNKNOWN, detail));
        }
        stop_point::reach("start_stored");
        Ok(())
    }

    /// A request that does not wait is answered before its run is durable.
    async fn is_stored_in_time(&self, saga: &str, gid: &str) -> Result<bool, Rejected> {
        let api = self.transactions.coordinator().api();
        let end = Instant::now() + STORED_WITHIN;
        let mut backoff = Backoff::new();
        while Instant::now() < end {
            if api.stored_run(gid).await?.is_some()
                || self.sagas.has_restarts(saga) && api.later_restart(gid).await?.is_some()
            {
                return Ok(true);
            }
            backoff.wait().await;
        }
        Ok(false)
    }
}

impl Start {
    /// The start that a transaction delivers, with the rights of the caller that has added it.
    fn of_commit(start: &SagaStart, trace: Trace) -> Result<Self, Problem> {
        let mut request = wire::RunSaga { gid: Some(start.gid.clone()), ..Default::default() };
        if let Some(input) = &start.input {
            handfast_saga::digits::set_input(&mut request, input).map_err(|why| {
                Problem::new(&codes::BAD_INPUT, format!("`do.body.input`: {why}"))
            })?;
        }
        request.version = start.version;
        request.labels.clone_from(&start.labels);
        request.wait = Some(wire::Wait::None);
        Ok(Self {
            saga: start.saga.clone(),
            request,
            origin: StartOrigin::Commit(start.terms.clone()),
            row_written_ms: None,
            is_of_lost_row: false,
            turn: None,
            trace,
            scope: start.terms.scope.clone(),
            marked_route: start.marked_route.clone(),
            parent: None,
        })
    }
}
