//! What must hold, as seen by an observer who hears every call and every answer.

use std::fmt::Display;

use handfast_core::{
    plan::{CallContext, Kind},
    transaction::{Answer, Decision, Index, Late, Reason, Receipt},
};

use super::{
    Action, Check, Does, Op, Said, State, TICK_MS, Timeout, Truth, choices::ONE_SIGNAL,
    driver::OUTPUT,
};
use crate::{explore::Violation, sorted::SortedMap};

pub(super) const COUNTS: &str = "what was taken or kept counts, and only once";
pub(super) const LATE: &str = "what is too late is told so, and has no effect";
const EARLY: &str = "no time is over early";
const FIXED: &str = "the end of a wait never moves";
const CANCELLED: &str = "a cancelled delivery never leaves";
const CONDITION: &str = "a branch is called only if its condition holds";
const ORDER: &str = "a branch begins after those before it, with their outputs";
const ACCEPTED: &str = "an accepted call is not repeated while its reply may come";
const NO_RETURN: &str = "no abort while the point of no return may be done";
const DURABLE: &str = "what is undone, delivered or told rests on a durable decision";
const ALL_OR_NONE: &str = "in the end all is done, or all is undone";
const WAKES: &str = "what wakes is what slept";
const SLEEPS: &str = "a run that sleeps has nothing to do until its time";

/// The names of all invariants.
pub const NAMES: [&str; 14] = [
    COUNTS,
    LATE,
    EARLY,
    FIXED,
    CANCELLED,
    CONDITION,
    ORDER,
    ACCEPTED,
    NO_RETURN,
    DURABLE,
    ALL_OR_NONE,
    WAKES,
    SLEEPS,
    Violation::SETTLES,
];

/// What was seen of a branch, or of an item.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    pub truth: Option<Truth>,
    /// When its wait ends, or its delivery is due.
    pub due_ms: Option<u64>,
    /// Whether a timer was armed for that.
    pub is_armed: bool,
    /// The calls that the node heard accepted, each with the time for its reply.
    pub accepted: SortedMap<Op, u64>,
    /// Whether a call of a delayed delivery could not leave.
    pub is_unsent: bool,
    /// Whether the node has heard that its service has begun the work.
    pub is_polled: bool,
    /// The number of the node's state when its first do left, if it can be restored.
    pub backup: Option<usize>,
    /// Whether its undo could not be called, because its output never came.
    pub lacks_output: bool,
    /// Whether an operator has done its work.
    pub is_by_hand: bool,
    /// Whether the node has to assume that its do has taken effect.
    pub is_in_doubt: bool,
    /// Of an item: whether it was among the next of its list at a crash.
    pub was_next: bool,
    /// Of an item: whether the node has heard that it is done. Of a branch with items: whether an
    /// operator has resolved all of them.
    pub is_ended: bool,
    /// The data of the signal, the reply to its do, or the cancellation that counted.
    pub counted: Option<u8>,
    /// Whether one was told that it is too late, or the run went on without one.
    is_closed: bool,
    /// Whether the signal came before its wait, and the run has not gone on with it yet.
    pub is_kept: bool,
    /// Whether the kept signal came after its wait's fixed time, which was not known then.
    pub is_kept_late: bool,
}

impl Seen {
    pub fn has_signal(&self) -> bool {
        self.counted.is_some()
    }

    /// The wait's time is known now. True if its kept signal does not count for that reason.
    pub fn drop_late_signal(&mut self) -> bool {
        let is_late = std::mem::take(&mut self.is_kept_late);
        if is_late {
            (self.counted, self.is_kept) = (None, false);
        }
        is_late
    }
}

impl State {
    pub(super) fn require(
        &mut self,
        holds: bool,
        invariant: &'static str,
        at: Index,
        otherwise: impl Display,
    ) {
        if !holds && self.broken.is_none() {
            self.broken = Some(Violation::new(invariant, format!("#{at}: {otherwise}")));
        }
    }

    pub(super) fn is_due(&self, at: Index) -> bool {
        self.seen[usize::from(at)].due_ms.is_some_and(|due_ms| due_ms <= self.now_ms)
    }

    fn is_reply_overdue(&self, at: Index, op: Op) -> bool {
        self.seen[usize::from(at)].accepted.get(&op).is_some_and(|due_ms| *due_ms <= self.now_ms)
    }
}

