//! Gives a repeated start the outcome of the newest try. A customer who heard "aborted" while that
//! try runs would order again.

use std::time::Duration;

use handfast_node_base::{
    platform::{backoff::Backoff, scope::Hide as _},
    problem::{Problem, codes},
};
use handfast_node_coordinator::Rejected;
use handfast_wire::{self as wire, Outcome, State};
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};

use super::{input_of, saga_of};
use crate::sagas::start::StartAtHolder;

/// The longest pause between two looks at the newest try.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// How long a caller is kept waiting for a queued run, as for any other planned wait.
const QUEUE_WAIT: Duration = Duration::from_millis(handfast_core::transaction::WAITS_BRIEFLY_MS);

/// When a start wants its response.
#[derive(Clone, Copy)]
pub(crate) struct WantedResponse {
    pub(crate) waits: bool,
    is_after_apply: bool,
}

impl WantedResponse {
    pub(crate) fn of(wanted: &wire::RunSaga) -> Self {
        Self {
            waits: wanted.wait != Some(wire::Wait::None),
            is_after_apply: wanted.ack == Some(wire::AckWhen::Applied),
        }
    }
}

impl StartAtHolder<'_> {
    /// The response to a start whose gid has a later try from a restart; `None` if it has none.
    /// Such a start begins nothing, because the log may forget its gid at any moment.
    pub(crate) async fn repeat_of_restarted(
        &self,
        wanted: &wire::RunSaga,
    ) -> Result<Option<wire::Transaction>, Problem> {
        let api = self.definitions.transactions.coordinator().api();
        let is_valid = |gid: &&str| handfast_core::id::check_name(gid).is_ok();
        let Some(gid) = wanted.gid.as_deref().filter(is_valid) else { return Ok(None) };
        let Some(later) = api.later_restart(gid).await? else { return Ok(None) };
        if let Some(first) = api.stored_run(gid).await? {
            let mut repeat = *self;
            repeat.restarted_fingerprint = Some(&first.fingerprint);
            return Box::pin(repeat.begin_or_repeat(wanted.clone())).await.map(Some);
        }
        let stored = input_of(&later.known)?;
        let resources = later.known.branches.iter().map(|branch| branch.resource.as_str());
        let is_same = saga_of(&later.known)?.0 == self.start.saga
            && self.definitions.scope.has_transaction(gid, later.known.saga(), resources)
            && wanted.input.as_ref().is_none_or(|sent| is_part_of(sent, &stored));
        self.follow_if(is_same, gid, WantedResponse::of(wanted)).await.map(Some)
    }

    /// The newest try of `gid`, for a request that `is_same` as the one that has begun that gid.
    pub(crate) async fn follow_if(
        &self,
        is_same: bool,
        gid: &str,
        response: WantedResponse,
    ) -> Result<wire::Transaction, Problem> {
        if !is_same {
            return Err(Problem::from(Rejected::OtherContent).differs(vec!["content".into()]));
        }
        self.follow(gid, response).await.map_err(|problem| self.unknown(gid, problem))
    }

    /// An abort is the response only if the run has not been restarted.
    pub(crate) async fn unless_restarted(
        &self,
        aborted: wire::Transaction,
        response: WantedResponse,
    ) -> Result<wire::Transaction, Problem> {
        let gid = &aborted.gid;
        let api = self.definitions.transactions.coordinator().api();
        let newest = api.newest_try(gid).await.map_err(|it| self.unknown(gid, it.into()))?;
        match newest.is_some_and(|newest| newest.lacks_next_try || newest.gid != *gid) {
            true => self.follow_if(true, gid, response).await,
            false => Ok(aborted),
        }
    }

    /// The run exists, so a refusal must not tell its caller that nothing has happened.
    pub(crate) fn unknown(&self, gid: &str, mut problem: Problem) -> Problem {
        problem.hide(&self.definitions.scope);
        let detail = format!("the newest try of `{gid}` is not known: {}", problem.line());
        Problem::new(&codes::UNKNOWN, detail)
            .cure("Send the same request again. Do not run it under another gid.")
    }

    async fn follow(
        &self,
        requested: &str,
        response: WantedResponse,
    ) -> Result<wire::Transaction, Problem> {
        let transactions = &self.definitions.transactions;
        let api = transactions.coordinator().api();
        let wait_ms = if response.waits { transactions.rules().limits.wait_ms_max } else { 0 };
        let began = Instant::now();
        let end = began + Duration::from_millis(wait_ms);
        let mut backoff = Backoff::new();
        let mut gid = requested.to_owned();
        loop {
            let scoped = transactions.within(&self.definitions.scope);
            let shown = Box::pin(scoped.show_at_holder(&gid)).await;
            // This follows the look, so that an abort is not reported after its restart.
            let newest = api.newest_try(&gid).await?.ok_or(Rejected::NoSuchTransaction)?;
            if newest.lacks_next_try {
                Box::pin(self.definitions.complete_restart(&newest.gid, &newest.known)).await?;
            }
            if newest.lacks_next_try || newest.gid != gid {
                gid = newest.gid;
                continue;
            }
            let mut shown = shown?;
            let is_queued_for_long = shown.queued.is_some() && began.elapsed() >= QUEUE_WAIT;
            let waits = !shown.waiting.is_empty() || is_queued_for_long;
            let only_waits = waits && newest.known.only_waits();
            let is_reached = match shown.state {
                State::Committed | State::Aborted | State::Mixed => true,
                State::Committing => !response.is_after_apply || only_waits,
                State::Aborting => !response.is_after_apply,
                _ => only_waits,
            };
            if is_reached || shown.stuck || Instant::now() >= end || transactions.is_stopping() {
                if !is_reached && shown.outcome == Outcome::Committed {
                    shown.outcome = Outcome::Unknown;
                }
                // A released client takes an outcome only under its own gid, and the gid of an
                // open run is where the caller looks next.
                if shown.outcome != Outcome::Unknown {
                    shown.gid = requested.into();
                }
                shown.timeline.clear();
                return Ok(shown);
            }
            match backoff.next() < PAUSE_MAX {
                true => backoff.wait().await,
                false => sleep(PAUSE_MAX).await,
            }
        }
    }
}

/// Whether `stored` is `sent` with more fields, which may be the defaults of any version.
fn is_part_of(sent: &Json, stored: &Json) -> bool {
    match (sent, stored) {
        (Json::Object(sent), Json::Object(stored)) => {
            sent.iter().all(|(name, sent)| stored.get(name).is_some_and(|it| is_part_of(sent, it)))
        }
        (Json::Array(sent), Json::Array(stored)) => {
            sent.len() == stored.len() && sent.iter().zip(stored).all(|(a, b)| is_part_of(a, b))
        }
        _ => sent == stored,
    }
}
