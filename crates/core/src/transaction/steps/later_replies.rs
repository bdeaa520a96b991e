//! Steps whose service accepts a call, and replies later.
//!
//! * `Waiting` is forced when a call is accepted. The service is not called again while it holds.
//! * A reply may come at any time after the call has left: before the call's own answer, which is
//!   then ignored, or while the call waits for a retry.
//! * A reply is the service's last word on the step. So a refusal is certain, unless an operator
//!   has changed the call's key: then it may be about the call with the old one.
//! * No reply in time says nothing. A do may be done, now or later, and an undo may not be.

use alloc::string::String;

use crate::{
    id::{RequestId, RunId},
    retry,
    transaction::{
        Activity, Answer, Decision, Fate, Index, Known, Late, Progress, Receipt, Record, Voted,
        retries::Failed, transition::Step,
    },
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
};

const NO_REPLY: &str = "it accepted the call, and did not reply in time";

/// After this many accepted calls, no timer repeats a call whose reply has failed. Each costs two
/// records, and a transaction's stream must stay short.
const ROUNDS_MAX: u32 = 100;

/// The output of a step that is done, or the reason of a refusal.
type Outcome = Result<Proof, String>;

impl Step<'_> {
    /// A service accepted a do or an undo.
    pub(crate) fn accepted(&mut self, run: RunId, branch: Index, undo: bool, now_ms: u64) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let within_ms = known.rules(branch).and_then(|rules| rules.reply_within_ms);
        let is_awaited = match (undo, self.live.activity(branch)) {
            (false, Activity::Doing) => known.decision.is_none(),
            (true, Activity::Applying) => known.is_aborted() && known.is_pending(branch),
            _ => return,
        };
        let Some(within_ms) = within_ms.filter(|_| is_awaited) else {
            return match undo {
                false => self.answered(run, branch, Reply::InProgress(retry::CAP_MS), 0),
                true => self.acked(run, branch, Ack::InProgress(retry::CAP_MS), 0),
            };
        };
        let progress = self.progress(known, branch);
        // For the undo: whether the do may still come.
        let may_be_late = undo && (progress.may_be_late || progress.is_worked_on);
        *progress =
            Progress { may_be_late, repeats_undo: progress.repeats_undo, ..Progress::default() };
        self.begin_period(branch, undo, now_ms, Some(now_ms.saturating_add(within_ms)));
    }

    /// Notes of a do that was accepted what the live state knows of any other.
    pub(crate) fn stop_awaiting(&mut self, known: &Known, branch: Index) {
        if known.period(branch).is_some_and(|period| !period.undo) && known.is_replying(branch) {
            let progress = self.progress(known, branch);
            progress.is_begun = true;
            progress.may_arrive();
        }
    }

    pub(crate) fn reply_timed_out(&mut self, branch: Index, undo: bool) {
        let Some(known) = self.known else { return };
        self.stop_awaiting(known, branch);
        // The log counts these tries, because a run that waits keeps no live state.
        let before = known.course(branch).map_or(0, |course| course.timeouts);
        self.progress(known, branch).tries = before;
        self.promise(Record::TimedOut { branch }, |step| {
            let Some(known) = step.known else { return };
            if undo || known.is_past_no_return() {
                return step.call_again(known, branch, Failed::unknown(NO_REPLY.into()));
            }
            if step.pauses(branch, NO_REPLY) {
                return;
            }
            let (code, cause) = ("reply_timeout".into(), Cause::Passing);
            let refusal = Refusal { code, message: NO_REPLY.into(), cause };
            step.voted(known.run, branch, Vote::Lost(refusal));
        });
    }

    /// Retries a call whose reply has failed, or leaves that to an operator.
    pub(crate) fn call_again(&mut self, known: &Known, branch: Index, failed: Failed) {
        if known.course(branch).is_none_or(|course| course.round < ROUNDS_MAX) {
            return self.try_later(known, branch, failed);
        }
        self.progress(known, branch).activity = Activity::Waiting;
        self.be_stuck(known, branch, failed.detail);
    }

    /// A service tells the result of a do or an undo.
    pub(crate) fn replied(
        &mut self,
        request: RequestId,
        (branch, undo): (Index, bool),
        outcome: Outcome,
        now_ms: u64,
    ) {
        if !self.known.is_some_and(|known| known.is_replying(branch)) {
            let why = "the branch has no `reply_within_ms`, so it takes no reply";
            return self.reply(request, Answer::WrongState(why));
        }
        self.after_timeout(branch, now_ms, |step, known| {
            let answer = match undo {
                false => step.do_replied(known, branch, outcome),
                true => step.undo_replied(known, branch, outcome),
            };
            step.reply(request, answer);
        });
    }

    fn do_replied(&mut self, known: &Known, branch: Index, outcome: Outcome) -> Answer {
        let told = &known.branches[usize::from(branch)];
        let replies = known.course(branch).map(|course| &course.replies[0]);
        let refused = replies.and_then(|replies| replies.refused.as_ref());
        if known.decision.is_none() && told.is_to_vote() {
            return self.open_do_replied(known, branch, outcome, refused);
        }
        // The output of a late reply is recorded too, but that reply has not counted.
        let is_late = replies.is_some_and(|replies| replies.has_late) && known.is_aborted();
        let differs = match (&outcome, refused) {
            (Ok(output), _) if told.vote == Voted::Yes && !is_late => *output != told.proof,
            (Err(_), None) if told.vote == Voted::Yes && !is_late => true,
            (_, Some(first)) => outcome.as_ref().err() != Some(first),
            (_, None) => return self.late_do_replied(known, branch, outcome),
        };
        known.receipt(branch, Receipt::Repeated { differs })
    }

    /// The step has no result yet. `refused` is an earlier reply that could not end it.
    fn open_do_replied(
        &mut self,
        known: &Known,
        branch: Index,
        outcome: Outcome,
        refused: Option<&String>,
    ) -> Answer {
        let is_begun = self.progress(known, branch).is_begun || known.period(branch).is_some();
        if !is_begun || known.is_held_back(branch) {
            return Answer::WrongState("the step's turn has not come");
        }
        let is_certain = known.calls(branch).is_some_and(|calls| calls.act.key == 0);
        let falls_back =
            is_certain && known.rules(branch).is_some_and(|it| it.continues_on_refusal);
        let aborts = match is_certain {
            true => falls_back || known.can_abort_for(branch),
            false => !known.is_past_no_return(),
        };
        if let (Err(reason), Some(first), false) = (&outcome, refused, aborts) {
            return known.receipt(branch, Receipt::Repeated { differs: reason != first });
        }
        self.stop_awaiting(known, branch);
        let progress = self.progress(known, branch);
        progress.may_be_done = true;
        if outcome.is_ok() || aborts {
            // The call's own answer can add nothing.
            progress.activity = Activity::Idle;
        }
        let refused = outcome.as_ref().err().cloned();
        self.promise(Record::Replied { branch, undo: false, refused, late: false }, |step| {
            let Some(known) = step.known else { return };
            match outcome {
                Ok(output) => step.done(known.run, branch, output, None),
                Err(message) if falls_back => {
                    step.go_on_without(branch, "service_refused".into(), message)
                }
                Err(message) if aborts => {
                    let (code, cause) = ("service_refused".into(), Cause::Business);
                    let vote = if is_certain { Vote::No } else { Vote::Lost };
                    step.voted(known.run, branch, vote(Refusal { code, message, cause }));
                }
                Err(message) => step.refused_in_vain(known, branch, &message),
            }
        });
        known.receipt(branch, Receipt::Taken)
    }

    /// The reply changes no outcome, but the undo may need its output.
    fn late_do_replied(&mut self, known: &Known, branch: Index, outcome: Outcome) -> Answer {
        let told = &known.branches[usize::from(branch)];
        let may_be_done =
            told.vote == Voted::Unknown && matches!(told.fate, Fate::Open | Fate::Stuck(_));
        self.record_late(known, branch, false, &outcome);
        if let (Ok(output), true) = (outcome, may_be_done) {
            if let Some(progress) = self.live.progress.get_mut(usize::from(branch)) {
                progress.may_be_done = true;
            }
            self.out.force(Record::Done { branch, output, declared: None, tried: None });
            if let Fate::Stuck(detail) = &told.fate {
                // Only the next try shows whether the output has helped.
                self.out.force(Record::Stuck { branch, detail: detail.clone() });
            }
        }
        Answer::TooLate(known.why_late(branch))
    }

    fn undo_replied(&mut self, known: &Known, branch: Index, outcome: Outcome) -> Answer {
        let fate = &known.branches[usize::from(branch)].fate;
        if *fate == Fate::Applied {
            return known.receipt(branch, Receipt::Repeated { differs: outcome.is_err() });
        }
        if matches!(fate, Fate::Resolved { .. }) {
            self.record_late(known, branch, true, &outcome);
            return Answer::TooLate(Late::Over);
        }
        let is_asked = matches!(known.decision, Some(Decision::Abort(_)))
            && known.is_pending(branch)
            && self.is_turn_to_tell(known, branch)
            && self.live.activity(branch) != Activity::Doing;
        if !is_asked {
            return Answer::WrongState("the step's undo was not called");
        }
        let refused = outcome.err();
        let first = known.course(branch).and_then(|course| course.replies[1].refused.as_ref());
        if let (Some(reason), Some(first)) = (&refused, first) {
            return known.receipt(branch, Receipt::Repeated { differs: reason != first });
        }
        let record = Record::Replied { branch, undo: true, refused: refused.clone(), late: false };
        self.promise(record, |step| {
            let Some(known) = step.known else { return };
            match refused {
                None => step.applied(known, branch, None),
                Some(message) => step.refused_in_vain(known, branch, &message),
            }
        });
        known.receipt(branch, Receipt::Taken)
    }

    fn record_late(&mut self, known: &Known, branch: Index, undo: bool, outcome: &Outcome) {
        if !known.course(branch).is_some_and(|course| course.replies[usize::from(undo)].has_late) {
            let refused = outcome.as_ref().err().cloned();
            self.out.force(Record::Replied { branch, undo, refused, late: true });
        }
    }
}

impl Known {
    /// The reason of the reply that has refused a step's do or undo.
    pub fn refusal_in_reply(&self, branch: Index, undo: bool) -> Option<&str> {
        self.course(branch)?.replies[usize::from(undo)].refused.as_deref()
    }

    /// Whether a branch is a step whose service may reply later.
    pub(crate) fn is_replying(&self, branch: Index) -> bool {
        self.rules(branch).is_some_and(|rules| rules.reply_within_ms.is_some())
    }
}
