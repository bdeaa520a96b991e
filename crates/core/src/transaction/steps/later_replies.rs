//! Steps whose service accepts a call, and sends the result later as a *reply*.
//!
//! * `Waiting` is forced when a call is accepted. The service is not called again during that wait.
//! * A reply may come at any time after the call has left: before the call's own response, which is
//!   then ignored, or while the call waits for a retry.
//! * A reply is the service's final result for the step. So a refusal is certain, unless an
//!   operator has changed the call's key: then it may be about the call with the old key.
//! * A missing reply proves nothing. A do may take effect, now or later, and an undo may not.

use alloc::string::String;

use crate::{
    id::{RequestId, RunId},
    retry,
    transaction::{
        Activity, Answer, Decision, Fate, Index, Known, Late, Progress, Receipt, Record, Voted,
        retries::FailedCall, transition::Transition,
    },
    vote::{Ack, Cause, JsonText, Refusal, Reply, Vote},
};

const NO_REPLY: &str = "it accepted the call, and did not reply in time";

/// After this many accepted calls, no timer repeats a call whose reply has failed. Each costs two
/// records, and a transaction's stream must stay short.
const ACCEPTED_CALLS_MAX: u32 = 100;

/// The output of a step that is done, or the reason of a refusal.
type ReplyResult = Result<JsonText, String>;