/// Answers.
impl Check {
    /// The answer to a signal, a reply or a cancellation.
    pub(super) fn received(
        &self,
        state: &mut State,
        action: Action,
        answer: Option<&Answer>,
        was_aborted: bool,
    ) {
        let (at, number) = match action {
            Action::Signal(at, number) => (at, number),
            Action::Reply(at, Op::Do) | Action::Cancel(at) => (at, OUTPUT),
            Action::Abort if matches!(answer, Some(Answer::WrongState(_))) => {
                return self.reach("an abort is refused");
            }
            Action::Reschedule(at, _) => {
                return state.require(answer == Some(&Answer::Taken), FIXED, at, "it is not moved");
            }
            _ => return,
        };
        // Past the point of no return, a step that was refused or silent is called again.
        let is_final = !(self.part(at).does == Does::Later && self.is_retried(at));
        let Seen { counted, is_closed, is_kept, is_by_hand, .. } = state.seen[usize::from(at)];
        let is_reply = matches!(action, Action::Reply(..));
        let (counted, is_closed) = (counted.filter(|_| is_final), is_closed && is_final);
        match answer {
            Some(Answer::Receipt { status: Receipt::Repeated { differs }, .. }) => {
                let is_true = counted.is_some_and(|first| *differs == (first != number));
                // The call's own answer may have told the same.
                let is_true = is_true || is_reply && (!differs || is_by_hand);
                state.require(is_true, COUNTS, at, "it is no such repetition");
                self.reach("repeated");
            }
            Some(Answer::Receipt { status, .. }) => {
                state.require(counted.is_none(), COUNTS, at, "a second one is taken");
                let is_signal = matches!(action, Action::Signal(..));
                let is_overdue = is_signal && state.is_due(at) && !self.is_retried(at);
                let is_late = is_closed || was_aborted && !self.part(at).on_abort || is_overdue;
                state.require(!is_late, LATE, at, "it is taken, though it is too late");
                let seen = &mut state.seen[usize::from(at)];
                (seen.counted, seen.is_kept) = (Some(number), *status == Receipt::Kept);
                seen.is_kept_late =
                    seen.is_kept && self.part(at).has_until() && state.now_ms >= TICK_MS;
                self.counts(state, action, *status == Receipt::Kept);
            }
            Some(Answer::TooLate(why)) => {
                // The wait for which a signal was kept may never come.
                let is_unused =
                    is_kept && (is_by_hand || matches!(why, Late::Aborted | Late::Skipped));
                state.require(counted.is_none() || is_unused, COUNTS, at, "it has counted");
                let is_true = self.is_too_late(state, at, *why);
                state.require(is_true, LATE, at, format_args!("it is not true that {why}"));
                state.seen[usize::from(at)].is_closed = true;
                self.reach("too late");
            }
            Some(Answer::CallUnderWay) => {
                let is_called = self.any_service(state, at, |it| !it.calls.is_empty());
                state.require(is_called, COUNTS, at, "no call is under way");
            }
            other => state.require(!is_final, COUNTS, at, format_args!("the answer is {other:?}")),
        }
    }

    fn counts(&self, state: &mut State, action: Action, is_kept: bool) {
        match action {
            Action::Cancel(at) => {
                let has_left = self.may_be_done(state, at);
                let is_by_hand = state.seen[usize::from(at)].is_by_hand;
                state.require(!has_left || is_by_hand, CANCELLED, at, "it has left");
                self.reach("cancelled");
                if state.is_due(at) && state.seen[usize::from(at)].is_unsent {
                    self.reach("cancelled after a call that was not sent");
                }
            }
            Action::Reply(at, op) => {
                let calls = &state.services[usize::from(at)].calls;
                let overtakes = calls.contains(&(op, Some(Said::Accepted)));
                self.reach(if overtakes { "a reply overtakes its 202" } else { "replied" });
            }
            _ => self.reach(if is_kept { "kept" } else { "taken" }),
        }
    }

    fn is_too_late(&self, state: &State, at: Index, why: Late) -> bool {
        let (node, seen) = (self.nodes.borrow().get(state.node), &state.seen[usize::from(at)]);
        match why {
            Late::TimedOut => state.is_due(at) || state.is_reply_overdue(at, Op::Do),
            Late::Aborted => node.aborted().is_some(),
            Late::Skipped => {
                seen.truth == Some(Truth::Skips)
                    || self.part(at).on_abort && node.decision() == Some(&Decision::Commit)
            }
            Late::Left => {
                // A restart forgets which calls were made.
                let is_unknown = state.left.crashes < self.case.budget.crashes
                    || state.left.cuts < self.case.budget.cuts;
                let may_have_left = is_unknown || self.may_be_done(state, at);
                state.is_due(at) && may_have_left || seen.is_by_hand
            }
            Late::Over => {
                seen.is_by_hand
                    || self.services_of(at).next().is_none()
                    || state.services[usize::from(at)].did.is_some()
            }
        }
    }

