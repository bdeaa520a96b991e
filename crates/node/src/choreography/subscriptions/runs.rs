//! Runs a saga for a message, or signals one.

use std::time::Duration;

use handfast_node_base::{
    config::Action,
    platform::{backoff::Backoff, context::Unlimited, numbers, retry_gids::TRIES_MAX},
    problem::{Problem, codes},
};
use handfast_node_coordinator::next_try::TryStarter::Subscription;
use handfast_node_features::events::EVENTS;
use handfast_wire::{self as wire, ReceiptStatus};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{
    message::Message,
    subscriber::{Handled, NotHandled, Subscriber, is},
    waits::{Obstacle, OpenRun},
};
use crate::{
    choreography::retried_runs::{Fate, NextStep, RetriedRuns, RunFailure, fate},
    sagas::{Caused, Definitions, Start, StartOrigin},
};

/// So long a message waits in memory for the fate of its run, and then on disk.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// The same for a run whose fate is known, and which still holds up its key.
const PATIENCE_FOR_END: Duration = Duration::from_secs(1);

/// How a message stands among the others of its key.
#[derive(Clone, Copy, Default)]
pub(super) struct Turn {
    /// Whether later messages wait for its run.
    pub has_key: bool,
    /// Whether it has waited on disk before, and returns there at once if its run is open.
    pub has_waited: bool,
    /// As [`OpenRun::own_try`].
    pub own_try: Option<usize>,
    /// Whether it may have had a run that the log lacks, so that it must begin none.
    pub may_have_run: bool,
}

impl From<RunFailure> for NotHandled {
    fn from(RunFailure { why, is_permanent }: RunFailure) -> Self {
        if is_permanent { Self::NeedsOperator(why) } else { Self::Failed(why) }
    }
}

impl Subscriber {
    /// Runs a saga, unless it has run for this message.
    pub(super) async fn run(
        &self,
        saga: &str,
        first: &str,
        message: &Message,
        turn: Turn,
    ) -> Result<Handled, NotHandled> {
        let input = match numbers::exact(message.data.text()) {
            Ok(Value::Null) => json!({}),
            input => input.map_err(|why| NotHandled::Failed(format!("the data: {why}")))?,
        };
        // A gid of the user's may be that of many messages, over a long time.
        let is_given = matches!(self.settings.action, Action::Run { gid: Some(_), .. });
        let mut runs = RetriedRuns::new(&self.transactions, first, Subscription);
        runs.until = Some(Instant::now() + if turn.has_waited { Duration::ZERO } else { PATIENCE });
        if let Some(number) = turn.own_try {
            (runs.number, runs.has_begun) = (number, true);
        } else if is_given || runs.may_have_later_try().await? {
            runs.go_to_known((1..=TRIES_MAX).collect()).await?;
        }
        let check = |run: &wire::Transaction, is_new: bool| {
            // An event whose `metadata` is no object names no cause, but its id has the branch's.
            for branch in run.branches.iter().filter(|it| is_new && it.resource == EVENTS) {
                self.groups.note_run(&branch.id, saga, &message.id);
            }
            // One that waits for its turn does not show its saga yet.
            let is_queued =
                run.timeline.is_empty() && matches!(fate(run, Subscription), Fate::Open);
            let why = || format!("the gid {} was used with another saga or other data", run.gid);
            if is_queued || is_run_of(run, saga, &input, &self.sagas) {
                Ok(())
            } else {
                Err(NotHandled::Failed(why()))
            }
        };
        let fate = loop {
            match runs.next(&check).await? {
                NextStep::Begin(gid) if turn.may_have_run => return Err(self.lacks_run(&gid)),
                NextStep::Begin(gid) => {
                    self.groups.note_run(&gid, saga, &message.id);
                    let begun = timeout(PATIENCE, self.begin(saga, &gid, &input, message)).await;
                    begun.map_err(|_| waits(&runs, Obstacle::Running))??;
                }
                NextStep::GiveUp(failure) => {
                    let why = format!("no run is left: {}", failure.why);
                    return Err(RunFailure { why, ..failure }.into());
                }
                NextStep::Settled(Fate::Again(failure) | Fate::Blocked(failure)) => {
                    return Err(failure.into());
                }
                NextStep::Settled(fate) => break fate,
            }
        };
        if matches!(fate, Fate::Open) {
            let obstacle = runs.settled.as_ref().and_then(Obstacle::of);
            return Err(waits(&runs, obstacle.unwrap_or(Obstacle::Running)));
        }
        if turn.has_key {
            wait_for_end(&mut runs, turn).await?;
        }
        Ok(match fate {
            _ if !runs.has_begun => Handled::Repeated,
            Fate::Aborted => Handled::Aborted,
            _ => Handled::Done,
        })
    }

