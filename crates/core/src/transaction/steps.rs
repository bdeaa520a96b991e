//! Before the decision, with a plan: steps are done, reservations are tried, and all other branches
//! prepare, each in its turn.
//!
//! * The plan is durable before the first call leaves, because services cannot list the calls that
//!   they got.
//! * A step's "done" is its vote. It is durable before any effect leaves that depends on it: the
//!   next step's call, a prepare, the decision, the caller's answer.
//! * A reservation is tried as a step is done, but its "done" is recorded with the decision, as
//!   votes are. The rules for a do and its undo also hold for a try and its cancel.
//! * After a restart the run continues forward: a step that is not recorded as done is called
//!   again, with the same key. But once a branch may have been asked to prepare, the run is
//!   aborted, because votes are not recorded, and a branch is not prepared twice.
//! * An abort undoes every step that was begun and not certainly refused (Garcia-Molina and Salem
//!   1987, section 2: the compensating transactions of all that ran). A step is not undone if its
//!   calls never arrived.
//! * A step is undone only after the call under way was answered or given up. A call that was given
//!   up may still arrive, because the network, a proxy or the service's own queue may hold it for
//!   any length of time. So if a service finds nothing to undo, that is final only if no call can
//!   still do the step: one call is known to have done it, or all were answered for good. A
//!   restarted node does not know which calls had left, so it accepts this answer only for steps
//!   that are known to be done.

pub(super) mod backlog;
pub(super) mod branch_rules;
pub(super) mod fallbacks;
pub(super) mod item_calls;
pub(super) mod later_replies;
pub(super) mod no_return;
pub(super) mod pause;
pub(super) mod responses;
pub(super) mod signals;

use alloc::{format, string::String, sync::Arc, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    machine::Machine,
    plan::{CallContext, Kind, Patience, Plan, Verb},
    transaction::{
        AckWhen, Activity, Answer, Decision, Effect, Fate, Index, Known, Progress, Reason, Record,
        Saved, Step, Timer, Transaction, Tried, Voted, Voting,
        finish::{Failed, How},
    },
    vote::{Cause, Proof, Refusal, Reply, Vote},
};

