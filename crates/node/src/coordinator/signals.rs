//! Signals, replies and cancellations: what a transaction that waits is told from outside.

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    transaction::{AckWhen, Answer, Command, Known, Receipt},
    vote::Proof,
};
use handfast_saga::template::strings_in;
use handfast_wire::{self as wire, RawJson, ReceiptStatus, ReplyOp, ReplyResult};

use super::{
    Coordinator, Rejected, Transactions,
    at_holder::Word,
    callers::{Wants, first},
    commands, publishing, view,
};
use crate::{
    nearest::nearest,
    problem::{Problem, codes},
    template,
};

impl Transactions {
    /// Sends a signal to the wait that has its name. `by` says who sent it, for the log.
    ///
    /// # Errors
    /// It does not count. After `not_written` it may: send it again.
    pub async fn signal(
        &self,
        gid: &str,
        signal: wire::SendSignal,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_about(gid).await?;
        if let Some(shares) = self.coordinator().shares() {
            return Word::Signal(signal).tell(shares, gid, by).await;
        }
        let data = Proof(bounded("data", compact(&signal.data))?);
        let command = Command::Signal { name: signal.name, data, now_ms: self.arrival_ms(gid) };
        self.tell(gid, command, ("", by)).await
    }

    /// Reports how a call ended that a service has accepted. The step is given by its name or id.
    ///
    /// # Errors
    /// It does not count. After `not_written` it may: send it again.
    pub async fn reply(
        &self,
        gid: &str,
        reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_about(gid).await?;
        if let Some(shares) = self.coordinator().shares() {
            return Word::Reply(reply).tell(shares, gid, by).await;
        }
        let wire::SendReply { branch, op, result, output, reason } = reply;
        let known = self.coordinator().recorded(gid).await?;
        let branch = known.as_ref().and_then(|known| self.named(known, &branch)).unwrap_or(branch);
        let plan = known.as_ref().and_then(|known| known.plan.clone());
        let (output, reason) = (compact(&output), reason.unwrap_or_default());
        let result = match (result, plan) {
            (ReplyResult::Refused, _) => Err(refusal(output, &reason)?),
            (ReplyResult::Done, _) if op == ReplyOp::Undo => Ok(Proof::default()),
            (ReplyResult::Done, Some(plan)) if output.len() > OUTPUT_BYTES_MAX => {
                Ok(Proof(template::shorten(&output, &branch, &plan)))
            }
            (ReplyResult::Done, _) => Ok(Proof(bounded("output", output)?)),
        };
        let (undo, now_ms) = (op == ReplyOp::Undo, self.arrival_ms(gid));
        if let (Ok(output), Some(known), false) = (&result, &known, undo)
            && let Some((at, _)) = (0..).zip(&known.branches).find(|(_, it)| it.name == branch)
            && known.plan.as_ref().is_some_and(|plan| {
                plan.reply_within_ms(at).is_some() && publishing::is_published(plan, at)
            })
        {
            let (inner, gid) = (&self.coordinator().inner, gid.into());
            Box::pin(inner.check_output((&gid, known.run, at), output)).await;
        }
        self.tell(gid, Command::Reply { branch, undo, result, now_ms }, ("", by)).await
    }

    /// Cancels a delayed delivery that cannot have left yet.
    ///
    /// # Errors
    /// It is not cancelled. After `not_written` it may be: send it again.
    pub async fn cancel(
        &self,
        gid: &str,
        wire::CancelDelivery { branch }: wire::CancelDelivery,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_about(gid).await?;
        if self.coordinator().inner.loss.holds_gid(gid) {
            let detail = "the node's log has lost its end, and the delivery may have left since";
            let cure = "Look at its receiver. Then let the transaction continue with `:retry`, and \
                        cancel the delivery again; or resolve it.";
            return Err(Problem::new(&codes::ON_HOLD, detail).cure(cure));
        }
        self.tell(gid, Command::Cancel { branch }, ("cancelled", by)).await
    }

