//! The requests that reach a waiting transaction from outside: a *signal* ends a saga's wait, a
//! *reply* reports the result of a call that a service had only accepted, and a *cancellation*
//! stops a delayed delivery.
//!
//! Each request is checked here, goes to the transaction's state machine as a command, and is
//! answered with a receipt. Senders repeat requests whose response was lost, so a repeat counts
//! once, and its receipt says whether its data differ from the first.

mod restarted;
mod same_json;
mod unused;

use std::{collections::BTreeMap, time::Duration};

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    transaction::{AckWhen, Answer, Command, Fate, Index, Known, Late, Receipt, Voted},
    vote::Proof,
};
use handfast_node_base::{
    config::spelling::nearest,
    problem::{Problem, codes},
    template::{self, Strictness},
};
use handfast_saga::{signals::accepts_with, template::strings_in};
use handfast_wire::{self as wire, RawJson, ReceiptStatus, ReplyOp, ReplyResult};
use serde_json::value::RawValue;
use tokio::time::{Instant, sleep};

use self::same_json::is_same_json;
use super::{
    at_holder::ForwardedCommand,
    scoped::{SagaAndResources, ScopedApi},
};
use crate::{
    execution::calls,
    model::{
        Rejected, command_input, first_run_id, is_output_checked, is_over_before_turn,
        unused_signals::SignalForRun, view,
    },
    runs::ResponseDetail,
};

/// How long a cancellation waits for the result of a call that is under way.
const CANCEL_WAITS: Duration = Duration::from_secs(2);
/// How often it asks for that result.
const CANCEL_ASKS_EVERY: Duration = Duration::from_millis(10);