    /// Whether a branch is the point of no return, or comes after it.
    fn is_retried(&self, at: Index) -> bool {
        self.case.branches[..=usize::from(at)].iter().any(|part| part.no_return)
    }

    /// A caller is answered.
    pub(super) fn told(&self, state: &mut State, answer: &Answer) {
        let node = self.nodes.borrow().get(state.node);
        let is_true = match answer {
            Answer::Committed => node.decision() == Some(&Decision::Commit),
            Answer::Aborted(_) => node.aborted().is_some(),
            _ => true,
        };
        state.require(is_true, DURABLE, 0, "a caller is told the outcome");
    }

    /// The run has just been aborted.
    pub(super) fn aborts(&self, state: &mut State, reason: &Reason) {
        let at = reason.branch.as_ref().and_then(|name| name.parse().ok()).unwrap_or(0);
        let (situation, is_time) = match reason.refusal.code.as_str() {
            "wait_timeout" => ("aborted: wait_timeout", state.is_due(at)),
            "reply_timeout" => ("aborted: reply_timeout", state.is_reply_overdue(at, Op::Do)),
            "deadline" => ("aborted: deadline", state.now_ms >= TICK_MS),
            "condition_failed" => ("aborted: condition_failed", true),
            _ => ("aborted", true),
        };
        state.require(is_time, EARLY, at, situation);
        let is_lost =
            situation.ends_with("timeout") && state.seen[usize::from(at)].counted.is_some();
        state.require(!is_lost, COUNTS, at, situation);
        self.reach(situation);
    }
}

/// Effects.
impl Check {
    pub(super) fn armed(&self, state: &mut State, at: Index, at_ms: u64) {
        let seen = &mut state.seen[usize::from(at)];
        if !self.part(at).is_timed() {
            return;
        }
        let has_signal = self.part(at).shares_signals && !seen.is_armed && seen.has_signal();
        // The first timer is judged by what it does.
        let has_moved = std::mem::replace(&mut seen.is_armed, true) && Some(at_ms) > seen.due_ms;
        state.require(!has_signal, ONE_SIGNAL, at, "it waits, though its signal has come");
        state.require(!has_moved, FIXED, at, "its timer is armed for a later time");
    }

    /// A wait hands over a signal that the run has not used.
    pub(super) fn hands_over(&self, state: &mut State, at: Index) {
        let is_decided = self.nodes.borrow().get(state.node).decision().is_some();
        state.require(is_decided, DURABLE, at, "its signal is handed over");
        self.reach("a signal is handed over");
    }

    /// A call leaves.
    pub(super) fn called(&self, state: &mut State, at: Index, op: Op, with: Option<&CallContext>) {
        let (part, node) = (self.part(at), self.nodes.borrow().get(state.node));
        let seen = state.seen[usize::from(at)].clone();
        let commits = node.decision() == Some(&Decision::Commit);
        let is_decided = match op {
            Op::Undo => node.aborted().is_some(),
            Op::Poll => true,
            Op::Do if part.kind() != Kind::Deliver => true,
            Op::Do if part.on_abort => node.aborted().is_some(),
            Op::Do | Op::Commit => commits,
        };
        state.require(is_decided, DURABLE, at, "it is called");
        // A rollback of what never prepared does no harm.
        let is_harmless = part.kind() == Kind::Prepare && op == Op::Undo;
        let holds = !part.has_condition || seen.truth == Some(Truth::Holds) || is_harmless;
        state.require(holds && !part.is_wait(), CONDITION, at, "it is called");
        if part.does == Does::Delayed {
            state.require(seen.counted.is_none(), CANCELLED, at, "it leaves");
            state.require(state.is_due(at), EARLY, at, "it leaves");
        }
        state.require(op != Op::Do || !seen.is_polled, ACCEPTED, at, "its do is sent again");
        if op == Op::Poll {
            self.reach("polled");
        }
        if seen.accepted.contains_key(&op) {
            let is_refused = op == Op::Do && seen.counted.is_some() && self.is_retried(at);
            let is_over = state.is_reply_overdue(at, op) || is_refused;
            state.require(is_over, ACCEPTED, at, "it is called again");
            self.reach("an accepted call is repeated after its time");
        }
        if let Some(context) = with {
            self.begins(state, at, context);
        }
    }

