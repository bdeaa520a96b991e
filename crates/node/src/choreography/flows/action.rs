//! What the node does when a run becomes overdue: it runs a saga, or publishes a message.
//!
//! Either is a transaction whose gid comes from the flow and the correlation id. So it can be asked
//! for again after any crash: see [`crate::choreography::retried_runs`].

use std::sync::Arc;

use handfast_flow::Action;
use handfast_node_base::{
    platform::{
        backoff::Backoff, context::Unlimited, numbers::exact, partition_host::Partition,
        refusal_after_restore, retry_gids::TRIES_MAX, stored_texts::FailureKind::ActionGivenUp,
    },
    problem::Problem,
};
use handfast_node_coordinator::{checks::Trace, message_without_exception, next_try::TryStarter};
use handfast_wire::{self as wire, BranchKind, OnOverdue, Wait};
use serde_json::Value;

use super::{
    Flows,
    machine::{Input, RunOrPosition},
    open::Followed,
    runs::unread,
};
use crate::{
    choreography::retried_runs::{Fate, NextStep, RetriedRuns},
    sagas::{Caused, Start, StartOrigin},
};

/// The branch that publishes the message; `None` if the action is a saga.
pub(super) fn delivery(on_overdue: &OnOverdue) -> Option<wire::Branch> {
    let (resource, mut message) = (on_overdue.resource.clone()?, on_overdue.message.clone()?);
    // They come from outside. As values, they cannot be taken for templates.
    message.correlationid.get_or_insert_with(|| "{{input.correlationid}}".into());
    message.causationid.get_or_insert_with(|| "{{input.causationid}}".into());
    let (name, kind) = ("overdue".into(), Some(BranchKind::Deliver));
    Some(wire::Branch { name, resource, kind, message: Some(message), ..wire::Branch::default() })
}

/// How a try has ended without a failure.
enum Tried {
    /// No transaction may follow.
    Done,
    /// Nothing is overdue now, or the action is held. It is tried again when the run changes.
    Postponed,
}

impl Flows {
    /// Tries an action in the background, and tells the run how that went.
    pub(super) fn act(&self, flow: Arc<Followed>, run: Arc<str>, action: Box<Action>) {
        let (flows, of) = (self.clone(), Arc::clone(&flow));
        self.spawn(&of, async move {
            // It is never closed.
            let _turn = flow.actions.acquire().await;
            // Boxed, because many actions may wait for their turn.
            let error = match Box::pin(flows.try_action(&flow, &run, &action)).await {
                Ok(Tried::Postponed) => return,
                tried => tried.err(),
            };
            flows.count(&flow, if error.is_some() { "action_failed" } else { "action_done" });
            let mut state = flow.state.lock();
            match &error {
                None => {
                    state.failing.remove(&run);
                    state.released.remove(&run);
                }
                Some(why) => {
                    if state.failing.insert(Arc::clone(&run), why.clone()).as_ref() != Some(why) {
                        let (flow, gid) = (&flow.name, state.stored.gid(&action.gid));
                        tracing::warn!(flow, gid, why, "the action of an overdue run fails");
                    }
                }
            }
            drop(state);
            flows.runs().machines.tell(&run, Input::Run(handfast_flow::Input::Acted { error }));
        });
    }

    /// Begins at most one transaction.
    async fn try_action(
        &self,
        flow: &Arc<Followed>,
        run: &Arc<str>,
        action: &Action,
    ) -> Result<Tried, String> {
        // The run remembers it, because the transaction is forgotten some day.
        if let Some((why, is_open)) = self.given_up(run).await {
            return if is_open { Err(why) } else { Ok(Tried::Done) };
        }
        let line = |problem: Problem| problem.line();
        if self.is_on_hold() {
            return Err(line(refusal_after_restore::refusal("the missing event may have come")));
        }
        let first = flow.state.lock().stored.gid(&action.gid);
        let mut runs = self.at_last_try(&first).await.map_err(line)?;
        loop {
            match runs.next(|_, _| Ok(())).await.map_err(line)? {
                NextStep::Begin(gid) => {
                    match self.unless_due(flow, run, action).await.map_err(line)? {
                        Some(tried) => return Ok(tried),
                        None => self.begin(action, gid).await?,
                    }
                }
                NextStep::GiveUp(failure) | NextStep::Settled(Fate::Blocked(failure)) => {
                    return Err(ActionGivenUp.write(&failure.why));
                }
                NextStep::Settled(Fate::Again(failure)) => return Err(failure.why),
                NextStep::Settled(_) => return Ok(Tried::Done),
            }
        }
    }