impl Step<'_> {
    pub(crate) fn begin_plan(&mut self, voting: Voting, request: RequestId, ack: AckWhen) {
        let case = voting.case(&[]);
        let begun = Record::Begun { case, protocol: None, plan: voting.plan.clone() };
        self.live.waiters.push((request, ack));
        self.live.voting = Some(voting);
        self.promise(begun, |step| {
            step.arm_deadline();
            step.go_on();
        });
    }

    /// After a restart: continues a run that is not decided, or aborts it.
    pub(crate) fn resume(&mut self) {
        let Some(known) = self.known.filter(|known| !known.finished) else { return };
        let Some(plan) = &known.plan else { return };
        self.live.progress.resize(known.branches.len(), Progress::default());
        for ((at, told), progress) in (0..).zip(&known.branches).zip(&mut self.live.progress) {
            progress.repeats_undo = known.must_repeat_undo(at);
            progress.may_be_late = known.decision.is_some() && told.vote == Voted::Unknown;
        }
        if known.decision.is_some() {
            return self.arm_periods(known);
        }
        let voting = Voting::resumed(known, plan);
        let mut prepares = false;
        for (branch, planned) in (0..).zip(&plan.branches) {
            let is_held_back = |at: &Index| known.is_held_back(*at) && voting.vote(*at).is_none();
            let rests = plan.has_rules()
                && (known.period(branch).is_some()
                    || planned.after.iter().chain([&branch]).any(is_held_back));
            if !rests && voting.may_have_begun(branch, planned) {
                self.live.progress[usize::from(branch)].may_arrive();
                prepares |= planned.kind == Kind::Prepare;
            }
        }
        self.live.voting = Some(voting);
        if prepares {
            let message = String::from("the node restarted while branches prepared");
            let reason = Reason::own(None, "node_restarted", message, Cause::Passing);
            return self.decide(Decision::Abort(reason));
        }
        self.keep_pauses(known);
        self.arm_deadline();
        self.arm_periods(known);
        self.go_on();
    }

    pub(crate) fn arm_deadline(&mut self) {
        let Some((run, plan)) = self.plan() else { return };
        if let Some(at_ms) = plan.terms.deadline_ms.filter(|_| self.past_no_return().is_none()) {
            self.out.effect(Effect::ArmAt { timer: Timer::Deadline(run), at_ms });
        }
    }

    /// The run that is not decided yet, and its plan.
    fn plan(&self) -> Option<(RunId, Arc<Plan>)> {
        let voting = self.live.voting.as_ref()?;
        Some((voting.run, voting.plan.clone()?))
    }

    /// The retries of a step or reservation now. Polls have a time limit of their own, and a failed
    /// one says nothing about the work.
    fn patience(&self, plan: &Plan, branch: Index) -> Patience {
        let patience = plan.patience(branch);
        match self.known.and_then(|known| known.polling(branch)) {
            Some(poll) => Patience { attempts: None, within_ms: Some(poll.within_ms), ..patience },
            None => patience,
        }
    }

    /// Starts every branch whose turn has come.
    pub(crate) fn take_turns(&mut self) {
        let Some((run, plan)) = self.plan() else { return self.prepare_next() };
        self.live.progress.resize(plan.branches.len(), Progress::default());
        for (branch, planned) in (0..).zip(&plan.branches) {
            let is_begun = self.live.progress[usize::from(branch)].is_begun;
            let voting = self.live.voting.as_ref().expect("nothing here decides");
            if is_begun || !voting.is_turn_of(branch, planned) {
                continue;
            }
            if self.ruled().is_some_and(|known| self.holds_back(known, branch)) {
                continue;
            }
            if let Some(outputs) = self.known.and_then(|known| known.items(branch)?.outputs()) {
                // The list is empty, or a crash came after its last item. The vote starts the
                // other branches.
                return self.all_items_done(run, branch, outputs);
            }
            let kind = planned.kind;
            let is_first = kind == Kind::Prepare && !self.has_begun_to_prepare(&plan);
            match kind {
                Kind::Step => self.ask_to_do(branch),
                Kind::Prepare if plan.reserves(branch) => self.ask_to_do(branch),
                Kind::Prepare => self.ask_to_prepare(run, &plan, branch),
                Kind::Deliver => {}
            }
            if is_first {
                self.arm(Timer::Votes(run), plan.terms.timeout_ms);
            }
        }
    }

    fn has_begun_to_prepare(&self, plan: &Plan) -> bool {
        let mut branches = (0..).zip(&self.live.progress);
        branches.any(|(at, progress)| plan.kind(at) == Kind::Prepare && progress.is_begun)
    }

    /// Calls a service to do its step, or to make its reservation.
    fn ask_to_do(&mut self, branch: Index) {
        let Some(voting) = &self.live.voting else { return };
        let Some(plan) = voting.plan.clone() else { return self.prepare_next() };
        let (insists, patience) = (self.past_no_return().is_some(), self.patience(&plan, branch));
        let progress = &mut self.live.progress[usize::from(branch)];
        (progress.is_begun, progress.activity) = (true, Activity::Doing);
        progress.queued = None;
        if let Some(known) = self.known.filter(|known| known.items(branch).is_some()) {
            return self.begin_round(known, branch);
        }
        // A service that answered "in progress" explicitly will do so again, so this call does not
        // count as repeated.
        let is_repeated = progress.may_be_late && !progress.is_worked_on;
        let context = voting.context(self.known, &plan, branch, progress.calls().saturating_add(1));
        let within_ms = match insists {
            true => plan.branches[usize::from(branch)].persistence.call_ms,
            false => patience.call_within_ms(progress.spent_ms),
        };
        self.out.effect(Effect::Call {
            run: voting.run,
            branch,
            resource: voting.branches[usize::from(branch)].resource.clone(),
            verb: if plan.reserves(branch) { Verb::Try } else { Verb::Do },
            within_ms,
            context: CallContext { is_repeated, ..context },
        });
    }

    fn ask_to_prepare(&mut self, run: RunId, plan: &Arc<Plan>, branch: Index) {
        let progress = &mut self.live.progress[usize::from(branch)];
        (progress.is_begun, progress.may_be_done) = (true, true);
        let voting = self.live.voting.as_ref().expect("its turn came");
        self.out.effect(Effect::Prepare {
            run,
            branch,
            resource: voting.branches[usize::from(branch)].resource.clone(),
            work: plan.branches[usize::from(branch)].work.clone(),
            one_phase: false,
            within_ms: plan.terms.timeout_ms,
            protocol: None,
            context: Some(voting.context(self.known, plan, branch, 1)),
        });
    }

    /// A branch answered the prepare.
    pub(crate) fn prepared(&mut self, run: RunId, branch: Index, vote: Vote, tried: Option<Tried>) {
        let voting = self.live.voting.as_ref().filter(|voting| voting.run == run);
        let is_first = voting.is_some_and(|voting| voting.vote(branch).is_none());
        let progress = self.live.progress.get_mut(usize::from(branch));
        if let Some(progress) = progress.filter(|_| is_first) {
            progress.tried = tried;
        }
        self.voted(run, branch, vote);
    }

    /// Records the output of a branch that prepares. It is forced, because a step may use it, and
    /// then that step's undo after a crash.
    pub(crate) fn returned(&mut self, run: RunId, branch: Index, output: Proof) {
        let voting = self.live.voting.as_ref().filter(|voting| voting.run == run);
        let is_asked = |voting: &Voting| voting.late(&self.live.progress).any(|at| at == branch);
        let known = self.known.filter(|known| known.plan.is_some() && !known.is_called(branch));
        if voting.is_some_and(is_asked) && known.is_some_and(|it| it.output(branch).is_none()) {
            self.out.force(Record::Returned { branch, output });
        }
    }

    /// A service answered the do of a step, or the try of a reservation.
    pub(crate) fn answered(&mut self, run: RunId, branch: Index, reply: Reply, took_ms: u64) {
        let Some(progress) = self.live.progress.get_mut(usize::from(branch)) else { return };
        if progress.activity != Activity::Doing {
            return;
        }
        let known = self.known.filter(|known| known.run == run && !known.finished);
        let known = known.filter(|known| known.decision.is_some());
        let is_voting = self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        if !is_voting && known.is_none() {
            return;
        }
        progress.activity = Activity::Idle;
        progress.heard(&reply);
        let is_certain = |known: &Known| {
            known.items(branch).is_none() && known.is_refusal_certain(branch, progress)
        };
        if matches!(reply, Reply::Refused(_)) && self.known.is_some_and(is_certain) {
            progress.may_be_done = false;
        }
        if !matches!(reply, Reply::InProgress(_)) {
            progress.tried = Some(Tried::again(progress.tried, took_ms));
        }
        match known.filter(|_| !is_voting) {
            Some(known) => self.late_do_answered(known, branch, reply),
            None => {
                progress.spent_ms = progress.spent_ms.saturating_add(took_ms);
                self.do_answered(run, branch, reply);
            }
        }
    }

    fn do_answered(&mut self, run: RunId, branch: Index, reply: Reply) {
        if let Reply::Refused(refusal) = &reply
            && self.falls_back(branch, refusal)
        {
            return;
        }
        if let Some(known) = self.past_no_return() {
            return self.answered_past(known, branch, reply);
        }
        let reserves = self.plan().is_some_and(|(_, plan)| plan.reserves(branch));
        match reply {
            Reply::Done(output) if reserves => self.voted(run, branch, Vote::Yes(output)),
            Reply::Done(output) => self.done(run, branch, output, None),
            Reply::Refused(refusal) => self.refused(run, branch, refusal),
            Reply::InProgress(after_ms) => {
                if self.known.is_some_and(|known| known.polling(branch).is_some()) {
                    // Failures that are spread over a long job must not add up.
                    let progress = &mut self.live.progress[usize::from(branch)];
                    (progress.tries, progress.unsent) = (0, 0);
                }
                self.do_later(run, branch, (after_ms, after_ms), "in progress".into());
            }
            Reply::Unsent(detail) => self.do_again(run, branch, Failed::unsent(detail)),
            Reply::RetryAfter(later) => self.do_again(run, branch, later.into()),
            Reply::Unknown(detail) => self.do_again(run, branch, Failed::unknown(detail)),
            // Others hold locks while it prepares, so it does not wait for an operator.
            Reply::Broken(message) if reserves => {
                let (code, cause) = ("service_broken".into(), Cause::Request);
                self.voted(run, branch, Vote::Lost(Refusal { code, message, cause }));
            }
            Reply::Broken(detail) => self.do_again(run, branch, Failed::broken(detail)),
        }
    }

    /// The service refused this call. But an earlier call without an answer may have succeeded: a
    /// service that refuses a known key may have done what first came with it.
    pub(crate) fn refused(&mut self, run: RunId, branch: Index, refusal: Refusal) {
        match self.live.progress[usize::from(branch)].may_be_done {
            true => self.voted(run, branch, Vote::Lost(refusal)),
            false => self.voted(run, branch, Vote::No(refusal)),
        }
    }

    /// The step is done. This is recorded before any effect that depends on it leaves.
    pub(crate) fn done(
        &mut self,
        run: RunId,
        branch: Index,
        output: Proof,
        declared: Option<String>,
    ) {
        let called = self.live.progress.get(usize::from(branch)).filter(|_| declared.is_none());
        let tried = called.and_then(|progress| progress.tried);
        let record = Record::Done { branch, output: output.clone(), declared, tried };
        if let Some(known) = self.ruled() {
            // Nothing reads it any more, and the run may wait for a year.
            *self.progress(known, branch) = Progress::default();
        } else if let Some(progress) = self.live.progress.get_mut(usize::from(branch)) {
            progress.queued = None;
        }
        self.promise(record, |step| {
            step.answer_adders(branch, &output);
            step.voted(run, branch, Vote::Yes(output));
        });
    }

    /// Answers the callers that added a step.
    pub(crate) fn answer_adders(&mut self, branch: Index, output: &Proof) {
        let adders = core::mem::take(&mut self.live.adders);
        let (mine, others): (Vec<_>, Vec<_>) =
            adders.into_iter().partition(|(_, added)| *added == branch);
        self.live.adders = others;
        for (request, _) in mine {
            self.reply(request, Answer::Done(output.clone()));
        }
    }

    fn do_again(&mut self, run: RunId, branch: Index, failed: Failed) {
        let Some((_, plan)) = self.plan() else { return };
        let (Failed { detail, how, after_ms }, patience) = (failed, self.patience(&plan, branch));
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.count(how);
        if how == How::Broken {
            let wait_ms = patience.cap_ms;
            return self.do_stuck(run, branch, wait_ms, detail);
        }
        if patience.is_over(progress.tries, progress.spent_ms) {
            return self.lose_patience(run, branch, &detail);
        }
        let wait_ms = patience.wait_ms(progress.calls());
        self.do_later(run, branch, (wait_ms, after_ms), detail);
    }

    /// The step waits for an operator, or for the transaction's deadline.
    fn do_stuck(&mut self, run: RunId, branch: Index, wait_ms: u64, detail: String) {
        self.live.progress[usize::from(branch)].last_answer = Some(detail.as_str().into());
        let is_new = self
            .known
            .is_some_and(|known| matches!(known.branches[usize::from(branch)].fate, Fate::Open));
        if is_new {
            self.out.note(Record::Stuck { branch, detail });
            self.tell_stuck();
        }
        self.wait(run, branch, wait_ms);
    }

    /// Answers the waiting callers: it is not known how long an operator takes.
    pub(crate) fn tell_stuck(&mut self) {
        let waiters = core::mem::take(&mut self.live.waiters).into_iter().map(|(who, _)| who);
        let adders = core::mem::take(&mut self.live.adders).into_iter().map(|(who, _)| who);
        for request in waiters.chain(adders) {
            self.reply(request, Answer::Stuck);
        }
    }

    /// Retries after `wait_ms`, but not before the `least_ms` that the service asked for. Gives up
    /// if the time limit is reached first.
    fn do_later(
        &mut self,
        run: RunId,
        branch: Index,
        (wait_ms, least_ms): (u64, u64),
        detail: String,
    ) {
        let Some((_, plan)) = self.plan() else { return };
        let patience = self.patience(&plan, branch);
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.last_answer = Some(detail.as_str().into());
        let Some(wait_ms) = patience.wait_within_ms(progress.spent_ms, wait_ms, least_ms) else {
            return self.lose_patience(run, branch, &detail);
        };
        progress.spent_ms = progress.spent_ms.saturating_add(wait_ms);
        self.wait(run, branch, wait_ms);
    }

    fn lose_patience(&mut self, run: RunId, branch: Index, detail: &str) {
        if self.pauses(branch, detail) {
            return;
        }
        let plan = self.plan().map(|(_, plan)| plan);
        let reserves = plan.as_ref().is_some_and(|plan| plan.reserves(branch));
        let has_undo = plan.is_some_and(|plan| plan.has_undo(branch));
        let stays = match self.live.progress[usize::from(branch)].may_be_done && !has_undo {
            true => "; it may be done all the same, and has no `undo`",
            false => "",
        };
        let message = format!("it was tried for long enough{stays}; its last answer: {detail}");
        let code = if reserves { "vote_timeout" } else { "step_timeout" };
        let refusal = Refusal { code: code.into(), message, cause: Cause::Passing };
        self.refused(run, branch, refusal);
    }

    /// The run was aborted during this call. The answer shows what there is to undo.
    fn late_do_answered(&mut self, known: &Known, branch: Index, reply: Reply) {
        let progress = &mut self.live.progress[usize::from(branch)];
        // The tries of the undo are counted from the beginning.
        let tried = progress.tried.take();
        let may_be_done = progress.may_be_done;
        if let Reply::Done(output) = reply {
            let done = Record::Done { branch, output, declared: None, tried };
            // Its undo may use its output.
            self.out.force(done.clone());
            let mut after = known.clone();
            after.apply(&done);
            return Step { known: Some(&after), live: self.live, out: self.out }.tell_all();
        }
        if !may_be_done && known.is_pending(branch) {
            return self.applied(known, branch, None);
        }
        self.tell_all();
        self.finish_if_all_told(known);
    }

    /// The run is decided: tries are counted from the beginning, and callers that added a step are
    /// answered.
    pub(crate) fn end_steps(&mut self, decided: &Known) {
        if decided.plan.is_none() {
            return;
        }
        for progress in &mut self.live.progress {
            progress.reset_tries();
            (progress.last_answer, progress.is_checked) = (None, false);
            progress.end_wait();
            progress.tried = progress.tried.filter(|_| progress.activity == Activity::Doing);
        }
        if let Some(Decision::Abort(reason)) = &decided.decision {
            if self.live.progress.iter().any(|one| one.activity == Activity::Doing) {
                self.out.effect(Effect::Recall { run: decided.run });
            }
            for (request, _) in core::mem::take(&mut self.live.adders) {
                self.reply(request, Answer::Aborted(reason.clone()));
            }
        }
    }

    /// Retries a step after its wait, unless it is paused; false if it is not waiting.
    pub(crate) fn do_now(&mut self, run: RunId, branch: Index) -> bool {
        let Some(voting) = self.live.voting.as_ref().filter(|voting| voting.run == run) else {
            return false;
        };
        if self.known.is_some_and(|known| known.is_paused(branch)) {
            return true;
        }
        let is_open = voting.vote(branch).is_none();
        let waits = is_open && self.live.activity(branch) == Activity::Waiting;
        if waits && !self.ruled().is_some_and(|known| self.holds_back(known, branch)) {
            self.ask_to_do(branch);
        }
        waits
    }

    /// No branch can be added any more, so branches that prepare can start.
    pub(crate) fn seal(&mut self) {
        let Some(voting) = &mut self.live.voting else { return };
        let prepares =
            |plan: &Arc<Plan>| plan.branches.iter().any(|planned| planned.kind == Kind::Prepare);
        let was_open = core::mem::take(&mut voting.open);
        let prepares = was_open && voting.plan.as_ref().is_some_and(prepares);
        if prepares && voting.only_checks_votes() {
            self.out.note(Record::Sealed);
            return self.go_on();
        }
        // The caller of a run that waits is answered before the decision, and does not ask again.
        if prepares || self.ruled().is_some_and(|known| !known.sealed) {
            self.promise(Record::Sealed, |step| step.go_on());
        } else {
            self.go_on();
        }
    }

    /// Forces a record, and continues with the state after it.
    pub(crate) fn promise(&mut self, record: Record, then: impl FnOnce(&mut Step<'_>)) {
        self.out.force(record.clone());
        let mut after = Saved { known: self.known.cloned() };
        Transaction::apply(&mut after, &record);
        then(&mut Step { known: after.known.as_ref(), live: self.live, out: self.out });
    }
}
