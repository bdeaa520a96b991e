//! Starts a run of a saga. Every start is one [`Start`], and enters at [`Definitions::start`],
//! whoever asks for it: a request, a commit, a message or a restart.
//!
//! A start makes these stops, and only the last one changes anything:
//!
//! 1. [`Definitions::start`] brings it to the node that holds its gid.
//! 2. [`StartAtHolder::run_or_newest_try`] gives it the newest try, if its run was restarted.
//! 3. [`StartAtHolder::begin_or_repeat`] chooses the version: today's, or that of the repeated run.
//! 4. [`StartAtHolder::begin_version`] calls the coordinator, after [`StartAtHolder::plan`] has
//!    checked the input and has turned the definition into a transaction.
//! 5. The coordinator's `pin_started_versions` chooses the versions of the sagas that this run will
//!    start, and its `check_and_begin` refuses what the node cannot take now.
//! 6. The coordinator's `submit_and_wait` gives the transaction to the machine.

mod forward;
mod other_version;
mod plan;
mod version;
mod with_commit;

use std::sync::Arc;

use handfast_core::{id::check_name, transaction::Known};
use handfast_node_base::{
    platform::{
        context::{Permit, Unlimited},
        scope::Scope,
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{Begin, checks::Trace, start_deliveries::StartTerms};
use handfast_wire as wire;

pub(crate) use self::{forward::RunSaga, with_commit::StartRun};
use super::{Caused, Definitions, outbox::RowTurn, restart::WantedResponse};

/// Everything that a start of a run says.
pub struct Start {
    /// The name of the saga.
    pub(crate) saga: String,
    /// The gid, input, version and labels, and when the caller wants its response.
    pub(crate) request: wire::RunSaga,
    pub(crate) origin: StartOrigin,
    /// When its row was written, if it comes from an outbox table.
    pub(crate) row_written_ms: Option<u64>,
    /// Whether an operator runs a row anew that the log has lost.
    pub(crate) is_of_lost_row: bool,
    /// That of its row among those that are stored at once.
    pub(crate) turn: Option<Arc<RowTurn>>,
    /// The caller's trace, in which the run's spans are. By default the run begins its own.
    pub trace: Trace,
    /// The rights of the caller's token. By default it may do everything.
    pub scope: Scope,
    /// The prefix of the route whose responses the caller's SDK marks. By default there is none.
    pub marked_route: Option<String>,
    /// The gid of the transaction whose step asks for the start. By default there is none.
    pub parent: Option<String>,
}

/// Who asks for a start. That is no part of the fingerprint, so a repeat finds the run whoever
/// sends it.
pub(crate) enum StartOrigin {
    /// An application or an operator, through the API.
    Request,
    /// A subscription or a flow, which begins further tries itself.
    Message(Caused),
    /// A transaction that has committed. It has fixed the version before.
    Commit(StartTerms),
    /// An operator's restart of an aborted run.
    Restart(Box<AbortedRun>),
}

/// The run whose next try a restart begins.
pub(crate) struct AbortedRun {
    pub(super) gid: String,
    pub(super) known: Known,
}

impl Start {
    /// A start that is asked for through the API.
    pub fn new(saga: &str, request: wire::RunSaga) -> Self {
        Self {
            saga: saga.into(),
            request,
            origin: StartOrigin::Request,
            row_written_ms: None,
            is_of_lost_row: false,
            turn: None,
            trace: Trace::default(),
            scope: Scope::ALL,
            marked_route: None,
            parent: None,
        }
    }
}

/// A start at the node that holds its gid. Its request is passed separately, because a stop may try
/// it with several versions.
#[derive(Clone, Copy)]
pub(super) struct StartAtHolder<'a> {
    /// The sagas, within the start's scope.
    pub(super) definitions: &'a Definitions,
    pub(super) start: &'a Start,
    /// That of the gid's run, if a later try is a restart. The request can only repeat it.
    pub(super) restarted_fingerprint: Option<&'a str>,
    permit: &'a dyn Permit,
}

impl Definitions {
    /// Begins a run, or finds the run that the start repeats.
    ///
    /// # Errors
    /// Nothing has happened, unless the code is `unknown`.
    pub async fn start(
        &self,
        start: Start,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        self.transactions.check_active().await?;
        let definitions = &self.within(&start.scope);
        let here = async |mut start: Start| {
            let request = std::mem::take(&mut start.request);
            definitions.scope.check_saga("name", &start.saga)?;
            request.gid.iter().try_for_each(|gid| definitions.scope.check_name("gid", gid))?;
            if let Some(Err(why)) = start.parent.as_deref().map(check_name) {
                let detail = format!("the gid of the run's parent: {why}");
                return Err(Problem::new(&codes::BAD_NAME, detail));
            }
            definitions.refresh().await?;
            StartAtHolder::new(definitions, &start, permit).run_or_newest_try(request).await
        };
        // These two have gone to the holder already, to read its log.
        if matches!(start.origin, StartOrigin::Commit(_) | StartOrigin::Restart(_)) {
            return Box::pin(here(start)).await;
        }
        let role = self.transactions.coordinator().role();
        definitions.scope.hidden(role.run_or_forward(start, RunSaga::to_holder, here).await)
    }

    /// Makes the checks of [`Definitions::start`] at this node, and begins nothing. Returns the
    /// transaction that would begin.
    pub(super) async fn check_start(&self, mut start: Start) -> Result<Begin, Problem> {
        let definitions = &self.within(&start.scope);
        let request = std::mem::take(&mut start.request);
        let is_older = matches!(&start.origin, StartOrigin::Commit(terms) if terms.is_older);
        let begin =
            StartAtHolder::new(definitions, &start, &Unlimited).plan(request, is_older).await?;
        self.transactions.coordinator().api().check_before_begin(begin.clone()).await?;
        Ok(begin)
    }
}

impl<'a> StartAtHolder<'a> {
    fn new(definitions: &'a Definitions, start: &'a Start, permit: &'a dyn Permit) -> Self {
        Self { definitions, start, restarted_fingerprint: None, permit }
    }

    /// The caller's response: the run, or its newest try if an operator has restarted it.
    async fn run_or_newest_try(
        &self,
        request: wire::RunSaga,
    ) -> Result<wire::Transaction, Problem> {
        let Self { definitions, start, .. } = *self;
        let follows_restarts = request.gid.is_some()
            && matches!(start.origin, StartOrigin::Request | StartOrigin::Commit(_));
        // Boxed, because every start holds this future, and few come there.
        if follows_restarts
            && definitions.sagas.has_restarts(&start.saga)
            && let Some(newest) = Box::pin(self.repeat_of_restarted(&request)).await?
        {
            return Ok(newest);
        }
        if let Some(gid) = request.gid.as_ref().filter(|_| definitions.lost_at_ms().is_some())
            && !start.is_of_lost_row
        {
            Box::pin(definitions.refuse_if_lost(gid)).await?;
        }
        let response = WantedResponse::of(&request);
        let run = self.begin_or_repeat(request).await?;
        if follows_restarts && run.outcome == wire::Outcome::Aborted {
            // The saga's first restart may have come while this request has waited.
            definitions.refresh().await.map_err(|problem| self.unknown(&run.gid, problem))?;
            if definitions.sagas.has_restarts(&start.saga) {
                return Box::pin(self.unless_restarted(run, response)).await;
            }
        }
        Ok(run)
    }
}