impl ScopedApi<'_> {
    /// Sends a signal to the wait that has its name. `by` says who sent it, for the log. After a
    /// restart, the newest try gets it.
    ///
    /// # Errors
    /// It does not count. After `not_written` it may: send it again.
    pub async fn signal(
        self,
        gid: &str,
        signal: wire::SendSignal,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.signal_sent_at(gid, (&signal, u64::MAX), by).await
    }

    /// As [`Self::signal`], for a signal that is judged by the time at which it was sent.
    ///
    /// # Errors
    /// As for [`Self::signal`].
    pub async fn signal_sent_at(
        self,
        gid: &str,
        (signal, sent_ms): (&wire::SendSignal, u64),
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        let sent = async {
            self.check_transaction(gid).await?;
            let forwarded = |()| ForwardedCommand::Signal(signal.clone()).sent_at(sent_ms, gid, by);
            let here = |()| self.signal_here(gid, (signal, sent_ms), by);
            self.api.role.run_or_forward((), forwarded, here).await
        };
        match sent.await {
            Err(refusal) => {
                Box::pin(self.signal_newest_try(gid, (signal, sent_ms), by, refusal)).await
            }
            receipt => receipt,
        }
    }

    async fn signal_here(
        self,
        gid: &str,
        (signal, sent_ms): (&wire::SendSignal, u64),
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        let data = bounded("data", compact(&signal.data))?;
        let now_ms = self.arrival_ms(gid).min(sent_ms);
        let known = self.api.runs.known(gid).await?;
        // The run was restarted. Its machine would take the signal for a repeat of one that it has
        // got, so the signal must go to the next try.
        if known.as_ref().is_some_and(|known| known.next_try().is_some()) {
            return Err(Problem::new(&codes::TOO_LATE, "the transaction has aborted"));
        }
        // Not `too_late`, after which a sender refunds.
        if known.as_ref().is_some_and(Known::is_erased) {
            let detail =
                format!("`{gid}` is erased, so it is not known whether it had this signal");
            let cure = "Look in your own data whether this one is a repeat.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        if let Some(known) = &known
            && let Some(branch) = ignoring_wait(known, &signal.name, &data)?
        {
            tracing::debug!(gid, by, branch, "a signal is ignored");
            return Ok(wire::Receipt::new(gid.into(), branch, ReceiptStatus::Ignored));
        }
        self.api.runs.loss().check_signal(gid, known.as_ref())?;
        let name = &*signal.name;
        if let Some(known) = &known
            && let signal = SignalForRun::new((gid, known), name, &data)?
            && signal.has_id()
            && let Some(receipt) = self.receipt_if_handed_over(gid, &signal).await?
        {
            return Ok(receipt);
        }
        let command = Command::Signal { name: name.into(), data: Proof(data.clone()), now_ms };
        let answer = match known.is_some_and(|known| misses_its_wait(&known, name, now_ms)) {
            true => Some(Answer::TooLate(Late::TimedOut)),
            false => self.send_command(gid, command.clone(), ("", by)).await?,
        };
        let response = match self.respond(gid, &command, answer.clone()) {
            Ok(receipt) => Ok(self.compare_repeat(receipt, &data, data_of_signal).await?),
            refusal => refusal,
        };
        let is_unrecorded = |answer: &Answer| {
            matches!(answer, Answer::TooLate(_)) || response.as_ref().is_ok_and(|it| it.differs)
        };
        let Some(answer) = answer.filter(is_unrecorded) else { return response };
        // The signal that counts may have come since the first look.
        let known = self.api.runs.known(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        if known.next_try().is_some() {
            return Err(Problem::new(&codes::TOO_LATE, Late::Aborted.to_string()));
        }
        let unused = Box::pin(self.receipt_if_unused((gid, &known), (name, &data), &answer));
        unused.await?.map_or(response, Ok)
    }

    /// The machine compares the data of a repeat as text. This compares them as JSON, with those
    /// that `first` finds in the records.
    async fn compare_repeat(
        self,
        mut receipt: wire::Receipt,
        data: &str,
        first: impl Fn(&Known, Index) -> Option<&str>,
    ) -> Result<wire::Receipt, Problem> {
        if receipt.differs
            && let Some(known) = self.api.runs.known(&receipt.gid).await?
            && let Some(first) = index_of(&known, &receipt.branch).and_then(|at| first(&known, at))
        {
            receipt.differs = !is_same_json(first, data);
        }
        Ok(receipt)
    }

    /// Reports the result of a call that a service has accepted. The step is given by its name or
    /// id. A reply speaks for the step's resource, so the token needs that resource: a token that
    /// may only run a saga cannot say that its payment is done.
    ///
    /// # Errors
    /// It does not count. After `not_written` it may: send it again.
    pub async fn reply(
        self,
        gid: &str,
        reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        let content = self.check_transaction(gid).await?;
        let forwarded = |reply| ForwardedCommand::Reply(reply).to(gid, by);
        let here = |reply| self.reply_here((gid, content), reply, by);
        self.api.role.run_or_forward(reply, forwarded, here).await
    }

    async fn reply_here(
        self,
        (gid, content): (&str, Option<SagaAndResources>),
        reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        let wire::SendReply { branch, op, result, output, reason } = reply;
        let known = self.api.runs.known(gid).await?;
        let branch = known.as_ref().and_then(|known| self.named(known, &branch)).unwrap_or(branch);
        if let Some(content) = content {
            let step = content.branches.iter().find(|(name, _)| *name == branch);
            self.scope.check_resource("branch", &step.ok_or(Rejected::NoSuchBranch)?.1)?;
        }
        self.api.runs.loss().check_signal(gid, known.as_ref())?;
        let plan = known.as_ref().and_then(|known| known.plan.clone());
        let output = compact(&output);
        let reason = reason.unwrap_or_default();
        let result = match (result, plan) {
            (ReplyResult::Refused, _) => Err(refusal(output, &reason)?),
            (ReplyResult::Done, _) if op == ReplyOp::Undo => Ok(Proof::default()),
            (ReplyResult::Done, Some(plan)) if output.len() > OUTPUT_BYTES_MAX => {
                Ok(Proof(template::shorten(&output, &branch, &plan)))
            }
            (ReplyResult::Done, _) => Ok(Proof(bounded("output", output)?)),
        };
        let undo = op == ReplyOp::Undo;
        // While its timeout is held, the reply may have waited at the broker since before then.
        let held =
            |known: &Known| self.api.execution.held_timeout_ms(known, index_of(known, &branch)?);
        let in_time_ms = known.as_ref().and_then(held).map_or(u64::MAX, |until_ms| until_ms - 1);
        let now_ms = self.arrival_ms(gid).min(in_time_ms);
        if let (Ok(output), Some(known), false) = (&result, &known, undo)
            && let Some(at) = index_of(known, &branch)
            && known.plan.as_ref().is_some_and(|plan| {
                plan.reply_within_ms(at).is_some() && is_output_checked(plan, at)
            })
        {
            let gid = gid.into();
            Box::pin(self.api.execution.check_output((&gid, known.run, at), output)).await;
        }
        let command = Command::Reply { branch, undo, result: result.clone(), now_ms };
        let receipt = self.send_for_receipt(gid, command, ("", by)).await?;
        match result {
            Ok(Proof(output)) => self.compare_repeat(receipt, &output, output_of_step).await,
            Err(reason) => {
                let compared = self
                    .compare_repeat(receipt, &reason, |known, at| known.refusal_in_reply(at, undo));
                compared.await
            }
        }
    }

    /// Cancels a delayed delivery of which no call can have arrived.
    ///
    /// # Errors
    /// It is not cancelled. After `not_written` it may be: send it again.
    pub async fn cancel(
        self,
        gid: &str,
        wire::CancelDelivery { branch }: wire::CancelDelivery,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_transaction(gid).await?;
        if self.api.runs.loss().holds_gid(gid) {
            let detail = "the node's log has lost its end, and the delivery may have left since";
            let cure = "Look at its receiver. Then let the transaction continue with `:retry`, and \
                        cancel the delivery again; or resolve it.";
            return Err(Problem::new(&codes::ON_HOLD, detail).cure(cure));
        }
        let command = Command::Cancel { branch: branch.clone() };
        let end = Instant::now() + CANCEL_WAITS;
        loop {
            let answer = self.send_command(gid, command.clone(), ("cancelled", by)).await?;
            if answer != Some(Answer::CallUnderWay) || Instant::now() >= end {
                return self.respond(gid, &command, answer);
            }
            if let Some(known) = self.api.runs.known(gid).await?
                && let Some(at) = index_of(&known, &branch)
            {
                calls::withdraw(&self.api.execution, gid, &known, at);
            }
            sleep(CANCEL_ASKS_EVERY).await;
        }
    }

    /// Notes in a run's history that a cancellation could not abort it any more.
    ///
    /// # Errors
    /// It may not be noted.
    pub async fn note_late_cancellation(
        self,
        gid: &str,
        (reason, by): (&str, &str),
    ) -> Result<(), Problem> {
        if self.api.runs.takes_new_records() {
            let answer = self.send_command(gid, Command::CancelLate, (reason, by)).await?;
            answer.ok_or(Rejected::Busy)?;
        }
        Ok(())
    }

    /// The time against which timeouts are judged. It is 0 for a transaction that is on hold after
    /// a data loss, so that no timeout has passed: its abort would not undo the steps whose records
    /// are lost.
    fn arrival_ms(self, gid: &str) -> u64 {
        let api = self.api;
        if api.runs.loss().holds_gid(gid) { 0 } else { api.runs.now_ms() }
    }

    /// The name of the branch with this id. An id of another run names none, though its gid may be
    /// the same.
    pub(crate) fn named(self, known: &Known, id: &str) -> Option<String> {
        let BranchId { cluster, run, index } = BranchId::parse(id)?;
        let is_its =
            cluster == *self.api.runs.cluster() && first_run_id(run) == first_run_id(known.run);
        Some(known.branches.get(usize::from(index)).filter(|_| is_its)?.name.clone())
    }

    /// Sends a command to the machine, and turns its answer into a receipt or an error.
    async fn send_for_receipt(
        self,
        gid: &str,
        command: Command,
        reason: (&str, &str),
    ) -> Result<wire::Receipt, Problem> {
        let answer = self.send_command(gid, command.clone(), reason).await?;
        self.respond(gid, &command, answer)
    }

    /// The machine's answer; `None` if it is not known whether it took the command.
    pub(super) async fn send_command(
        self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
    ) -> Result<Option<Answer>, Problem> {
        let api = self.api;
        api.check_begun(gid).await?;
        let name = command.name();
        let branch = command.branch();
        tracing::debug!(gid, by, command = name, branch, "a transaction is told");
        let waiting = api.runs.callers().wait(ResponseDetail::AnswerOnly);
        let input = command_input(waiting.request, command, reason, by);
        let told = api.runs.ask_machine(gid, input, waiting, self.rules.limits.wait_ms_max);
        Ok(told.await?.map(|told| told.answer))
    }

    fn respond(
        self,
        gid: &str,
        command: &Command,
        answer: Option<Answer>,
    ) -> Result<wire::Receipt, Problem> {
        let name = command.name();
        let signal = match command {
            Command::Signal { name, .. } => name,
            _ => "",
        };
        let problem = match answer {
            Some(Answer::Receipt { branch, status }) => return Ok(receipt(gid, branch, status)),
            Some(Answer::CallUnderWay) => {
                Problem::new(&codes::TOO_LATE, "a call of the delivery is under way")
                    .cure("If that call cannot connect, cancel again. Otherwise tell its receiver.")
            }
            Some(Answer::TooLate(why)) if name == "cancel" => {
                let cure = "Do not send it again. If the delivery has left, tell its receiver.";
                Problem::new(&codes::TOO_LATE, why.to_string()).cure(cure)
            }
            Some(Answer::TooLate(why)) => Problem::new(&codes::TOO_LATE, why.to_string()),
            Some(Answer::UnknownSignal(names)) => unknown_signal(signal, &names),
            other => match other.map(|answer| view::answered(gid, answer, AckWhen::Decided)) {
                Some(Err(rejected)) => self.explain(rejected),
                Some(Ok(_)) | None => {
                    let detail = format!("it is not known whether the {name} was recorded");
                    Problem::new(&codes::NOT_WRITTEN, detail).cure("Send it again: it counts once.")
                }
            },
        };
        Err(command.branch().into_iter().fold(problem, |problem, branch| problem.branch(branch)))
    }
}

pub(super) fn index_of(known: &Known, branch: &str) -> Option<Index> {
    (0..).zip(&known.branches).find(|(_, it)| it.name == branch).map(|(at, _)| at)
}

fn output_of_step(known: &Known, step: Index) -> Option<&str> {
    let output = known.output(step).filter(|_| known.refusal_in_reply(step, false).is_none());
    Some(&output?.0)
}

/// The data of the signal that a wait has got, without its name.
fn data_of_signal(known: &Known, wait: Index) -> Option<&str> {
    let Proof(value) = known.signal_data(wait)?;
    if known.rules(wait)?.signals.is_empty() {
        return Some(value);
    }
    Some(serde_json::from_str::<BTreeMap<&str, &RawValue>>(value).ok()?.get("data")?.get())
}

/// The waits that a signal ends.
fn waits_for<'a>(known: &'a Known, signal: &'a str) -> impl Iterator<Item = Index> + 'a {
    let signals = known.plan.iter().flat_map(|plan| plan.signals());
    signals.filter(move |(_, name)| *name == signal).map(|(at, _)| at)
}

/// The name of the wait whose `accept` is false for a signal. All its waits have the same.
fn ignoring_wait(known: &Known, signal: &str, data: &str) -> Result<Option<String>, Problem> {
    let Some((at, plan)) = waits_for(known, signal).next().zip(known.plan.as_ref()) else {
        return Ok(None);
    };
    let Some(accept) = plan.rules(at).and_then(|it| it.accepts.as_ref()) else { return Ok(None) };
    let name = &known.branches[usize::from(at)].name;
    // To ignore a signal that cannot be judged could lose a payment.
    let as_texts = Strictness::of_run(&plan.terms) != Strictness::Strict;
    let is_accepted = accepts_with(accept, (signal, data), &plan.terms.input, as_texts);
    let is_accepted = is_accepted.map_err(|why| {
        let detail = format!("`accept`, `{accept}`, fails with this `data`: {why}");
        let cure = "Send the field, or let `accept` ask first: `has(data.a) && …`.";
        Problem::new(&codes::BAD_EXPRESSION, detail).cure(cure).branch(name)
    })?;
    Ok((!is_accepted).then(|| name.clone()))
}

/// Whether a first signal comes before the turn of its waits, and after their `until`.
fn misses_its_wait(known: &Known, signal: &str, now_ms: u64) -> bool {
    let mut waits = waits_for(known, signal).peekable();
    waits.peek().is_some() && waits.all(|at| is_missed(known, at, now_ms))
}

fn is_missed(known: &Known, at: Index, now_ms: u64) -> bool {
    let wait = &known.branches[usize::from(at)];
    // A wait that is stuck after its timeout still takes its signal.
    let is_ahead = matches!(wait.vote, Voted::No | Voted::Unknown) && wait.fate == Fate::Open;
    is_ahead
        && known.decision.is_none()
        && known.waits(at).is_none()
        && known.signal_data(at).is_none()
        && is_over_before_turn(known, at, now_ms)
}

fn receipt(gid: &str, branch: String, status: Receipt) -> wire::Receipt {
    let (status, differs) = match status {
        Receipt::Taken => (ReceiptStatus::Taken, false),
        Receipt::Kept => (ReceiptStatus::Kept, false),
        Receipt::Repeated { differs } => (ReceiptStatus::Repeated, differs),
    };
    let mut receipt = wire::Receipt::new(gid.into(), branch, status);
    receipt.differs = differs;
    receipt
}

fn unknown_signal(signal: &str, names: &[String]) -> Problem {
    let known = match names {
        [] => "it has none".into(),
        names => format!("its signals are `{}`", names.join("`, `")),
    };
    let shown: String = signal.chars().take(64).collect();
    let detail = format!("`name` is {shown:?}, which is not a signal of the transaction: {known}");
    let problem = Problem::new(&codes::UNKNOWN_SIGNAL, detail);
    match nearest(&shown, names.iter().map(String::as_str)) {
        Some(near) => problem.cure(format!("Did you mean `{near}`?")),
        None => problem,
    }
}

/// A refusal as a service would have answered it at once: its JSON, or else its reason.
fn refusal(output: String, reason: &str) -> Result<String, Problem> {
    match (output.is_empty(), reason) {
        (false, _) => bounded("output", output),
        (true, "") => Ok("\"the service gave no reason\"".into()),
        (true, reason) => bounded("reason", serde_json::Value::from(reason).to_string()),
    }
}

/// Refuses JSON that exceeds the limit for an output. `field` names it in the error.
pub(super) fn bounded(field: &str, json: String) -> Result<String, Problem> {
    if json.len() <= OUTPUT_BYTES_MAX {
        return Ok(json);
    }
    let detail = format!("`{field}` has {} bytes; the limit is {OUTPUT_BYTES_MAX}", json.len());
    Err(Problem::new(&codes::TOO_MUCH_DATA, detail).cure("Send only what the transaction uses."))
}

/// The JSON without white space, so that a repeat is equal however it is laid out. Empty for null.
fn compact(json: &RawJson) -> String {
    let text = if json.is_null() { "" } else { json.text() };
    let mut compact = String::with_capacity(text.len());
    let mut rest = 0;
    for place in strings_in(text) {
        compact.extend(text[rest..place.start].split_ascii_whitespace());
        rest = place.end;
        compact += &text[place];
    }
    compact.extend(text[rest..].split_ascii_whitespace());
    compact
}