    /// Begins a run. Returns when its fate may be known.
    async fn begin(
        &self,
        saga: &str,
        gid: &str,
        input: &Value,
        message: &Message,
    ) -> Result<(), Problem> {
        let request = wire::RunSaga {
            gid: Some(gid.into()),
            input: Some(input.clone()),
            ..Default::default()
        };
        // A message without a correlation is the first of its matter.
        let correlationid = message.correlationid.clone().or_else(|| Some(message.id.clone()));
        let causationid = Some(message.id.clone());
        let caused = Caused { correlationid, causationid, starter: Subscription };
        let start = Start {
            origin: StartOrigin::Message(caused),
            trace: message.trace(),
            ..Start::new(saga, request)
        };
        // The answer does not come while the run waits for a reply.
        let rests = async {
            let mut backoff = Backoff::new();
            loop {
                backoff.wait().await;
                let shown = self.transactions.unscoped().show(gid, false).await;
                if shown.is_ok_and(|run| !run.waiting.is_empty()) {
                    break;
                }
            }
        };
        let run = self.sagas.start(start, &Unlimited);
        tokio::select! {
            run = run => match run {
                // Another message was first, and is compared with this one.
                Err(problem) if is(&problem, &codes::OTHER_CONTENT) => Ok(()),
                run => run.map(drop),
            },
            () = rests => Ok(()),
        }
    }

    /// Sends a signal to a transaction, or to the run that has followed it.
    pub(super) async fn signal(
        &self,
        name: &str,
        first: &str,
        message: &Message,
    ) -> Result<Handled, NotHandled> {
        let by = format!("subscription {}", self.name());
        let mut runs = RetriedRuns::new(&self.transactions, first, Subscription);
        loop {
            let gid = runs.gid();
            let signal = wire::SendSignal { name: name.into(), data: message.data.clone() };
            let problem = match self.transactions.unscoped().signal(&gid, signal, &by).await {
                Ok(it) if matches!(it.status, ReceiptStatus::Repeated | ReceiptStatus::Ignored) => {
                    return Ok(Handled::Repeated);
                }
                Ok(_) => return Ok(Handled::Done),
                Err(problem) => problem,
            };
            if runs.number == 1 && is(&problem, &codes::NO_SUCH_TRANSACTION) {
                runs.go_to_known((1..=TRIES_MAX).collect()).await?;
                if runs.number > 1 {
                    continue;
                }
            }
            let run = if is(&problem, &codes::TOO_LATE) { runs.find().await? } else { None };
            if let Some(run) = &run
                && runs.pass_erased(run).await?
            {
                continue;
            }
            if !run.is_some_and(|run| matches!(fate(&run, Subscription), Fate::Again(_))) {
                return Err(match problem.into() {
                    NotHandled::Failed(why) => NotHandled::Failed(format!("{gid}: {why}")),
                    other => other,
                });
            }
            runs.number += 1;
        }
    }
}

/// Returns when the next run of the key may begin, if that is soon.
async fn wait_for_end(runs: &mut RetriedRuns<'_>, turn: Turn) -> Result<(), NotHandled> {
    let (mut backoff, until) = (Backoff::new(), Instant::now() + PATIENCE_FOR_END);
    while let Some(obstacle) = runs.settled.as_ref().and_then(Obstacle::of) {
        if turn.has_waited || obstacle == Obstacle::Stuck || Instant::now() >= until {
            return Err(waits(runs, obstacle));
        }
        backoff.wait().await;
        runs.settled = runs.find().await?;
    }
    Ok(())
}

fn waits(runs: &RetriedRuns<'_>, obstacle: Obstacle) -> NotHandled {
    let own_try = runs.has_begun.then_some(runs.number);
    NotHandled::Waits(OpenRun { gid: runs.gid(), obstacle, own_try })
}

/// The version may differ: a message can come again after a new one was applied. An erased run has
/// no input to compare.
fn is_run_of(run: &wire::Transaction, saga: &str, input: &Value, sagas: &Definitions) -> bool {
    let Some((name, version)) = run.saga.as_ref().and_then(|it| it.split_once('@')) else {
        return false;
    };
    let empty = json!({});
    let stored = run.input.as_ref().unwrap_or(&empty);
    let with_defaults = || sagas.input_with_defaults(name, version.parse().ok()?, &run.gid, input);
    name == saga && (run.erased || stored == input || with_defaults().as_ref() == Some(stored))
}
