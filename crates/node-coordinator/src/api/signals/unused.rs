//! Gives a signal that its run will not use a transaction of its own, which undoes it or shows it
//! to an operator.
//!
//! A late or second signal is in no record of its run, so its sender is answered only when that
//! transaction is durable. A recorded one is handed over by its run, after the decision.

use handfast_core::transaction::{Answer, Index, Known, Receipt};
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, ReceiptStatus};

use super::{ForwardedCommand, ScopedApi, is_same_json};
use crate::model::{
    Rejected,
    checks::Trace,
    next_try::{TryStarter, may_run_again},
    unused_signals::{SignalForRun, UnusedSignal},
};

const SECOND: &str = "an earlier one counts";

impl ScopedApi<'_> {
    /// Returns when each unused signal of a wait has a transaction in the log.
    ///
    /// # Errors
    /// That is not known of one of them.
    pub async fn hand_over_signals(self, gid: &str, wait: Index) -> Result<(), Problem> {
        let known = self.api.runs.known(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let cause = match known.decision {
            Some(handfast_core::transaction::Decision::Commit) => "no wait has taken it",
            _ => "the run has aborted",
        };
        let is_of_unused = known.plan.as_ref().is_some_and(|it| it.terms.unused_signal.is_some());
        for recorded in known.unused_signals(wait) {
            let run = (gid, &known);
            let signal = SignalForRun::new(run, recorded.name, recorded.data)
                .unwrap_or_else(|_| SignalForRun::without_id(run, recorded.name, recorded.data));
            let is_left = !recorded.is_taken && !signal.is_dropped() || is_of_unused;
            let unused = match recorded.is_declared {
                true => signal.unused("an operator had resolved its wait, and the run has aborted"),
                false if signal.has_undo() || is_left => signal.unused_unless_declared(cause),
                false => None,
            };
            if let Some(unused) = unused {
                self.begin_unused(unused).await?;
            }
        }
        Ok(())
    }

    /// The receipt for a signal that has its own transaction already. No later try may take it.
    pub(super) async fn receipt_if_handed_over(
        self,
        gid: &str,
        signal: &SignalForRun<'_>,
    ) -> Result<Option<wire::Receipt>, Problem> {
        let Some(unused) = signal.unused("") else { return Ok(None) };
        let is_there = self.api.stored_run(&unused.gid).await?.is_some();
        Ok(is_there.then(|| receipt(gid, &unused, ReceiptStatus::Repeated)))
    }

    /// The receipt for a signal that the machine has not recorded; `None` if its answer stands.
    pub(super) async fn receipt_if_unused(
        self,
        (gid, known): (&str, &Known),
        (name, data): (&str, &str),
        answer: &Answer,
    ) -> Result<Option<wire::Receipt>, Problem> {
        let signal = SignalForRun::new((gid, known), name, data)?;
        if let Some(wait) = signal.wait_with_same_id() {
            let status = ReceiptStatus::Repeated;
            return Ok(Some(wire::Receipt::new(gid.into(), wait.into(), status)));
        }
        let (unused, status) = match answer {
            Answer::Receipt { status: Receipt::Repeated { .. }, .. } if signal.has_undo() => {
                (signal.unused(SECOND), ReceiptStatus::Ignored)
            }
            Answer::Receipt { status: Receipt::Repeated { .. }, .. } if !signal.is_dropped() => {
                (signal.unused(SECOND), ReceiptStatus::Repeated)
            }
            Answer::TooLate(_) if signal.is_dropped() || self.awaits_try(gid, known).await? => {
                return Ok(None);
            }
            Answer::TooLate(why) if signal.has_undo() => {
                (signal.unused_unless_declared(&why.to_string()), ReceiptStatus::Ignored)
            }
            // An operator is told to refund it, so its sender must not be.
            Answer::TooLate(_) => {
                let is_same = |data: &str| is_same_json(data, signal.data());
                let mut recorded =
                    known.rules_of_signal(name).flat_map(|(at, _)| known.recorded_signals(at));
                return match recorded.any(|it| it.name == name && !it.is_taken && is_same(it.data))
                    && known.decision.is_some()
                {
                    true => {
                        let status = ReceiptStatus::Repeated;
                        Ok(signal.unused("").map(|unused| receipt(gid, &unused, status)))
                    }
                    false => self.receipt_if_handed_over(gid, &signal).await,
                };
            }
            _ => return Ok(None),
        };
        let Some(unused) = unused else { return Ok(None) };
        let mut receipt = receipt(gid, &unused, status);
        receipt.differs = status == ReceiptStatus::Repeated;
        self.begin_unused(unused).await?;
        Ok(Some(receipt))
    }

    /// Whether a subscription or a flow is going to begin another try, which can use the signal.
    async fn awaits_try(self, gid: &str, known: &Known) -> Result<bool, Problem> {
        let has_starter = known.plan.as_ref().is_some_and(|plan| plan.terms.has_starter);
        Ok(has_starter
            && may_run_again(&self.api.show(gid, false).await?, TryStarter::Subscription))
    }

    /// Returns when its transaction is in the log. The run's own scope has allowed its undo.
    async fn begin_unused(self, unused: UnusedSignal) -> Result<(), Problem> {
        let (_, call) = ForwardedCommand::Unused(Box::new(unused.clone())).to(&unused.gid, "");
        let gid = unused.gid.clone();
        let all = Scope::default();
        let here = Box::pin(ScopedApi { scope: &all, ..self }.begin_unused_here(unused));
        self.api.role.run_at_holder(&gid, call, here).await
    }

    pub(in crate::api) async fn begin_unused_here(
        self,
        mut unused: UnusedSignal,
    ) -> Result<(), Problem> {
        loop {
            let begun = async {
                let mut begin = unused.plan(self.rules, self.api.runs.now_ms())?;
                self.api.add_labels(&mut begin, unused.labels())?;
                self.api.check_and_begin(begin, &Trace::default()).await
            };
            match begun.await {
                Ok(view) if view.outcome != wire::Outcome::Unknown => return Ok(()),
                Ok(_) => {
                    let detail = "it is not known whether the unused signal was recorded";
                    let cure = "Send it again: it counts once.";
                    return Err(Problem::new(&codes::NOT_WRITTEN, detail).cure(cure));
                }
                // For example, its resource is no longer configured.
                Err(refusal) if is_lasting(&refusal) && unused.undo.take().is_some() => {
                    unused.cause += &format!(", and its `undo` is refused: {}", refusal.line());
                }
                Err(problem) => return Err(problem),
            }
        }
    }
}

fn is_lasting(refusal: &Problem) -> bool {
    let refusal = refusal.wire();
    !refusal.retryable && refusal.status < 500 && refusal.code != codes::ON_HOLD.name
}

fn receipt(gid: &str, unused: &UnusedSignal, status: ReceiptStatus) -> wire::Receipt {
    let mut receipt = wire::Receipt::new(gid.into(), unused.wait.name.clone(), status);
    receipt.unused_as = Some(unused.gid.clone());
    receipt
}
