//! What must hold for fallbacks, for deliveries after an abort, and for several signals.

use handfast_core::{
    plan::Kind,
    transaction::{Answer, Index, Late, Receipt},
    vote::Proof,
};

use super::{
    Action, Check, Does, State,
    driver::data,
    invariants::{COUNTS, LATE},
    items::{AT_ONCE, NEEDED, UNDO_KNOWS},
};

const FALLBACK: &str = "only a certain refusal leads to the fallback";
const AFTER_UNDOS: &str = "an abort is announced after its undos";
pub(super) const ONE_SIGNAL: &str = "of several signals one counts, for all its waits";

/// The names of the invariants that only runs with items, fallbacks, deliveries after an abort or
/// several signals can violate.
pub const ORDER_NAMES: [&str; 6] = [AT_ONCE, NEEDED, UNDO_KNOWS, FALLBACK, AFTER_UNDOS, ONE_SIGNAL];

impl Check {
    /// What `refused(branch)` gives in a condition.
    pub(super) fn is_told_refused(&self, state: &State, at: Index) -> bool {
        let node = self.nodes.borrow().get(state.node);
        node.saved.known.as_ref().is_some_and(|known| known.refusal(at).is_some())
    }

    /// The run goes on after a branch. True if that is because of its refusal.
    pub(super) fn goes_on_without(&self, state: &mut State, at: Index) -> bool {
        if !self.is_told_refused(state, at) {
            return false;
        }
        let part = self.part(at);
        // An accepted call is no cause for doubt, so such a step is judged by its service alone.
        let is_in_doubt = part.does != Does::Later
            && !part.is_polled()
            && self.services_of(at).any(|it| state.seen[usize::from(it)].is_in_doubt);
        let is_refused = self.any_service(state, at, |it| it.polled_job.or(it.did) == Some(false));
        let is_certain = is_refused && !is_in_doubt && !self.may_be_done(state, at);
        state.require(part.continues_on_refusal && is_certain, FALLBACK, at, "the run goes on");
        self.reach("the run goes on after a refusal");
        if part.does == Does::Jobs && state.left.crashes < self.case.budget.crashes {
            self.reach("a job's refusal counts after a restart");
        }
        true
    }

    /// A fallback and the branch that it replaces never both take effect.
    pub(super) fn has_one_of_both(&self, state: &mut State, at: Index) {
        if self.part(at).is_fallback && self.may_be_done(state, at) {
            let has_both = self.may_be_done(state, at - 1);
            state.require(!has_both, FALLBACK, at, "both may be done");
            self.reach("a fallback is called");
        }
    }

    /// The turn of a delivery has come that announces an abort.
    pub(super) fn announces_abort(&self, state: &mut State, at: Index) {
        for before in self.case.before(at).filter(|it| self.part(*it).kind() != Kind::Deliver) {
            let is_undone = !self.may_be_done(state, before);
            let is_passed_over = state.seen[usize::from(before)].lacks_output;
            state.require(is_undone || is_passed_over, AFTER_UNDOS, before, "it is not undone");
        }
        self.reach("an abort is announced");
    }

    /// The output of a branch whose service or signal has given this number.
    pub(super) fn output(&self, at: Index, number: u8) -> Proof {
        let part = self.part(at);
        if let Some(list) = part.list {
            return Proof(format!("[{}]", vec![number.to_string(); list.count.into()].join(",")));
        }
        if !part.has_two_signals {
            return data(number);
        }
        Proof(format!(r#"{{"signal":"{}","data":{number}}}"#, self.case.signal_name(at, number)))
    }

    /// The answer to a signal for a wait with two names, or for several waits.
    pub(super) fn signal_received(
        &self,
        state: &mut State,
        (first, number): (Index, u8),
        answer: Option<&Answer>,
        was_aborted: bool,
    ) {
        let waits = self.case.waits_with(first);
        let has_other = |state: &State, at: Index| {
            let counted = state.seen[usize::from(at)].counted;
            self.part(at).has_two_signals && counted.is_some_and(|it| it != number)
        };
        let Some(Answer::Receipt { branch, status }) = answer else {
            let last = waits[waits.len() - 1];
            if has_other(state, last) && matches!(answer, Some(Answer::TooLate(_))) {
                return self.reach("the other signal has counted");
            }
            // Of an aborted run, the first wait that has not ended gives the reason.
            let aborted = Answer::TooLate(Late::Aborted);
            let is_aborted = self.nodes.borrow().get(state.node).aborted().is_some();
            let answer = answer.map(|it| if is_aborted { &aborted } else { it });
            return self.received(state, Action::Signal(last, number), answer, was_aborted);
        };
        let at = branch.parse().unwrap_or(first);
        state.require(!has_other(state, at), ONE_SIGNAL, at, "the other one has counted");
        self.received(state, Action::Signal(at, number), answer, was_aborted);
        if matches!(status, Receipt::Repeated { .. }) {
            return;
        }
        for other in waits {
            let is_due = state.is_due(other);
            let seen = &mut state.seen[usize::from(other)];
            if other > at {
                (seen.counted, seen.is_kept) = (Some(number), true);
                self.reach("a signal counts for two waits");
            } else if other < at {
                let (has_counted, is_over) = (seen.counted.is_some(), is_due || seen.is_by_hand);
                state.require(!has_counted, COUNTS, other, "a later wait takes another one");
                state.require(is_over, LATE, other, "the signal passes it by");
                self.reach("the second wait takes the signal");
            }
        }
    }

    /// The node has died while it wrote a signal. Its sender got no answer, so it may count.
    pub(super) fn signal_torn(&self, state: &mut State, first: Index, number: u8) {
        let node = self.nodes.borrow().get(state.node);
        for at in self.case.waits_with(first) {
            let recorded = node.saved.known.as_ref().and_then(|known| known.signal_data(at));
            let is_late = self.part(at).has_until() && state.now_ms >= super::TICK_MS;
            let seen = &mut state.seen[usize::from(at)];
            if recorded == Some(&self.output(at, number)) && seen.counted != Some(number) {
                (seen.counted, seen.is_kept) = (Some(number), true);
                seen.is_kept_late = is_late && !seen.is_armed;
            }
        }
    }
}