    /// The turn of a branch has come: it is checked or called.
    pub(super) fn begins(&self, state: &mut State, at: Index, context: &CallContext) {
        if self.part(at).on_abort {
            return self.announces_abort(state, at);
        }
        // All deliveries are checked once before the commit, when none of them may have left.
        let is_decided = self.nodes.borrow().get(state.node).decision().is_some();
        let has_had_turn = |at: &Index| is_decided || self.part(*at).kind() != Kind::Deliver;
        for before in self.case.before(at).filter(has_had_turn) {
            let wanted = self.is_over(state, before);
            let found = context.outputs.iter().find(|(of, _)| *of == before);
            let found = found.map(|(_, output)| output).filter(|output| output.0 != "null");
            let seen = &state.seen[usize::from(before)];
            if seen.is_by_hand || self.part(before).kind() == Kind::Deliver {
                continue;
            }
            let invariant = match self.part(before).does {
                Does::Signal(_) if seen.counted.is_some() => COUNTS,
                Does::Signal(_) => LATE,
                _ => ORDER,
            };
            let is_same = found == wanted.map(|number| self.output(before, number)).as_ref();
            state.require(is_same, invariant, before, format_args!("its output is {found:?}"));
        }
    }

    /// The run goes on after a branch, which must be over. Returns its output.
    fn is_over(&self, state: &mut State, at: Index) -> Option<u8> {
        let (part, is_due) = (self.part(at), state.is_due(at));
        let is_aborted = self.nodes.borrow().get(state.node).aborted().is_some();
        if part.on_abort && !is_aborted || self.goes_on_without(state, at) {
            return None;
        }
        let is_done = self.is_done(state, at);
        let seen = &mut state.seen[usize::from(at)];
        let Seen { truth, counted, is_by_hand, .. } = *seen;
        let is_cancelled = part.does == Does::Delayed && counted.is_some();
        if truth == Some(Truth::Skips) || is_by_hand && part.list.is_none() || is_cancelled {
            self.reach("a branch is left out");
            return None;
        }
        match part.does {
            Does::Signal(_) if counted.is_some() => {
                seen.is_kept = false;
                return counted;
            }
            Does::Sleep | Does::Until | Does::Signal(Timeout::Continues) => {
                seen.is_closed = true;
                state.require(is_due, EARLY, at, "the run goes on");
                self.reach("a time is over");
            }
            Does::Signal(_) => state.require(false, LATE, at, "the run goes on without a signal"),
            _ => state.require(is_done, ORDER, at, "the run goes on, and it is not done"),
        }
        is_done.then_some(OUTPUT)
    }

    /// What must hold in every state.
    pub(super) fn holds(&self, state: &State) -> Result<(), Violation> {
        let node = self.nodes.borrow().get(state.node);
        let kept = self.nodes.borrow().kept(state.node);
        if !kept.sleep {
            return Err(Violation::new(SLEEPS, "a restart has something to do"));
        }
        if !kept.eviction {
            return Err(Violation::new(WAKES, "the machine differs after an eviction"));
        }
        let mut judged = state.clone();
        for ((at, part), service) in (0..).zip(&self.case.branches).zip(&state.services) {
            self.has_one_of_both(&mut judged, at);
            match node.decision() {
                Some(Decision::Abort(_)) if part.on_abort && node.is_finished() => {
                    self.is_over(&mut judged, at);
                }
                Some(Decision::Abort(_)) if part.no_return => {
                    judged.require(!self.may_be_done(state, at), NO_RETURN, at, "it is aborted");
                    if service.did.is_some() {
                        self.reach("the point of no return is refused");
                    }
                }
                Some(Decision::Abort(_)) if node.is_finished() => {
                    judged.require(
                        !self.may_be_done(state, at),
                        ALL_OR_NONE,
                        at,
                        "it is not undone",
                    );
                }
                Some(Decision::Commit) if node.is_finished() => {
                    let is_done = self.is_over(&mut judged, at).is_some();
                    let is_open = part.does == Does::Prepare && is_done && !service.is_committed;
                    let is_open = is_open || self.stays_reserved(state, at);
                    judged.require(!is_open, ALL_OR_NONE, at, "it stays prepared");
                    self.reach("committed");
                }
                _ => {}
            }
        }
        judged.broken.map_or(Ok(()), Err)
    }
}