    /// The time against which timeouts are judged. None is over for a transaction that is held
    /// after a loss: its abort would not undo the steps of the lost part.
    fn arrival_ms(&self, gid: &str) -> u64 {
        let inner = &self.coordinator().inner;
        if inner.loss.holds_gid(gid) { 0 } else { inner.now_ms() }
    }

    /// The name of the branch with this id. An id of another run names none, though its gid may be
    /// the same.
    pub(super) fn named(&self, known: &Known, id: &str) -> Option<String> {
        let BranchId { cluster, run, index } = BranchId::parse(id)?;
        let is_its = cluster == *self.coordinator().cluster() && first(run) == first(known.run);
        Some(known.branches.get(usize::from(index)).filter(|_| is_its)?.name.clone())
    }

    async fn tell(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
    ) -> Result<wire::Receipt, Problem> {
        let coordinator = self.coordinator();
        coordinator.check_begun(gid).await?;
        let (name, branch) = (command.name(), command.branch().map(str::to_owned));
        tracing::debug!(gid, by, command = name, branch, "a transaction is told");
        let signal = match &command {
            Command::Signal { name, .. } => name.clone(),
            _ => String::new(),
        };
        let waiting = coordinator.inner.callers.wait(Wants::Answer);
        let input = commands::input(waiting.request, command, reason, by);
        let told = coordinator.ask_machine(gid, input, waiting, self.rules().limits.wait_ms_max);
        let problem = match told.await?.map(|told| told.answer) {
            Some(Answer::Receipt { branch, status }) => return Ok(receipt(gid, branch, status)),
            Some(Answer::TooLate(why)) if name == "cancel" => {
                let cure = "Do not send it again. If the delivery has left, tell its receiver.";
                Problem::new(&codes::TOO_LATE, why.to_string()).cure(cure)
            }
            Some(Answer::TooLate(why)) => Problem::new(&codes::TOO_LATE, why.to_string()),
            Some(Answer::UnknownSignal(names)) => unknown_signal(&signal, &names),
            other => match other.map(|answer| view::answered(gid, answer, AckWhen::Decided)) {
                Some(Err(rejected)) => coordinator.inner.loss.explain(rejected.into()),
                Some(Ok(_)) | None => {
                    let detail = format!("it is not known whether the {name} was recorded");
                    Problem::new(&codes::NOT_WRITTEN, detail).cure("Send it again: it counts once.")
                }
            },
        };
        Err(branch.iter().fold(problem, |problem, branch| problem.branch(branch)))
    }
}

impl Coordinator {
    /// What the log says of a transaction.
    pub(super) async fn recorded(&self, gid: &str) -> Result<Option<Known>, Rejected> {
        Ok(self.look(gid).await?.and_then(|(saved, _)| saved.known))
    }
}

fn receipt(gid: &str, branch: String, status: Receipt) -> wire::Receipt {
    let (status, differs) = match status {
        Receipt::Taken => (ReceiptStatus::Taken, false),
        Receipt::Kept => (ReceiptStatus::Kept, false),
        Receipt::Repeated { differs } => (ReceiptStatus::Repeated, differs),
    };
    wire::Receipt { gid: gid.into(), branch, status, differs }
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

fn bounded(field: &str, json: String) -> Result<String, Problem> {
    if json.len() <= OUTPUT_BYTES_MAX {
        return Ok(json);
    }
    let detail = format!("`{field}` has {} bytes; the limit is {OUTPUT_BYTES_MAX}", json.len());
    Err(Problem::new(&codes::TOO_MUCH_DATA, detail).cure("Send only what the transaction uses."))
}

/// The JSON without white space, so that a repeat is equal however it is laid out. Empty for null.
fn compact(json: &RawJson) -> String {
    let text = if json.is_null() { "" } else { json.text() };
    let (mut compact, mut rest) = (String::with_capacity(text.len()), 0);
    for place in strings_in(text) {
        compact.extend(text[rest..place.start].split_ascii_whitespace());
        rest = place.end;
        compact += &text[place];
    }
    compact.extend(text[rest..].split_ascii_whitespace());
    compact
}
