//! The recorded history of a branch with [rules](crate::rules): whether its turn came, what it
//! waits for, and which signals, replies and responses it got.
//!
//! All of this is saved state, so a run that only waits needs no live state. The file has the
//! types, the questions about waits and outputs, and the code that applies the records of these
//! events.

use alloc::{boxed::Box, string::String, vec::Vec};

use crate::{
    plan::{Kind, Plan},
    rules::Rules,
    transaction::{
        Decision, Fate, Index, Items, Known, KnownBranch, PauseFacts, Record, Voted, indices,
    },
    vote::{JsonText, Proof},
    work::Work,
};

/// The recorded history of a branch that has rules, a pause, a late result, or an output besides
/// its proof.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BranchHistory {
    /// Whether nothing holds it back any more, so that it may have been called.
    pub(crate) is_reached: bool,
    pub(crate) skipped: Option<Skip>,
    /// Its current wait.
    pub(crate) period: Option<WaitPeriod>,
    /// How many waits have begun. The timer of an earlier one must not end this one.
    pub(crate) round: u32,
    /// How many waits have timed out, since the decision or the last edit.
    pub(crate) timeouts: u32,
    /// The data of the signal that it has taken, or keeps until its turn.
    pub(crate) signal: Option<JsonText>,
    /// The data of a kept signal that has turned out to be too late.
    pub(crate) late_signal: Option<JsonText>,
    /// The replies to its do, and to its undo.
    pub(crate) replies: [CallReplies; 2],
    /// Its output, if that is not its proof.
    output: Option<JsonText>,
    /// What is used of the response to its do or try.
    pub(crate) response: Option<JsonText>,
    /// Whether its service has begun the work, so that its result is polled.
    pub(crate) is_polled: bool,
    /// Whether no attempt before the polled one may have taken effect.
    pub(crate) is_only_attempt: bool,
    pub(crate) items: Option<Items>,
    /// The code and the message of the refusal after which the run went on.
    pub(crate) refusal: Option<(String, String)>,
    pub(crate) is_paused: bool,
    pub(crate) pause: PauseFacts,
    /// The leases of the last attempts that have ended after its undo began.
    pub(crate) late_attempts: Vec<String>,
}

/// One wait of a branch for a signal, a time or a reply. Times are in ms since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct WaitPeriod {
    /// Whether it waits for the reply to its undo.
    pub(crate) undo: bool,
    pub(crate) since_ms: u64,
    pub(crate) until_ms: Option<u64>,
}

/// What is recorded of the replies to one call.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CallReplies {
    /// The refusal that counted, unless the call was accepted again since.
    pub(crate) refused: Option<String>,
    /// Whether one came too late. Only the first of these is recorded.
    pub(crate) has_late: bool,
}

/// Why a branch is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Skip {
    /// Its condition is false.
    If,
    /// It is a delivery that was cancelled before any call of it arrived.
    Cancelled,
    /// Its service has refused it, and the run went on.
    Refused,
}

/// What a branch waits for, and how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait<'a> {
    /// What it waits for.
    pub what: WaitsFor,
    /// The name of the signal, if it waits for one.
    pub signal: Option<&'a str>,
    /// Since when, in ms since 1970.
    pub since_ms: u64,
    /// Until when at most, in ms since 1970; `None` for a signal without a timeout.
    pub until_ms: Option<u64>,
}

/// What ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WaitsFor {
    /// A signal.
    Signal,
    /// A time.
    Time,
    /// The reply of a service that has accepted a do or an undo.
    Reply,
}

impl WaitsFor {
    /// Its name, as in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Signal => "signal",
            Self::Time => "time",
            Self::Reply => "reply",
        }
    }
}

/// The output of a branch that is skipped, and of a wait that got no signal.
pub(crate) fn null_output() -> JsonText {
    Proof("null".into())
}

impl Known {
    /// The word in the label of a run of which a branch [waits](Self::waits).
    pub const WAITING: &str = "!waiting";
    /// The beginning of the label's word for [`Known::asleep_until`].
    pub const ASLEEP: &str = "!asleep@";

    /// Whether any branch has rules.
    pub fn has_rules(&self) -> bool {
        self.plan.as_deref().is_some_and(Plan::has_rules)
    }

