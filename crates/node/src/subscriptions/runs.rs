//! Runs a saga for a message, or signals one.
//!
//! A gid's outcome never changes. So a run that was undone for a reason that may pass is followed
//! by another under the next gid: `GID`, `GID:try2`, and so on. Everybody walks these from the
//! first that is still kept, so at most one of them commits.

use handfast_wire::{self as wire, BranchKind, BranchState, Outcome, ReceiptStatus, State};
use serde_json::{Value, json};

use super::{
    message::Message,
    numbers,
    subscriber::{Handled, NotHandled, Pauses, Subscriber, is},
};
use crate::{
    config::Action,
    context::Unlimited,
    events::EVENTS,
    legacy::timeline_kind::{ACCEPTED_FOR_LATER, SIGNAL, WAITS},
    problem::{Problem, codes},
    sagas::Caused,
    tries::{TRIES_MAX, gid_of},
};

/// What a run means for its message.
pub(crate) enum Fate {
    /// It may still abort for a passing reason, or is being undone after that.
    Open,
    /// It has committed, waits, or cannot abort any more.
    Kept,
    /// It has aborted, and that is the saga's answer.
    Aborted,
    /// It is undone, and another run may succeed.
    Again(String),
    /// It has aborted, and another run would be wrong.
    Blocked(String),
}

impl Subscriber {
    /// Runs a saga, unless it has run for this message.
    pub(super) async fn run(
        &self,
        saga: &str,
        first: &str,
        message: &Message,
    ) -> Result<Handled, NotHandled> {
        let input = match numbers::exact(message.data.text()) {
            Ok(Value::Null) => json!({}),
            input => input.map_err(|why| NotHandled::Failed(format!("the data: {why}")))?,
        };
        // A gid of the user's may be that of many messages, over a long time.
        let is_given = matches!(self.settings.action, Action::Run { gid: Some(_), .. });
        let mut tries = if is_given { self.first_kept(first).await? } else { 1 };
        let (mut is_new, mut pauses) = (false, Pauses::new());
        loop {
            let gid = gid_of(first, tries);
            let Some(run) = self.find(&gid).await? else {
                if std::mem::replace(&mut is_new, true) {
                    pauses.wait().await;
                }
                self.groups.note_run(&gid, saga, &message.id);
                self.begin(saga, &gid, &input, message).await?;
                continue;
            };
            // An event whose `metadata` is no object names no cause, but its id has the branch's.
            for branch in run.branches.iter().filter(|it| is_new && it.resource == EVENTS) {
                self.groups.note_run(&branch.id, saga, &message.id);
            }
            match fate(&run) {
                // One that waits for its turn does not show its saga yet.
                Fate::Open if run.timeline.is_empty() => pauses.wait().await,
                _ if !is_run_of(&run, saga, &input) => {
                    let why = format!("the gid {gid} was used with another saga or other data");
                    return Err(NotHandled::Failed(why));
                }
                Fate::Open => pauses.wait().await,
                Fate::Again(why) if tries == TRIES_MAX => {
                    return Err(NotHandled::Failed(format!("no run is left: {why}")));
                }
                Fate::Again(_) if !is_new => tries += 1,
                Fate::Again(why) | Fate::Blocked(why) => return Err(NotHandled::Failed(why)),
                _ if !is_new => return Ok(Handled::Repeated),
                Fate::Kept => return Ok(Handled::Done),
                Fate::Aborted => return Ok(Handled::Aborted),
            }
        }
    }

