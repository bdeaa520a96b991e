//! Turns a start into the transaction that runs one version of its saga.

use std::sync::Arc;

use handfast_core::plan::RestartOf;
use handfast_node_base::{
    platform::{
        context::fill_gid,
        retry_gids::{TRIES_MAX, split, without_try},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    Begin,
    next_try::{self, restart::restart_of},
    require_marks,
};
use handfast_saga::{pausing_at_faults, pausing_steps, with_all_default_rules};
use handfast_wire as wire;

use super::{AbortedRun, StartAtHolder, StartOrigin};
use crate::sagas::{StoredVersion, found};

/// Ends the fingerprint of a run whose request asked for another version than the last one. A
/// request without a version is no repeat of that.
pub(super) const OLDER_VERSION: &str = "-older";

impl StartAtHolder<'_> {
    /// Checks the request, and turns it into the transaction that runs its version.
    pub(super) async fn plan(
        &self,
        request: wire::RunSaga,
        is_older: bool,
    ) -> Result<Begin, Problem> {
        let wire::RunSaga { mut gid, input, version, wait, ack, labels, written, .. } = request;
        let Self { definitions, start, permit, .. } = *self;
        let name = &start.saga;
        let saga = match definitions.find(name, version) {
            Ok(saga) => saga,
            Err(missing) => {
                // With a definition, the log confirms the run.
                definitions.ownership().confirm().await?;
                return Err(definitions.not_run(name, gid.as_deref(), missing).await);
            }
        };
        let is_new = fill_gid(&mut gid, &definitions.scope, permit);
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
        let (mut wanted, as_sent) = checked?;
        definitions.check_names(&saga.saga.definition, &wanted)?;
        wanted.labels = self.labels_of(&saga.saga.definition, &wanted, labels)?;
        let queue_key = queue_key_of(&saga.saga.definition, &wanted)?;
        wanted.written = written;
        wanted.wait = wait;
        wanted.ack = ack;
        let mut begin =
            definitions.transactions.unscoped().plan_transaction(wanted, &start.trace, permit)?;
        begin.is_new = is_new;
        begin.requested_ms = start.row_written_ms.unwrap_or(begin.requested_ms);
        // A run that a release with other defaults has begun must still be found by its repeat.
        let rules = definitions.transactions.rules();
        if let Some(Ok(as_sent)) =
            as_sent.map(|request| rules.check_request(request, &start.trace, 0))
        {
            begin.fingerprint = as_sent.fingerprint;
        }
        if is_older {
            begin.fingerprint += OLDER_VERSION;
        }
        self.add_context(&saga, &mut begin);
        if let Some(terms) = &mut begin.terms {
            terms.queue_key = queue_key;
        }
        if let StartOrigin::Restart(aborted) = &start.origin {
            Box::pin(self.continue_aborted(aborted, &mut begin)).await?;
        }
        Ok(begin)
    }

    /// The checked labels of a run: those that are `given`, and the definition's others. A restart
    /// gets those of the aborted run instead.
    fn labels_of(
        &self,
        definition: &wire::SagaDefinition,
        run: &wire::BeginTransaction,
        given: wire::Labels,
    ) -> Result<wire::Labels, Problem> {
        let is_restart = matches!(self.start.origin, StartOrigin::Restart(_));
        let (false, Some(input), Some(gid)) = (is_restart, &run.input, &run.gid) else {
            return Ok(wire::Labels::new());
        };
        handfast_saga::labels::of_run(definition, input, gid, given)
            .map_err(|detail| Problem::new(&codes::BAD_LABEL, detail))
    }

    /// Adds what is no part of the fingerprint, so that a repeat finds the run whoever sends it.
    fn add_context(&self, saga: &StoredVersion, begin: &mut Begin) {
        let wire::SagaDefinition { name, version, defaults, .. } = &saga.saga.definition;
        if let Some(terms) = &mut begin.terms {
            terms.saga = Some(format!("{name}@{version}"));
            terms.has_starter = matches!(self.start.origin, StartOrigin::Message(_));
            terms.is_from_outbox = self.start.row_written_ms.is_some();
            terms.parent = self.start.parent.as_deref().map(Box::from);
            terms.pausing_steps = pausing_steps(&saga.saga.definition);
            terms.pausing_at_faults = pausing_at_faults(&saga.saga.definition);
            terms.has_uuid_keys = saga.has_uuid_keys;
            let release = defaults.as_ref().and_then(|defaults| defaults.release_locks);
            terms.releases_locks_early = release == Some(wire::ReleaseLocks::BeforeDeliveries);
        }
        let prefix = saga.marked_route.as_ref().or(self.start.marked_route.as_ref());
        if let Some(prefix) = prefix {
            require_marks(begin, prefix, name, &version.to_string());
        }
        if let StartOrigin::Message(caused) = &self.start.origin {
            caused.pass_on(&saga.saga.definition, begin);
            if split(&begin.gid).1 < TRIES_MAX {
                next_try::leave_to_last_try(begin, caused.starter);
            }
        }
    }

    /// Makes a run the next try of an aborted one, with its input, labels and starts.
    async fn continue_aborted(
        &self,
        aborted: &AbortedRun,
        begin: &mut Begin,
    ) -> Result<(), Problem> {
        let AbortedRun { gid, known } = aborted;
        begin.fingerprint = format!("restart of {gid}");
        let first_gid = restart_of(known).map_or(without_try(gid), |it| &it.first_gid).into();
        let no_plan = || Problem::new(&codes::BUG_HERE, "the run of a saga has no plan");
        let terms = begin.terms.as_mut().ok_or_else(no_plan)?;
        terms.restart = Some(Box::new(RestartOf { gid: gid.clone(), first_gid }));
        terms.labels = known.labels().to_vec();
        terms.parent = known.plan.as_ref().and_then(|plan| plan.terms.parent.clone());
        let transactions = self.definitions.transactions.within(&self.start.scope);
        transactions.fix_starts_of_try(begin, known).await
    }
}

fn queue_key_of(
    definition: &wire::SagaDefinition,
    run: &wire::BeginTransaction,
) -> Result<Option<Box<str>>, Problem> {
    let (Some(input), Some(gid)) = (&run.input, &run.gid) else { return Ok(None) };
    let key = handfast_saga::queues::key_of_run(definition, input, gid);
    Ok(key.map_err(|detail| Problem::new(&codes::BAD_INPUT, detail))?.map(Box::from))
}
