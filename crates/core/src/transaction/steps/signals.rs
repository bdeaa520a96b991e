//! Signals and cancels: what others tell a run that waits.
//!
//! Each is answered from records that are forced, so its answer holds after a crash.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::RequestId,
    rules::Rules,
    transaction::{Answer, Decision, Index, Known, Record, state::history::null, transition::Step},
    vote::Proof,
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
pub(crate) fn signal_output(data: &Proof) -> Proof {
    if *data == null() { Proof("{}".into()) } else { data.clone() }
}

/// How the output of a wait with several signals begins. Their names need no escapes.
fn named(signal: &str) -> String {
    format!(r#"{{"signal":"{signal}","data":"#)
}

impl Known {
    /// The data of the signal that a wait has taken or kept; `null` if it had none.
    pub fn signal_data(&self, branch: Index) -> Option<&Proof> {
        self.course(branch)?.signal.as_ref()
    }

    /// What a wait records of a signal: its data, and its name if the wait has several.
    pub fn signal_value(&self, branch: Index, name: &str, data: &Proof) -> Proof {
        match self.rules(branch).is_some_and(|rules| !rules.signals.is_empty()) {
            true => Proof(format!("{}{}}}", named(name), data.0)),
            false => data.clone(),
        }
    }

    fn is_signal(&self, branch: Index, name: &str, value: &Proof) -> bool {
        self.rules(branch).is_none_or(|it| it.signals.is_empty())
            || value.0.starts_with(&named(name))
    }

    /// Whether a wait keeps a signal that the `earlier` wait does not take. A signal of both that
    /// only the later one has is left from an incomplete write, and its sender got no answer.
    fn keeps_signal_apart_from(&self, branch: Index, earlier: Index) -> bool {
        let names = |at| self.rules(at).map_or(&[][..], Rules::signal_names);
        let mut shared = names(branch).iter().filter(|name| names(earlier).contains(name));
        self.signal_data(branch)
            .is_some_and(|kept| !shared.any(|name| self.is_signal(branch, name, kept)))
    }

    /// Why a branch that waits no more is over.
    pub(crate) fn why_late(&self, branch: Index) -> Late {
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
            _ if self.course(branch).is_some_and(|course| course.timeouts > 0) => Late::TimedOut,
            _ => Late::Over,
        }
    }

    pub(crate) fn receipt(&self, branch: Index, status: Receipt) -> Answer {
        Answer::Receipt { branch: self.branches[usize::from(branch)].name.clone(), status }
    }
}

impl Step<'_> {
    pub(crate) fn signal(&mut self, request: RequestId, name: &str, data: Proof, now_ms: u64) {
        if self.known.is_none() && self.live.voting.is_none() {
            return self.reply(request, Answer::NoSuchTransaction);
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
            return self.reply(request, Answer::UnknownSignal(names));
        };
        waits.sort_by_key(|at| plan.branches[usize::from(*at)].after.len());
        waits.dedup();
        let data = if data.0.is_empty() { null() } else { data };
        self.signal_first_of(&waits, request, (name, &data), now_ms);
    }

    /// Gives a signal to the first of its waits that has not ended otherwise. The later ones keep
    /// it, too: a repeated signal cannot be told from a new one, so each name counts once in a run.
    fn signal_first_of(
        &mut self,
        waits: &[Index],
        request: RequestId,
        (name, data): (&str, &Proof),
        now_ms: u64,
    ) {
        let [branch, later @ ..] = waits else { return };
        self.after_timeout(*branch, now_ms, |step, known| {
            let (told, first) = (&known.branches[usize::from(*branch)], known.signal_data(*branch));
            let has_other = first.is_some_and(|first| !known.is_signal(*branch, name, first));
            let has_counted = first.is_some_and(|first| signal_output(first) == told.proof);
            if !later.is_empty() && (has_other || !told.is_to_vote() && !has_counted) {
                return step.signal_first_of(later, request, (name, data), now_ms);
            }
            if has_other {
                return step.reply(request, Answer::TooLate(known.why_late(*branch)));
            }
            let is_new = first.is_none() && known.decision.is_none() && told.is_to_vote();
            let keeps = |at: &&Index| is_new && !known.keeps_signal_apart_from(**at, *branch);
            let keep = |at: &Index| Record::Signalled {
                branch: *at,
                data: known.signal_value(*at, name, data),
            };
            let kept: Vec<_> = later.iter().filter(keeps).map(keep).collect();
            kept.iter().for_each(|record| step.out.force(record.clone()));
            let (after, data) = (known.after(&kept), known.signal_value(*branch, name, data));
            Step { known: Some(&after), live: step.live, out: step.out }
                .signalled(&after, request, *branch, data);
        });
    }

    fn signalled(&mut self, known: &Known, request: RequestId, branch: Index, data: Proof) {
        let told = &known.branches[usize::from(branch)];
        let first = known.signal_data(branch);
        let repeated = |first: &Proof| Receipt::Repeated {
            differs: signal_output(first) != signal_output(&data),
        };
        if known.decision.is_some() || !told.is_to_vote() {
            // A signal that was kept for a wait that never came has not counted.
            let has_counted = |first: &&Proof| signal_output(first) == signal_output(&told.proof);
            let answer = match first.filter(has_counted) {
                Some(first) => known.receipt(branch, repeated(first)),
                None => Answer::TooLate(known.why_late(branch)),
            };
            return self.reply(request, answer);
        }
        let waits = known.period(branch).is_some();
        if let Some(first) = first {
            self.reply(request, known.receipt(branch, repeated(first)));
            if waits {
                self.done(known.run, branch, signal_output(first), None);
            }
            return;
        }
        let status = if waits { Receipt::Taken } else { Receipt::Kept };
        self.promise(Record::Signalled { branch, data: data.clone() }, |step| {
            step.reply(request, known.receipt(branch, status));
            if waits {
                step.done(known.run, branch, signal_output(&data), None);
            }
        });
    }
}