impl Transition<'_> {
    /// A service accepted a do or an undo, so the wait for its reply begins. If the run no longer
    /// awaits a reply, the call is treated as in progress.
    pub(crate) fn on_call_accepted(&mut self, run: RunId, branch: Index, undo: bool, now_ms: u64) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let within_ms = known.rules(branch).and_then(|rules| rules.reply_within_ms);
        let is_awaited = match (undo, self.live.activity(branch)) {
            (false, Activity::Doing) => known.decision.is_none(),
            (true, Activity::Applying) => known.is_aborted() && known.is_pending(branch),
            _ => return,
        };
        let Some(within_ms) = within_ms.filter(|_| is_awaited) else {
            return match undo {
                false => self.on_do_response(run, branch, Reply::InProgress(retry::CAP_MS), 0),
                true => self.on_decision_ack(run, branch, Ack::InProgress(retry::CAP_MS), 0),
            };
        };
        let progress = self.progress_mut(known, branch);
        // For the undo: whether the do may still come.
        let may_be_late = undo && (progress.may_be_late || progress.is_worked_on);
        *progress =
            Progress { may_be_late, repeats_undo: progress.repeats_undo, ..Progress::default() };
        self.begin_wait(branch, undo, now_ms, Some(now_ms.saturating_add(within_ms)));
    }

    /// A step that waits for its reply has no live state. When that wait is about to end, this
    /// marks the step as begun and possibly done, so that an abort undoes it.
    pub(crate) fn restore_progress_of_accepted_do(&mut self, known: &Known, branch: Index) {
        if known.wait_period(branch).is_some_and(|period| !period.undo)
            && known.may_reply_later(branch)
        {
            let progress = self.progress_mut(known, branch);
            progress.is_begun = true;
            progress.mark_may_arrive();
        }
    }

    /// No reply came in time. A call that must succeed is repeated; another pauses its step or
    /// aborts the run.
    pub(crate) fn handle_reply_timeout(&mut self, branch: Index, undo: bool) {
        let Some(known) = self.known else { return };
        self.restore_progress_of_accepted_do(known, branch);
        // The log counts these tries, because a run that waits keeps no live state.
        let before = known.history(branch).map_or(0, |history| history.timeouts);
        self.progress_mut(known, branch).tries = before;
        self.force_then(Record::TimedOut { branch }, |transition| {
            let Some(known) = transition.known else { return };
            if undo || known.is_past_no_return() {
                return transition.retry_accepted_call(
                    known,
                    branch,
                    FailedCall::unknown(NO_REPLY.into()),
                );
            }
            if transition.try_pause(branch, NO_REPLY) {
                return;
            }
            let code = "reply_timeout".into();
            let cause = Cause::Passing;
            let refusal = Refusal { code, message: NO_REPLY.into(), cause };
            transition.count_vote(known.run, branch, Vote::Lost(refusal));
        });
    }

    /// Retries a call whose reply has failed, or leaves that to an operator.
    pub(crate) fn retry_accepted_call(&mut self, known: &Known, branch: Index, failed: FailedCall) {
        if known.history(branch).is_none_or(|history| history.round < ACCEPTED_CALLS_MAX) {
            return self.retry_required_call(known, branch, failed);
        }
        self.progress_mut(known, branch).activity = Activity::Waiting;
        self.mark_stuck(known, branch, failed.detail);
    }

    /// A service sends the result of a do or an undo that it has accepted.
    pub(crate) fn reply_command(
        &mut self,
        request: RequestId,
        branch: Index,
        undo: bool,
        outcome: ReplyResult,
        now_ms: u64,
    ) {
        if !self.known.is_some_and(|known| known.may_reply_later(branch)) {
            let why = "the branch has no `reply_within_ms`, so it takes no reply";
            return self.answer(request, Answer::WrongState(why));
        }
        self.apply_timeouts_then(branch, now_ms, |transition, known| {
            let answer = match undo {
                false => transition.handle_do_reply(known, branch, outcome),
                true => transition.handle_undo_reply(known, branch, outcome),
            };
            transition.answer(request, answer);
        });
    }

    /// Decides whether the reply to a do counts, repeats an earlier result, or is too late.
    fn handle_do_reply(&mut self, known: &Known, branch: Index, outcome: ReplyResult) -> Answer {
        let recorded = &known.branches[usize::from(branch)];
        let replies = known.history(branch).map(|history| &history.replies[0]);
        let refused = replies.and_then(|replies| replies.refused.as_ref());
        if known.decision.is_none() && recorded.lacks_result() {
            return self.handle_awaited_do_reply(known, branch, outcome, refused);
        }
        // The output of a late reply is recorded too, but that reply has not counted.
        let is_late = replies.is_some_and(|replies| replies.has_late) && known.is_aborted();
        let differs = match (&outcome, refused) {
            (Ok(output), _) if recorded.vote == Voted::Yes && !is_late => *output != recorded.proof,
            (Err(_), None) if recorded.vote == Voted::Yes && !is_late => true,
            (_, Some(first)) => outcome.as_ref().err() != Some(first),
            (_, None) => return self.handle_late_do_reply(known, branch, outcome),
        };
        known.receipt(branch, Receipt::Repeated { differs })
    }

    /// The step has no result yet, so the reply counts. `refused` is an earlier refusal that could
    /// not end the step, because the run cannot abort.
    fn handle_awaited_do_reply(
        &mut self,
        known: &Known,
        branch: Index,
        outcome: ReplyResult,
        refused: Option<&String>,
    ) -> Answer {
        let is_begun =
            self.progress_mut(known, branch).is_begun || known.wait_period(branch).is_some();
        if !is_begun || known.is_not_yet_reached(branch) {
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
        self.restore_progress_of_accepted_do(known, branch);
        let progress = self.progress_mut(known, branch);
        progress.may_be_done = true;
        if outcome.is_ok() || aborts {
            // The call's own answer can add nothing.
            progress.activity = Activity::Idle;
        }
        let refused = outcome.as_ref().err().cloned();
        self.force_then(
            Record::Replied { branch, undo: false, refused, late: false },
            |transition| {
                let Some(known) = transition.known else { return };
                match outcome {
                    Ok(output) => transition.complete_step(known.run, branch, output, None),
                    Err(message) if falls_back => transition.continue_without_branch(
                        branch,
                        "service_refused".into(),
                        message,
                    ),
                    Err(message) if aborts => {
                        let code = "service_refused".into();
                        let cause = Cause::Business;
                        let vote = if is_certain { Vote::No } else { Vote::Lost };
                        transition.count_vote(
                            known.run,
                            branch,
                            vote(Refusal { code, message, cause }),
                        );
                    }
                    Err(message) => {
                        transition.handle_refusal_without_abort(known, branch, &message)
                    }
                }
            },
        );
        known.receipt(branch, Receipt::Taken)
    }

    /// The reply changes no outcome, but the undo may need its output.
    fn handle_late_do_reply(
        &mut self,
        known: &Known,
        branch: Index,
        outcome: ReplyResult,
    ) -> Answer {
        let recorded = &known.branches[usize::from(branch)];
        let may_be_done =
            recorded.vote == Voted::Unknown && matches!(recorded.fate, Fate::Open | Fate::Stuck(_));
        self.record_late_reply(known, branch, false, &outcome);
        if let (Ok(output), true) = (outcome, may_be_done) {
            if let Some(progress) = self.live.progress.get_mut(usize::from(branch)) {
                progress.may_be_done = true;
            }
            self.out.force(Record::Done { branch, output, declared: None, tried: None });
            if let Fate::Stuck(detail) = &recorded.fate {
                // Only the next try shows whether the output has helped.
                self.out.force(Record::stuck(branch, detail.clone()));
            }
        }
        Answer::TooLate(known.lateness_reason(branch))
    }

    /// The reply to an undo counts only while it is that undo's turn.
    fn handle_undo_reply(&mut self, known: &Known, branch: Index, outcome: ReplyResult) -> Answer {
        let fate = &known.branches[usize::from(branch)].fate;
        if *fate == Fate::Applied {
            return known.receipt(branch, Receipt::Repeated { differs: outcome.is_err() });
        }
        if matches!(fate, Fate::Resolved { .. }) {
            self.record_late_reply(known, branch, true, &outcome);
            return Answer::TooLate(Late::Over);
        }
        let is_asked = matches!(known.decision, Some(Decision::Abort(_)))
            && known.is_pending(branch)
            && self.is_turn_for_decision(known, branch)
            && self.live.activity(branch) != Activity::Doing;
        if !is_asked {
            return Answer::WrongState("the step's undo was not called");
        }
        let refused = outcome.err();
        let first = known.history(branch).and_then(|history| history.replies[1].refused.as_ref());
        if let (Some(reason), Some(first)) = (&refused, first) {
            return known.receipt(branch, Receipt::Repeated { differs: reason != first });
        }
        let record = Record::Replied { branch, undo: true, refused: refused.clone(), late: false };
        self.force_then(record, |transition| {
            let Some(known) = transition.known else { return };
            match refused {
                None => transition.mark_applied(known, branch, None),
                Some(message) => transition.handle_refusal_without_abort(known, branch, &message),
            }
        });
        known.receipt(branch, Receipt::Taken)
    }

    /// Records the first late reply to a call for the timeline. Later ones would only lengthen the
    /// log.
    fn record_late_reply(
        &mut self,
        known: &Known,
        branch: Index,
        undo: bool,
        outcome: &ReplyResult,
    ) {
        if !known.history(branch).is_some_and(|history| history.replies[usize::from(undo)].has_late)
        {
            let refused = outcome.as_ref().err().cloned();
            self.out.force(Record::Replied { branch, undo, refused, late: true });
        }
    }
}

impl Known {
    /// The reason of the reply that has refused a step's do or undo.
    pub fn refusal_in_reply(&self, branch: Index, undo: bool) -> Option<&str> {
        self.history(branch)?.replies[usize::from(undo)].refused.as_deref()
    }

    /// Whether a branch is a step whose service may reply later.
    pub(crate) fn may_reply_later(&self, branch: Index) -> bool {
        self.rules(branch).is_some_and(|rules| rules.reply_within_ms.is_some())
    }
}
