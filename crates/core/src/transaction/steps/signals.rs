//! Signals: named messages from outside that end a step's wait, and become its output.
//!
//! A signal that comes before its wait's turn is kept for that wait. Only the first signal of a
//! wait counts; its sender and all later ones get a [`Receipt`], or learn why they are [`Late`].
//! `Signalled` is forced before the answer, so the answer holds after a crash.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::RequestId,
    rules::Rules,
    transaction::{
        Answer, Decision, Index, Known, Record, state::history::null_output, transition::Transition,
    },
    vote::{JsonText, Proof},
};

/// What became of a signal, a reply or a cancel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Receipt {
    /// It counts.
    Taken,
    /// A signal came before its wait. It counts when that wait's turn comes.
    Kept,
    /// An earlier one counts.
    Repeated {
        /// Whether this one has other data, which are dropped.
        differs: bool,
    },
}

/// Why a signal, a reply or a cancel came too late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Late {
    /// The branch's time was over.
    TimedOut,
    /// The transaction was aborted for another reason.
    Aborted,
    /// The branch is skipped.
    Skipped,
    /// A call of the delivery may have arrived.
    Left,
    /// The branch has ended otherwise, such as by an operator's declaration.
    Over,
}

/// The output of a wait that got these data. It is never null, which stands for a timeout.
pub(crate) fn signal_output(data: &JsonText) -> JsonText {
    if *data == null_output() { Proof("{}".into()) } else { data.clone() }
}

/// How the output of a wait with several signals begins. Their names need no escapes.
fn signal_prefix(signal: &str) -> String {
    format!(r#"{{"signal":"{signal}","data":"#)
}

impl Known {
    /// The data of the signal that a wait has taken or kept; `null` if it had none.
    pub fn signal_data(&self, branch: Index) -> Option<&JsonText> {
        self.history(branch)?.signal.as_ref()
    }

    /// The JSON that a wait records for a signal: the data, and the name if the wait has several
    /// signals.
    pub fn signal_value(&self, branch: Index, name: &str, data: &JsonText) -> JsonText {
        match self.rules(branch).is_some_and(|rules| !rules.signals.is_empty()) {
            true => Proof(format!("{}{}}}", signal_prefix(name), data.0)),
            false => data.clone(),
        }
    }

    /// The name and the data in a [recorded value](Known::signal_value).
    pub(crate) fn split_signal_value<'a>(
        &'a self,
        branch: Index,
        value: &'a JsonText,
    ) -> Option<(&'a str, &'a str)> {
        let rules = self.rules(branch)?;
        if rules.signals.is_empty() {
            return Some((rules.signal.as_deref()?, &value.0));
        }
        rules.signals.iter().find_map(|name| {
            Some((name.as_str(), value.0.strip_prefix(&signal_prefix(name))?.strip_suffix('}')?))
        })
    }

    /// Whether a [recorded value](Known::signal_value) comes from the signal with this name.
    fn is_value_of_signal(&self, branch: Index, name: &str, value: &JsonText) -> bool {
        self.rules(branch).is_none_or(|it| it.signals.is_empty())
            || value.0.starts_with(&signal_prefix(name))
    }

    /// Whether a wait keeps a signal that the `earlier` wait does not take. A signal of both that
    /// only the later one has is left from an incomplete write, and its sender got no answer.
    fn keeps_signal_apart_from(&self, branch: Index, earlier: Index) -> bool {
        let names = |at| self.rules(at).map_or(&[][..], Rules::signal_names);
        let mut shared = names(branch).iter().filter(|name| names(earlier).contains(name));
        self.signal_data(branch)
            .is_some_and(|kept| !shared.any(|name| self.is_value_of_signal(branch, name, kept)))
    }

    /// Why a signal or a reply is too late for a branch that no longer waits.
    pub(crate) fn lateness_reason(&self, branch: Index) -> Late {
        let name = &self.branches[usize::from(branch)].name;
        match &self.decision {
            _ if self.skipped(branch).is_some() => Late::Skipped,
            Some(Decision::Abort(reason)) => {
                let is_timeout = matches!(&*reason.refusal.code, "wait_timeout" | "reply_timeout");
                match is_timeout && reason.branch.as_ref() == Some(name) {
                    true => Late::TimedOut,
                    false => Late::Aborted,
                }
            }
            _ if self.history(branch).is_some_and(|history| history.timeouts > 0) => Late::TimedOut,
            _ => Late::Over,
        }
    }

    /// The answer that tells the sender what became of its signal, reply or cancel.
    pub(crate) fn receipt(&self, branch: Index, status: Receipt) -> Answer {
        Answer::Receipt { branch: self.branches[usize::from(branch)].name.clone(), status }
    }
}