    /// Begins a run. Returns when its fate may be known.
    async fn begin(
        &self,
        saga: &str,
        gid: &str,
        input: &Value,
        message: &Message,
    ) -> Result<(), Problem> {
        let (input, trace) = (Some(input.clone()), message.trace());
        let wanted = wire::RunSaga { gid: Some(gid.into()), input, ..wire::RunSaga::default() };
        // A message without a correlation is the first of its matter.
        let correlationid = message.correlationid.clone().or_else(|| Some(message.id.clone()));
        let caused = Caused { correlationid, causationid: Some(message.id.clone()) };
        // The answer does not come while the run waits for a reply.
        let rests = async {
            let mut pauses = Pauses::new();
            loop {
                pauses.wait().await;
                if self.transactions.show(gid).await.is_ok_and(|run| !run.waiting.is_empty()) {
                    break;
                }
            }
        };
        tokio::select! {
            run = self.sagas.run_caused(saga, wanted, &caused, &trace, &Unlimited) => match run {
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
        let (by, mut tries) = (format!("subscription {}", self.name()), 1);
        loop {
            let gid = gid_of(first, tries);
            let signal = wire::SendSignal { name: name.into(), data: message.data.clone() };
            let problem = match self.transactions.signal(&gid, signal, &by).await {
                Ok(receipt) if receipt.differs => {
                    let why = format!("{gid} has had the signal `{name}` with other data");
                    return Err(NotHandled::Failed(why));
                }
                Ok(it) if it.status == ReceiptStatus::Repeated => return Ok(Handled::Repeated),
                Ok(_) => return Ok(Handled::Done),
                Err(problem) => problem,
            };
            if tries == 1 && is(&problem, &codes::NO_SUCH_TRANSACTION) {
                tries = self.first_kept(first).await?;
                if tries > 1 {
                    continue;
                }
            }
            let run = if is(&problem, &codes::TOO_LATE) { self.find(&gid).await? } else { None };
            if !run.is_some_and(|run| matches!(fate(&run), Fate::Again(_))) {
                return Err(match problem.into() {
                    NotHandled::Failed(why) => NotHandled::Failed(format!("{gid}: {why}")),
                    later @ NotHandled::Later(_) => later,
                });
            }
            tries += 1;
        }
    }

    /// The first try that has a run. Those that aborted may be forgotten while a later one waits.
    async fn first_kept(&self, first: &str) -> Result<usize, Problem> {
        let gids = (1..=TRIES_MAX).map(|tries| gid_of(first, tries)).collect();
        Ok(self
            .transactions
            .coordinator()
            .parts()
            .api()
            .first_known(gids)
            .await?
            .map_or(1, |index| index + 1))
    }

    async fn find(&self, gid: &str) -> Result<Option<wire::Transaction>, Problem> {
        match self.transactions.show_with_values(gid).await {
            Err(problem) if is(&problem, &codes::NO_SUCH_TRANSACTION) => Ok(None),
            run => run.map(Some),
        }
    }
}

/// The version may differ: a message can come again after a new one was applied.
fn is_run_of(run: &wire::Transaction, saga: &str, input: &Value) -> bool {
    let name = run.saga.as_ref().and_then(|saga| saga.split('@').next());
    name == Some(saga) && run.input.as_ref().unwrap_or(&json!({})) == input
}

/// Whether it is a step that may have been done, and that nothing undoes.
fn may_remain(branch: &wire::BranchView) -> bool {
    let never = [BranchState::Skipped, BranchState::NotDone, BranchState::Refused];
    let is_called = branch.kind == BranchKind::Step && !branch.wait;
    let has_undo = branch.calls.iter().any(|call| call.verb == "undo");
    is_called && !has_undo && !never.contains(&branch.state)
}

pub(crate) fn fate(run: &wire::Transaction) -> Fate {
    let has = |what: &str| run.timeline.iter().any(|entry| entry.what == what);
    // The message is acknowledged then. A duplicate must not get further than the original.
    let has_waited = has(WAITS) || has(ACCEPTED_FOR_LATER);
    match run.outcome {
        Outcome::Committed => return Fate::Kept,
        Outcome::Unknown if has_waited || run.past_no_return => return Fate::Kept,
        Outcome::Unknown => return Fate::Open,
        Outcome::Aborted => {}
    }
    let is_wrong = |code: &str| codes::find(code).is_some_and(|code| code.status == 422);
    let reason = run.reason.as_ref().filter(|it| it.retryable || is_wrong(&it.code));
    let Some(reason) = reason.filter(|_| !has_waited) else { return Fate::Aborted };
    let (gid, why) = (&run.gid, format!("{}: {}", reason.code, reason.message));
    match run.state {
        _ if has(SIGNAL) => Fate::Blocked(format!("{gid} took a signal, and aborted: {why}")),
        State::Aborted if run.branches.iter().any(may_remain) => {
            Fate::Blocked(format!("{gid} has a step without `undo`, and aborted: {why}"))
        }
        State::Aborted => Fate::Again(format!("{gid} aborted: {why}")),
        State::Aborting if !run.stuck => Fate::Open,
        _ => Fate::Blocked(format!("{gid} aborted, and is not undone: {why}")),
    }
}
