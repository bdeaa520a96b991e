//! Checks and begins the runs that transactions start with their commit.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use handfast_node_base::{
    platform::{backoff::Backoff, cluster::node_calls::Call, context::Unlimited, scope::Scope},
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    Begin, HolderResponse, Rejected, SagaStarter,
    checks::Trace,
    encode_response,
    starts::{SagaStart, StartTerms},
};
use handfast_runtime::stop_point;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Caused, Definitions, run::RunRequest};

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
        encode_response(Box::pin(definitions.start_here(&self.start, &self.trace)).await)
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
            let last = self.sagas.get(saga, None).map(|last| last.saga.definition.version);
            let is_older = version.is_some() && version != last;
            let version = self.within(scope).find(saga, version)?.saga.definition.version;
            Ok(StartTerms { version, is_older, depth, scope: scope.clone() })
        })
    }

    fn check(&self, start: SagaStart) -> BoxFuture<'_, Result<Begin, Problem>> {
        Box::pin(async move {
            let definitions = self.for_start(&start).await?;
            let caused = Caused::default();
            let trace = Trace::default();
            let version = Some(start.terms.version);
            // The next check would look for the run of a missing saga, which another node may hold.
            definitions.find(&start.saga, version)?;
            let wanted = wire::RunSaga { version, ..wanted_run(&start)? };
            let request = request(&definitions, &start, &caused, &trace);
            let run = request.checked(wanted, start.terms.is_older).await?;
            self.transactions.coordinator().api().check_before_begin(run.clone()).await?;
            Ok(run)
        })
    }

    fn start(&self, start: SagaStart, trace: Trace) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move {
            let call = StartRun { start: start.clone(), trace: trace.clone() };
            let here = Box::pin(self.start_here(&start, &trace));
            self.transactions.coordinator().role().run_at_holder(&start.gid, call, here).await
        })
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

    /// These sagas, as the caller that has added the start sees them.
    async fn for_start(&self, start: &SagaStart) -> Result<Self, Problem> {
        start.terms.scope.check_name("gid", &start.gid)?;
        self.refresh().await?;
        Ok(self.within(&start.terms.scope).with_marked_route(start.marked_route.clone()))
    }

    async fn start_here(&self, start: &SagaStart, trace: &Trace) -> Result<(), Problem> {
        self.transactions.check_active().await?;
        let definitions = self.for_start(start).await?;
        let caused = Caused { start: Some(start.terms.clone()), ..Caused::default() };
        let request = request(&definitions, start, &caused, trace);
        let run = Box::pin(request.run(wanted_run(start)?)).await?;
        // Without either, the gid's machine has not compared the request with its own content.
        let is_taken = !run.branches.is_empty() || run.outcome != wire::Outcome::Unknown;
        if !is_taken || !self.is_stored_in_time(start).await.unwrap_or(false) {
            let detail = format!("it is not known whether `{}` has begun", start.gid);
            return Err(Problem::new(&codes::UNKNOWN, detail));
        }
        stop_point::reach("start_stored");
        Ok(())
    }

    /// A request that does not wait is answered before its run is durable.
    async fn is_stored_in_time(&self, start: &SagaStart) -> Result<bool, Rejected> {
        let api = self.transactions.coordinator().api();
        let end = Instant::now() + STORED_WITHIN;
        let mut backoff = Backoff::new();
        while Instant::now() < end {
            if api.stored_run(&start.gid).await?.is_some()
                || self.sagas.has_restarts(&start.saga)
                    && api.later_restart(&start.gid).await?.is_some()
            {
                return Ok(true);
            }
            backoff.wait().await;
        }
        Ok(false)
    }
}

fn request<'a>(
    definitions: &'a Definitions,
    start: &'a SagaStart,
    caused: &'a Caused,
    trace: &'a Trace,
) -> RunRequest<'a> {
    RunRequest {
        definitions,
        name: &start.saga,
        caused,
        labels: Some(&start.labels),
        restarted_fingerprint: None,
        trace,
        permit: &Unlimited,
    }
}

fn wanted_run(start: &SagaStart) -> Result<wire::RunSaga, Problem> {
    Ok(wire::RunSaga {
        gid: Some(start.gid.clone()),
        input: start.input.as_deref().map(exact_input).transpose()?,
        version: start.version,
        wait: Some(wire::Wait::None),
        ack: None,
    })
}

/// An output can have a number with more digits than an input holds.
fn exact_input(json: &str) -> Result<serde_json::Value, Problem> {
    handfast_saga::json(json)
        .map_err(|why| Problem::new(&codes::BAD_INPUT, format!("`do.body.input`: {why}")))
}