    /// Why the action of a run was given up, if it was, and whether the run is open. It does not
    /// fail, because that error would replace the reason.
    async fn given_up(&self, run: &Arc<str>) -> Option<(String, bool)> {
        let mut backoff = Backoff::new();
        loop {
            let run = Arc::clone(run);
            if let Ok(Ok(found)) = self.runs().machines.visit(move |it| it.look(&run)).await {
                let run = found?.0.run;
                let why =
                    run.view()?.action?.error.filter(|why| ActionGivenUp.read(why).is_some())?;
                return Some((why, run.standing().is_open()));
            }
            backoff.wait().await;
        }
    }

    /// Waits until the run has all events that are stored. `None` if something is still overdue,
    /// and the action needs no operator.
    async fn unless_due(
        &self,
        flow: &Arc<Followed>,
        run: &Arc<str>,
        action: &Action,
    ) -> Result<Option<Tried>, Problem> {
        let (last, mut backoff) = (self.0.events.last_position()?, Backoff::new());
        while flow.state.lock().read_to < last {
            backoff.wait().await;
        }
        let (flow, run, action) = (Arc::clone(flow), Arc::clone(run), Box::new(action.clone()));
        let lost_period = self.runs().lost_period;
        // On the runs' thread, so that no change of the run comes between the look and the note.
        let look = move |partition: &mut Partition<RunOrPosition>| {
            let open = partition.look(&run)?.filter(|(saved, _)| saved.run.standing().is_open());
            let Some((saved, _)) = open else { return Ok(Some(Tried::Done)) };
            let Some(view) = saved.run.view() else { return Ok(Some(Tried::Done)) };
            let is_overdue = view.expected.iter().any(|expected| expected.overdue);
            let may_have_run = lost_period.covers(saved.run.action_due_at_ms().unwrap_or(0));
            let mut state = flow.state.lock();
            if is_overdue && (!may_have_run || state.released.contains(&run)) {
                return Ok(None);
            }
            state.failing.remove(&run);
            if is_overdue {
                state.held.insert(run, action);
            } else {
                state.postponed.insert(run, action);
            }
            Ok(Some(Tried::Postponed))
        };
        self.runs().machines.visit(look).await?.map_err(unread)
    }

    async fn begin(&self, action: &Action, gid: String) -> Result<(), String> {
        let data = self.0.events.data_at(action.start_position).await.map_err(|it| it.line())?;
        let data = data.map_or(Ok(Value::Null), |data| exact(data.text()));
        let mut input = action.values(data.map_err(|why| format!("the start event: {why}"))?);
        let begun = if let Some(saga) = &action.on_overdue.run {
            let request = wire::RunSaga {
                gid: Some(gid),
                input: Some(input),
                wait: Some(Wait::None),
                ..Default::default()
            };
            let origin = StartOrigin::Message(Caused {
                correlationid: Some(action.correlationid.clone()),
                causationid: Some(action.causationid.clone()),
                starter: TryStarter::Flow,
            });
            self.0.sagas.start(Start { origin, ..Start::new(saga, request) }, &Unlimited).await
        } else {
            input["causationid"] = action.causationid.as_str().into();
            let mut request = wire::BeginTransaction {
                gid: Some(gid),
                input: Some(input),
                wait: Some(Wait::None),
                ..Default::default()
            };
            request.branches.extend(delivery(&action.on_overdue));
            self.0.transactions.unscoped().begin(request, &Trace::default(), &Unlimited).await
        };
        begun.map(drop).map_err(|problem| problem.line())
    }

    /// Shows the transaction of the last try, and why it has aborted.
    pub(super) async fn add_last_try(&self, action: &mut wire::FlowAction) {
        let last = match async { self.at_last_try(&action.gid).await?.find().await }.await {
            Ok(Some(last)) => last,
            Ok(None) if action.state == "done" => {
                let why = "no transaction has this gid: the run ended before the action could \
                           begin, an operator skipped the action, or the transaction is forgotten";
                action.error = Some(why.into());
                return;
            }
            _ => return,
        };
        let reason = last.reason.as_ref().filter(|_| last.outcome == wire::Outcome::Aborted);
        let why = reason.map(|it| {
            let message = message_without_exception(&last, it);
            format!("{} aborted: {}: {message}", last.gid, it.code)
        });
        action.error = action.error.take().or(why);
        action.gid = last.gid;
    }

    /// The runs of an action, at the last try that is known. Earlier ones may be forgotten.
    async fn at_last_try<'a>(&'a self, first: &'a str) -> Result<RetriedRuns<'a>, Problem> {
        let mut runs = RetriedRuns::new(&self.0.transactions, first, TryStarter::Flow);
        runs.go_to_known((1..=TRIES_MAX).rev().collect()).await.map(|()| runs)
    }
}
