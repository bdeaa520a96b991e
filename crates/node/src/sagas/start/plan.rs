//! Begins a run of a saga, or finds the run that a request repeats.
//!
//! A request is first tried with the version that it means today, so that a new run costs no
//! lookup. If that is refused and the gid has a run, it is tried with the version of that run.

use std::{sync::Arc, time::Duration};

use handfast_node_base::{
    platform::{
        context::Permit,
        retry_gids::{TRIES_MAX, split},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{Begin, checks::Trace, next_try, require_marks};
use handfast_saga::{pausing_steps, with_all_default_rules};
use handfast_wire as wire;

use super::{Caused, Definitions, StoredSaga, found, restart::WantedResponse};

/// Ends the fingerprint of a run whose request asked for another version than the last one. A
/// request without a version is no repeat of that.
const OLDER_VERSION: &str = "-older";
/// The longest wait of a delivered start for locks. It is retried, and others need its place.
const START_LOCK_WAIT: Duration = Duration::from_secs(1);

/// What all tries of one request share.
pub(super) struct RunRequest<'a> {
    pub(super) definitions: &'a Definitions,
    pub(super) name: &'a str,
    pub(super) caused: &'a Caused,
    /// The labels of the start. `None` for a restart, which gets not even the definition's.
    pub(super) labels: Option<&'a wire::Labels>,
    /// That of the gid's run, if a later try is a restart. The request can only repeat it.
    pub(super) restarted_fingerprint: Option<&'a str>,
    pub(super) trace: &'a Trace,
    pub(super) permit: &'a dyn Permit,
}

impl RunRequest<'_> {
    pub(super) async fn run(&self, wanted: wire::RunSaga) -> Result<wire::Transaction, Problem> {
        let Self { definitions, name, .. } = *self;
        let may_follow = wanted.gid.is_some() && self.caused.causationid.is_none();
        // Boxed, because every start holds this future, and few come there.
        if may_follow
            && definitions.sagas.has_restarts(name)
            && let Some(newest) = Box::pin(self.repeat_of_restarted(&wanted)).await?
        {
            return Ok(newest);
        }
        let response = WantedResponse::of(&wanted);
        let run = self.run_or_repeat(wanted).await?;
        if may_follow && run.outcome == wire::Outcome::Aborted {
            // The saga's first restart may have come while this request has waited.
            definitions.refresh().await.map_err(|problem| self.unknown(&run.gid, problem))?;
            if definitions.sagas.has_restarts(name) {
                return Box::pin(self.unless_restarted(run, response)).await;
            }
        }
        Ok(run)
    }

    pub(super) async fn run_or_repeat(
        &self,
        wanted: wire::RunSaga,
    ) -> Result<wire::Transaction, Problem> {
        let Self { definitions, name, .. } = *self;
        let versions = definitions.sagas.line(name).map(|line| line.versions).unwrap_or_default();
        let fixed = self.caused.start.as_ref();
        let named = fixed.map(|terms| terms.version).or(wanted.version);
        let version = named.or(versions.last().copied());
        let is_older = fixed.map_or(version != versions.last().copied(), |terms| terms.is_older);
        let has_changed = versions.len() > 1
            || definitions.sagas.highest_deleted(name).is_some()
            || definitions.sagas.has_withdrawn(name);
        let repeat = (has_changed && wanted.gid.is_some()).then(|| wanted.clone());
        let gid = wanted.gid.clone();
        let wanted = wire::RunSaga { version: named, ..wanted };
        let refusal = match self.begin(wanted, is_older).await {
            Err(refusal) if refusal.wire().status < 500 => refusal,
            result => return result,
        };
        let api = definitions.transactions.coordinator().api();
        let explained = |refusal| Box::pin(api.explain_refused_values(gid.as_deref(), refusal));
        let Some(repeat) = repeat else { return Err(explained(refusal).await) };
        match self.first_version(&repeat).await? {
            Some(first) if (Some(first.0), first.1) != (version, is_older) => {
                let repeat = wire::RunSaga { version: Some(first.0), ..repeat };
                match Box::pin(self.begin(repeat, first.1)).await {
                    Err(refusal) => Err(explained(refusal).await),
                    begun => begun,
                }
            }
            _ => Err(explained(refusal).await),
        }
    }

    /// The version of the run that this request may repeat, and whether it was an older one then.
    async fn first_version(&self, wanted: &wire::RunSaga) -> Result<Option<(u32, bool)>, Problem> {
        let Some(gid) = &wanted.gid else { return Ok(None) };
        let run = self.definitions.transactions.coordinator().api().saga_of(gid).await?;
        Ok(run.and_then(|(saga, fingerprint)| {
            let version = saga.strip_prefix(self.name)?.strip_prefix('@')?.parse().ok()?;
            let is_older = fingerprint.ends_with(OLDER_VERSION);
            let is_meant = wanted.version.map_or(!is_older, |wanted| wanted == version);
            is_meant.then_some((version, is_older))
        }))
    }

    async fn begin(
        &self,
        wanted: wire::RunSaga,
        is_older: bool,
    ) -> Result<wire::Transaction, Problem> {
        let response = WantedResponse::of(&wanted);
        let mut begin = self.checked(wanted, is_older).await?;
        if let Some(first) = self.restarted_fingerprint {
            let is_same = first == begin.fingerprint;
            return Box::pin(self.follow_if(is_same, &begin.gid, response)).await;
        }
        if self.caused.start.is_some() {
            begin.locks.wait = begin.locks.wait.min(START_LOCK_WAIT);
        }
        let Definitions { transactions, scope, .. } = self.definitions;
        let depth = self.caused.start.as_ref().map_or(0, |terms| terms.depth);
        transactions.within(scope).fix_starts(&mut begin, depth).await?;
        transactions.coordinator().api().check_and_begin(begin, self.trace).await
    }

    /// Checks the request, and turns it into the transaction that runs its version.
    pub(super) async fn checked(
        &self,
        wire::RunSaga { mut gid, input, version, wait, ack }: wire::RunSaga,
        is_older: bool,
    ) -> Result<Begin, Problem> {
        let Self { definitions, name, trace, permit, .. } = *self;
        let saga = match definitions.find(name, version) {
            Ok(saga) => saga,
            Err(missing) => {
                // With a definition, the log confirms the run.
                definitions.ownership().confirm().await?;
                return Err(definitions.not_run(name, gid.as_deref(), missing).await);
            }
        };
        let is_new =
            handfast_node_base::platform::context::fill_gid(&mut gid, &definitions.scope, permit);
        let is_quick = saga.begins_quickly(input.as_ref());
        let has_schema = saga.saga.definition.input.is_some();
        let for_check = Arc::clone(&saga);
        let check = move || {
            let sent = has_schema.then(|| input.clone().unwrap_or_else(|| serde_json::json!({})));
            let wanted = for_check.begin(gid, input).map_err(|findings| {
                let mut problem = found(&codes::BAD_INPUT, &findings);
                let errors = sent.clone().and_then(|sent| for_check.field_errors(sent));
                problem.wire_mut().field_errors = errors.unwrap_or_default();
                problem
            })?;
            let sent = sent.filter(|sent| Some(sent) != wanted.input.as_ref());
            let as_sent = sent.and_then(|sent| for_check.begin_as_sent(wanted.gid.clone(), sent));
            let request = as_sent.as_ref().unwrap_or(&wanted);
            let with_rules = with_all_default_rules(&for_check.saga.definition, request);
            Ok((wanted, with_rules.or(as_sent)))
        };
        let checked: Result<_, Problem> = match is_quick {
            true => check(),
            false => {
                let if_panicked = "the input could not be checked; nothing has begun";
                definitions.aside(check, if_panicked).await?
            }
        };
        let (wanted, as_sent) = checked?;
        definitions.check_names(&saga.saga.definition, &wanted)?;
        let labels = self.labels_of(&saga.saga.definition, &wanted)?;
        let wanted = wire::BeginTransaction { wait, ack, ..wanted };
        let mut begin = definitions.transactions.unscoped().checked_begin(wanted, trace, permit)?;
        begin.is_new = is_new;
        // A run that a release with other defaults has begun must still be found by its repeat.
        let rules = definitions.transactions.rules();
        if let Some(Ok(as_sent)) = as_sent.map(|request| rules.begin(request, trace, 0)) {
            begin.fingerprint = as_sent.fingerprint;
        }
        if is_older {
            begin.fingerprint += OLDER_VERSION;
        }
        self.add_context(&saga, &mut begin);
        if let Some(labels) = labels {
            definitions.transactions.coordinator().api().add_labels(&mut begin, labels)?;
        }
        Ok(begin)
    }

    /// The checked labels of a run; `None` if neither its definition nor its start has any.
    fn labels_of(
        &self,
        definition: &wire::SagaDefinition,
        run: &wire::BeginTransaction,
    ) -> Result<Option<wire::Labels>, Problem> {
        let given = self.labels.filter(|it| !it.is_empty() || !definition.labels().is_empty());
        let (Some(given), Some(input), Some(gid)) = (given, &run.input, &run.gid) else {
            return Ok(None);
        };
        let labels = handfast_saga::labels::of_run(definition, input, gid, given.clone());
        labels.map(Some).map_err(|detail| Problem::new(&codes::BAD_LABEL, detail))
    }

    /// Adds what is no part of the fingerprint, so that a repeat finds the run whoever sends it.
    fn add_context(&self, saga: &StoredSaga, begin: &mut Begin) {
        let wire::SagaDefinition { name, version, defaults, .. } = &saga.saga.definition;
        if let Some(terms) = &mut begin.terms {
            terms.saga = Some(format!("{name}@{version}"));
            terms.has_starter = self.caused.causationid.is_some();
            terms.pausing_steps = pausing_steps(&saga.saga.definition);
            let release = defaults.as_ref().and_then(|defaults| defaults.release_locks);
            terms.releases_locks_early = release == Some(wire::ReleaseLocks::BeforeDeliveries);
        }
        let prefix = saga.marked_route.as_ref().or(self.definitions.marked_route.as_ref());
        if let Some(prefix) = prefix {
            require_marks(begin, prefix, name, &version.to_string());
        }
        self.caused.pass_on(&saga.saga.definition, begin);
        // Only subscriptions and flows name a cause, and both begin further tries.
        if self.caused.causationid.is_some() && split(&begin.gid).1 < TRIES_MAX {
            next_try::leave_to_last_try(begin, self.caused.starter);
        }
    }
}