impl Transition<'_> {
    /// Finds the waits that take a signal of this name, and offers it to them in the plan's order.
    pub(crate) fn signal_command(
        &mut self,
        request: RequestId,
        name: &str,
        data: JsonText,
        now_ms: u64,
    ) {
        if self.known.is_none() && self.live.voting.is_none() {
            return self.answer(request, Answer::NoSuchTransaction);
        }
        let signals = || self.known.and_then(|known| known.plan.as_ref()).map(|it| it.signals());
        let mut waits: Vec<_> =
            signals().into_iter().flatten().filter(|it| it.1 == name).map(|it| it.0).collect();
        let Some(plan) = self.known.and_then(|it| it.plan.as_ref()).filter(|_| !waits.is_empty())
        else {
            let mut names = Vec::<String>::new();
            for (_, name) in signals().into_iter().flatten() {
                names.extend((!names.iter().any(|it| it == name)).then(|| name.into()));
            }
            return self.answer(request, Answer::UnknownSignal(names));
        };
        waits.sort_by_key(|at| plan.branches[usize::from(*at)].after.len());
        waits.dedup();
        let data = if data.0.is_empty() { null_output() } else { data };
        self.route_signal(&waits, request, name, &data, now_ms);
    }

    /// Gives a signal to the first of its waits that has not ended otherwise. The later ones keep
    /// it, too: a repeated signal cannot be told from a new one, so each name counts once in a run.
    fn route_signal(
        &mut self,
        waits: &[Index],
        request: RequestId,
        name: &str,
        data: &JsonText,
        now_ms: u64,
    ) {
        let [branch, later @ ..] = waits else { return };
        self.apply_timeouts_then(*branch, now_ms, |transition, known| {
            let recorded = &known.branches[usize::from(*branch)];
            let first = known.signal_data(*branch);
            let has_other =
                first.is_some_and(|first| !known.is_value_of_signal(*branch, name, first));
            let has_counted = first.is_some_and(|first| signal_output(first) == recorded.proof);
            if !later.is_empty() && (has_other || !recorded.lacks_result() && !has_counted) {
                return transition.route_signal(later, request, name, data, now_ms);
            }
            if has_other {
                return transition.answer(request, Answer::TooLate(known.lateness_reason(*branch)));
            }
            let is_new = first.is_none() && known.decision.is_none() && recorded.lacks_result();
            let keeps = |at: &&Index| is_new && !known.keeps_signal_apart_from(**at, *branch);
            let keep = |at: &Index| Record::Signalled {
                branch: *at,
                data: known.signal_value(*at, name, data),
            };
            let kept: Vec<_> = later.iter().filter(keeps).map(keep).collect();
            kept.iter().for_each(|record| transition.out.force(record.clone()));
            let after = known.after_records(&kept);
            let data = known.signal_value(*branch, name, data);
            Transition { known: Some(&after), live: transition.live, out: transition.out }
                .give_signal_to_wait(&after, request, *branch, data);
        });
    }

    /// Records a new signal, and ends the wait if that has begun. A repeated or late signal is only
    /// answered.
    fn give_signal_to_wait(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        data: JsonText,
    ) {
        let recorded = &known.branches[usize::from(branch)];
        let first = known.signal_data(branch);
        let repeated = |first: &JsonText| Receipt::Repeated {
            differs: signal_output(first) != signal_output(&data),
        };
        if known.decision.is_some() || !recorded.lacks_result() {
            // A signal that was kept for a wait that never came has not counted.
            let has_counted =
                |first: &&JsonText| signal_output(first) == signal_output(&recorded.proof);
            let answer = match first.filter(has_counted) {
                Some(first) => known.receipt(branch, repeated(first)),
                None => Answer::TooLate(known.lateness_reason(branch)),
            };
            return self.answer(request, answer);
        }
        let waits = known.wait_period(branch).is_some();
        if let Some(first) = first {
            self.answer(request, known.receipt(branch, repeated(first)));
            if waits {
                self.complete_step(known.run, branch, signal_output(first), None);
            }
            return;
        }
        let status = if waits { Receipt::Taken } else { Receipt::Kept };
        self.force_then(Record::Signalled { branch, data: data.clone() }, |transition| {
            transition.answer(request, known.receipt(branch, status));
            if waits {
                transition.complete_step(known.run, branch, signal_output(&data), None);
            }
        });
    }
}