    /// The rules of a branch, if it has any.
    pub fn rules(&self, branch: Index) -> Option<&Rules> {
        self.plan.as_ref()?.rules(branch)
    }

    /// Whether a branch is a wait.
    pub fn is_wait(&self, branch: Index) -> bool {
        self.rules(branch).is_some_and(|rules| rules.wait)
    }

    /// Why a branch is skipped, if it is.
    pub fn skipped(&self, branch: Index) -> Option<Skip> {
        self.history(branch)?.skipped
    }

    /// What a branch waits for now. A branch that is stuck waits for an operator instead.
    pub fn waits(&self, branch: Index) -> Option<Wait<'_>> {
        let WaitPeriod { since_ms, until_ms, .. } = self.wait_period(branch)?;
        let rules = self.rules(branch)?;
        let signal = rules.signal.as_deref();
        let what = match (signal, rules.reply_within_ms) {
            (Some(_), _) => WaitsFor::Signal,
            (None, Some(_)) if !rules.wait && self.kind(branch) == Kind::Step => WaitsFor::Reply,
            (None, _) => WaitsFor::Time,
        };
        let is_stuck = matches!(self.branches[usize::from(branch)].fate, Fate::Stuck(_));
        (!is_stuck).then_some(Wait { what, signal, since_ms, until_ms })
    }

    /// The timer that ends a branch's present wait.
    pub fn wait_timer(&self, branch: Index) -> Option<crate::transaction::Timer> {
        Some(crate::transaction::Timer::Due(self.run, branch, self.history(branch)?.round))
    }

    /// The branches that [wait](Self::waits) now.
    pub fn waiting(&self) -> impl Iterator<Item = (Index, Wait<'_>)> {
        let ruled = self.plan.iter().flat_map(|plan| &plan.terms.rules);
        ruled.filter_map(|(branch, _)| Some((*branch, self.waits(*branch)?)))
    }

    /// Whether a branch waits, and nothing else happens until a wait ends: no branch is stuck,
    /// prepared, called, or due to be called. A queued run only waits, too.
    pub fn only_waits(&self) -> bool {
        if self.is_queued() {
            return true;
        }
        let Some(plan) = self.plan.as_deref().filter(|plan| plan.has_rules()) else { return false };
        let is_at_rest =
            |branch| self.waits(branch).is_some() || self.has_nothing_to_do(plan, branch);
        self.waiting().next().is_some() && !self.is_stuck() && indices(self).all(is_at_rest)
    }

    /// Whether a branch is over, or cannot start before a wait ends or the caller commits.
    fn has_nothing_to_do(&self, plan: &Plan, branch: Index) -> bool {
        let planned = &plan.branches[usize::from(branch)];
        let waits = |other: Index| self.waits(other).is_some();
        let is_behind = planned.after.iter().copied().any(waits);
        match (&self.decision, planned.kind) {
            (None, Kind::Deliver) => true,
            // Its application may hold locks whether its turn has come or not.
            (None, _) if planned.work.is_session() => false,
            (None, _) => {
                let prepares = |at: &Index| plan.kind(*at) == Kind::Prepare;
                let needs_commit = prepares(&branch) || planned.after.iter().any(prepares);
                let is_open = plan.terms.open && !self.sealed;
                !self.branches[usize::from(branch)].lacks_result()
                    || is_behind
                    || (is_open && needs_commit)
            }
            (Some(_), _) if !self.is_pending(branch) => true,
            (Some(_), Kind::Prepare) => false,
            (Some(_), Kind::Step) => plan.followers(branch).any(waits),
            (Some(_), Kind::Deliver) => is_behind || self.is_aborted() && self.has_pending_undo(),
        }
    }

    /// If a restart would record nothing and only arm timers: the time of the first of them, in ms
    /// since 1970, or `u64::MAX` if there is none. Such a run needs no live state until then.
    pub fn asleep_until(&self) -> Option<u64> {
        let terms = &self.plan.as_ref().filter(|_| self.only_waits())?.terms;
        // The questions to the caller's service are counted in the live state.
        if self.decision.is_none() && terms.ask.is_some() && !self.sealed {
            return None;
        }
        let times = self.waiting().filter_map(|(_, wait)| wait.until_ms);
        Some(times.chain(self.deadline_ms()).min().unwrap_or(u64::MAX))
    }

    /// Whether a branch is a delivery that is made after an abort.
    pub fn is_on_abort(&self, branch: Index) -> bool {
        self.rules(branch).is_some_and(|rules| rules.on_abort)
    }

    /// Whether a step or a branch that prepares must still apply the decision.
    pub(crate) fn has_pending_undo(&self) -> bool {
        let is_pending = |at| self.is_pending(at) && !self.is_passed_over(at);
        indices(self).any(|at| self.kind(at) != Kind::Deliver && is_pending(at))
    }

    /// Whether the point of no return may be done: it may have been called, and is neither
    /// certainly refused nor paused without an effect.
    pub fn is_past_no_return(&self) -> bool {
        let step = self.plan.as_ref().and_then(|plan| plan.no_return());
        step.is_some_and(|step| {
            self.is_reached(step)
                && self.skipped(step).is_none()
                && !self.is_paused_without_effect(step)
        }) && !self.is_aborted()
    }

    /// The output of a branch, if it has one.
    pub fn output(&self, branch: Index) -> Option<&JsonText> {
        let recorded = self.branches.get(usize::from(branch))?;
        let proof = Some(&recorded.proof).filter(|proof| !proof.0.is_empty());
        self.output_or(branch, proof)
    }

    /// As [`Known::output`], with a proof that may not be recorded yet.
    pub(crate) fn output_or<'a>(
        &'a self,
        branch: Index,
        proof: Option<&'a Proof>,
    ) -> Option<&'a Proof> {
        let planned = self.plan.as_ref()?.branches.get(usize::from(branch))?;
        let recorded = self.history(branch).and_then(|history| history.output.as_ref());
        // The proof of a database says where and when the branch ran.
        recorded.or(proof.filter(|_| !matches!(planned.work, Work::Sql(_))))
    }

    pub(crate) fn is_aborted(&self) -> bool {
        matches!(self.decision, Some(Decision::Abort(_)))
    }

    pub(crate) fn history(&self, branch: Index) -> Option<&BranchHistory> {
        self.branches.get(usize::from(branch))?.course.as_deref()
    }

    pub(crate) fn wait_period(&self, branch: Index) -> Option<WaitPeriod> {
        self.history(branch)?.period
    }

    /// Whether `Reached` is recorded, so that the branch may have been called.
    pub(crate) fn is_reached(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.is_reached)
    }

    /// Whether a branch needs the record `Reached` before its first call and lacks it, so that it
    /// cannot have been called.
    pub(crate) fn is_not_yet_reached(&self, branch: Index) -> bool {
        let is_gated = self.rules(branch).is_some_and(|it| it.is_checked() || it.no_return);
        is_gated && !self.is_reached(branch)
    }

    /// Applies a record about the rules, waits or responses of one branch.
    pub(crate) fn apply_to_history(&mut self, record: &Record) {
        match record {
            Record::Reached { branch } => self.change_history(*branch, |history, fate| {
                history.is_reached = true;
                history.period = None;
                *fate = Fate::Open;
            }),
            Record::Skipped { branch, cancelled: None } => self.apply_skip(*branch, Skip::If),
            Record::Skipped { branch, cancelled: Some(_) } => {
                self.apply_skip(*branch, Skip::Cancelled)
            }
            Record::Refused { branch, code, message } => {
                self.apply_skip(*branch, Skip::Refused);
                self.change_history(*branch, |history, _| {
                    history.refusal = Some((code.clone(), message.clone()))
                });
            }
            Record::Rescheduled { branch, until_ms, .. } => {
                self.change_history(*branch, |history, fate| history.reschedule(*until_ms, fate))
            }
            Record::Waiting { branch, undo, since_ms, until_ms } => {
                let period = WaitPeriod { undo: *undo, since_ms: *since_ms, until_ms: *until_ms };
                self.change_history(*branch, |history, fate| history.begin_wait(period, fate));
            }
            Record::TimedOut { branch } => {
                // A wait that can neither abort nor continue still takes its signal.
                let goes_on = self.is_wait(*branch);
                self.change_history(*branch, |history, _| {
                    history.timeouts = history.timeouts.saturating_add(1);
                    history.period = history.period.filter(|_| goes_on);
                });
            }
            Record::Signalled { branch, data } => {
                self.change_history(*branch, |history, _| history.signal = Some(data.clone()));
            }
            Record::Replied { branch, undo, refused, late } => {
                self.change_history(*branch, |history, _| {
                    let replies = &mut history.replies[usize::from(*undo)];
                    match late {
                        true => replies.has_late = true,
                        false => {
                            replies.refused = refused.clone();
                            history.period = None;
                        }
                    }
                })
            }
            Record::Returned { branch, output } => {
                self.change_history(*branch, |history, _| history.output = Some(output.clone()));
            }
            Record::Responded { branch, response } if !response.values.0.is_empty() => {
                self.change_history(*branch, |history, fate| {
                    history.response = Some(response.values.clone());
                    if response.begins_polling {
                        history.is_polled = true;
                        *fate = Fate::Open;
                        history.is_only_attempt = response.is_only_attempt;
                    }
                });
            }
            _ => {}
        }
    }

    /// The do of a step has changed, so it is sent again, unless only the undo is left.
    pub(crate) fn stop_polling(&mut self, branch: Index) {
        if self.decision.is_none() && self.polling(branch).is_some() {
            self.change_history(branch, |history, _| history.is_polled = false);
        }
    }

    /// Ends the waits that an abort, a result or an edit makes pointless.
    pub(crate) fn end_wait_periods(&mut self, record: &Record) {
        for (at, recorded) in (0..).zip(&mut self.branches) {
            let Some(history) = &mut recorded.course else { continue };
            match record {
                Record::Decided { decision: Decision::Abort(_), .. } => {
                    history.period = None;
                    history.timeouts = 0;
                }
                // A late result of the do says nothing about the undo.
                Record::Done { branch, .. } if *branch == at => {
                    history.period = history.period.filter(|period| period.undo);
                }
                Record::Applied { branch, .. } | Record::Resolved { branch, .. }
                    if *branch == at =>
                {
                    history.period = None;
                }
                // A delivery that is not due keeps its time.
                Record::Edited { branch, .. }
                    if *branch == at
                        && self.plan.as_ref().is_some_and(|plan| plan.kind(at) == Kind::Step) =>
                {
                    history.period = None;
                    history.timeouts = 0;
                    history.replies.iter_mut().for_each(|replies| replies.refused = None);
                }
                _ => {}
            }
        }
    }

    fn apply_skip(&mut self, branch: Index, why: Skip) {
        self.change_history(branch, |history, fate| {
            history.skipped = Some(why);
            history.period = None;
            history.output = Some(null_output());
            *fate = Fate::Open;
        });
        if let Some(recorded) = self.branches.get_mut(usize::from(branch)) {
            recorded.vote = Voted::ReadOnly;
        }
    }

    /// Changes the history and the fate of a branch. The history is created if it is missing.
    pub(crate) fn change_history(
        &mut self,
        branch: Index,
        change: impl FnOnce(&mut BranchHistory, &mut Fate),
    ) {
        if let Some(recorded) = self.branches.get_mut(usize::from(branch)) {
            change(recorded.course.get_or_insert_with(Box::default), &mut recorded.fate);
        }
    }
}

impl KnownBranch {
    /// Before the decision: whether it is neither done nor skipped.
    pub(crate) fn lacks_result(&self) -> bool {
        matches!(self.vote, Voted::No | Voted::Unknown)
    }
}

impl BranchHistory {
    fn reschedule(&mut self, until_ms: u64, fate: &mut Fate) {
        let Some(period) = &mut self.period else { return };
        period.until_ms = Some(until_ms);
        self.round = self.round.wrapping_add(1);
        // A wait that was stuck after its timeout waits again.
        if self.signal.is_none() && self.replies.iter().all(|it| it.refused.is_none()) {
            self.timeouts = 0;
            *fate = Fate::Open;
        }
    }

    fn begin_wait(&mut self, period: WaitPeriod, fate: &mut Fate) {
        let refused = self.replies[usize::from(period.undo)].refused.take();
        // A service that has accepted a call before, and then failed, stays stuck until it
        // succeeds.
        if refused.is_none() && self.timeouts == 0 {
            *fate = Fate::Open;
        }
        // A wait begins in spite of a kept signal only if that came too late.
        self.late_signal = self.signal.take().or(self.late_signal.take());
        self.period = Some(period);
        self.round = self.round.wrapping_add(1);
    }
}
