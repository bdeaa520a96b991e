//! Chooses the version of a start, and begins its run.
//!
//! A request is first tried with the version that it means today, so that a new run costs no
//! lookup. If that is refused and the gid has a run, it is tried with the version of that run.
//! A start with a commit also repeats a run of a version that it does not name.

use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{StartAtHolder, StartOrigin, plan::OLDER_VERSION};
use crate::sagas::{outbox::RowTurn, restart::WantedResponse};

const DELAY_CURE: &str = "Write a duration such as `30s`, `10m` or `3d`.";

/// A version as a request means it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ChosenVersion {
    /// `None` if the saga is not stored.
    number: Option<u32>,
    /// Whether the request has asked for another version than the last one.
    is_older: bool,
}

impl StartAtHolder<'_> {
    /// Begins the run, or finds the run that the request repeats, in whichever version that is.
    pub(in crate::sagas) async fn begin_or_repeat(
        &self,
        mut request: wire::RunSaga,
    ) -> Result<wire::Transaction, Problem> {
        let sagas = &self.definitions.sagas;
        let name = &self.start.saga;
        let versions = sagas.line(name).map(|line| line.versions).unwrap_or_default();
        let last = versions.last().copied();
        let chosen = match &self.start.origin {
            StartOrigin::Restart(_) => return Box::pin(self.begin_version(request, false)).await,
            StartOrigin::Commit(terms) => {
                ChosenVersion { number: Some(terms.version), is_older: terms.is_older }
            }
            StartOrigin::Request | StartOrigin::Message(_) => {
                let number = request.version.or(last);
                ChosenVersion { number, is_older: number != last }
            }
        };
        let has_changed = versions.len() > 1
            || sagas.highest_deleted(name).is_some()
            || sagas.has_withdrawn(name);
        let repeat = (has_changed && request.gid.is_some()).then(|| request.clone());
        let gid = request.gid.clone();
        if matches!(self.start.origin, StartOrigin::Commit(_)) {
            request.version = chosen.number;
        }
        let mut refusal = match self.begin_version(request, chosen.is_older).await {
            Err(refusal) if refusal.wire().status < 500 => refusal,
            result => return result,
        };
        if let Some(repeat) = &repeat
            && Box::pin(self.definitions.version_of_repeated_run(self.start, repeat))
                .await?
                .is_some()
            && let Some(gid) = &gid
        {
            return Box::pin(self.follow_if(true, gid, WantedResponse::of(repeat))).await;
        }
        if let Some(mut repeat) = repeat
            && let Some(first) = self.first_version(&repeat).await?.filter(|first| *first != chosen)
        {
            repeat.version = first.number;
            refusal = match Box::pin(self.begin_version(repeat, first.is_older)).await {
                Err(refusal) => refusal,
                begun => return begun,
            };
        }
        let api = self.definitions.transactions.coordinator().api();
        Err(Box::pin(api.explain_refused_values(gid.as_deref(), refusal)).await)
    }

    /// The version of the run that this request may repeat.
    async fn first_version(
        &self,
        request: &wire::RunSaga,
    ) -> Result<Option<ChosenVersion>, Problem> {
        let Some(gid) = &request.gid else { return Ok(None) };
        let run = self.definitions.transactions.coordinator().api().saga_of(gid).await?;
        Ok(run.and_then(|(saga, fingerprint)| {
            let number = saga.strip_prefix(&self.start.saga)?.strip_prefix('@')?.parse().ok()?;
            let is_older = fingerprint.ends_with(OLDER_VERSION);
            let is_meant = matches!(self.start.origin, StartOrigin::Commit(_))
                || request.version.map_or(!is_older, |wanted| wanted == number);
            is_meant.then_some(ChosenVersion { number: Some(number), is_older })
        }))
    }

    /// Plans the run in the request's version, and hands it to the coordinator.
    async fn begin_version(
        &self,
        request: wire::RunSaga,
        is_older: bool,
    ) -> Result<wire::Transaction, Problem> {
        let response = WantedResponse::of(&request);
        let mut delay_ms =
            handfast_saga::queues::delay_ms(request.delay.as_deref(), request.delay_ms)
                .map_err(|detail| Problem::new(&codes::BAD_TIME, detail).cure(DELAY_CURE))?;
        let mut begin = self.plan(request, is_older).await?;
        if let Some(first) = self.restarted_fingerprint {
            let is_same = first == begin.fingerprint;
            return Box::pin(self.follow_if(is_same, &begin.gid, response)).await;
        }
        let depth =
            if let StartOrigin::Commit(terms) = &self.start.origin { terms.depth } else { 0 };
        let transactions = &self.definitions.transactions;
        transactions.within(&self.start.scope).pin_started_versions(&mut begin, depth).await?;
        let api = transactions.coordinator().api();
        if begin.terms.as_ref().is_some_and(|terms| terms.parent.is_some()) {
            Box::pin(api.admit_child(&mut begin, &self.start.saga)).await?;
        }
        if let StartOrigin::Restart(aborted) = &self.start.origin
            && let Some(due_ms) = aborted.known.queue_terms().and_then(|it| it.not_before_ms)
        {
            delay_ms = due_ms.saturating_sub(transactions.coordinator().transaction_time_ms());
        }
        // No caller waits for these, who could be told that a lock is held.
        let must_begin =
            matches!(self.start.origin, StartOrigin::Commit(_) | StartOrigin::Restart(_));
        let may_be_queued = delay_ms > 0
            || must_begin && !begin.locks.names.is_empty()
            || begin.terms.as_ref().is_some_and(|terms| terms.queue_key.is_some());
        let is_queued =
            may_be_queued && Box::pin(api.must_queue(&mut begin, delay_ms, must_begin)).await?;
        let turn = self.start.turn.as_deref();
        if let Some(turn) = turn {
            Box::pin(turn.wait()).await?;
        }
        if is_queued {
            Box::pin(api.queue_run(&mut begin, delay_ms)).await;
        }
        let end_turn = || turn.into_iter().for_each(RowTurn::end);
        let run = api.check_and_send(begin, &self.start.trace, &end_turn).await?;
        if run.queued.is_some() && response.waits && !is_queued {
            // The request repeats a queued run, which may begin at any moment.
            return Box::pin(self.follow_if(true, &run.gid, response)).await;
        }
        Ok(run)
    }
}
