//! Removes the names of other teams from a response to a token with a scope. Teams that share a
//! resource wait for each other, and the node's messages name the transaction that is waited for.
//! These messages are stored before anybody knows who will read them, so each is a [`GidPhrase`],
//! in which the gid can be found again. The handlers of the API pass their results through
//! `Scope::hidden`.

use handfast_wire as wire;

use super::Scope;
use crate::{
    platform::stored_texts::GidPhrase,
    problem::{Problem, codes},
};

/// What stands in the place of a gid. No gid has parentheses.
pub const HIDDEN: &str = "(hidden)";

/// An answer that may name what is outside a scope.
pub trait Hide {
    /// Removes the names that are outside `scope`.
    fn hide(&mut self, scope: &Scope);
}

impl Scope {
    /// The answer or the problem, as this token may see it.
    ///
    /// # Errors
    /// Those of `result`.
    pub fn hidden<T: Hide>(&self, mut result: Result<T, Problem>) -> Result<T, Problem> {
        match &mut result {
            _ if self.is_all() => {}
            Ok(answer) => answer.hide(self),
            Err(problem) => problem.hide(self),
        }
        result
    }
}

/// Hides the gids in a message that the node has written.
impl Hide for String {
    fn hide(&mut self, scope: &Scope) {
        for phrase in GidPhrase::ALL {
            for gid in phrase.find(self) {
                if scope.shows_gid(&self[gid.clone()]) {
                    continue;
                }
                if phrase == GidPhrase::InDoubtCure {
                    *self = "See `handfast status`, and read again when it has ended.".into();
                    return;
                }
                self.replace_range(gid, HIDDEN);
            }
        }
    }
}

impl<T: Hide> Hide for Option<T> {
    fn hide(&mut self, scope: &Scope) {
        self.iter_mut().for_each(|one| one.hide(scope));
    }
}

impl<T: Hide> Hide for Vec<T> {
    fn hide(&mut self, scope: &Scope) {
        self.iter_mut().for_each(|one| one.hide(scope));
    }
}

impl<T: Hide> Hide for (bool, T) {
    fn hide(&mut self, scope: &Scope) {
        let (_, answer) = self;
        answer.hide(scope);
    }
}

impl Hide for wire::Transaction {
    fn hide(&mut self, scope: &Scope) {
        self.reason.hide(scope);
        self.branches.hide(scope);
        self.timeline.hide(scope);
        self.step_failures.hide(scope);
    }
}

impl Hide for wire::AbortReason {
    fn hide(&mut self, scope: &Scope) {
        self.message.hide(scope);
    }
}

impl Hide for wire::BranchView {
    fn hide(&mut self, scope: &Scope) {
        self.waits_for.hide(scope);
        self.last_answer.hide(scope);
        self.refusal.hide(scope);
        let failures = self.items.iter_mut().flat_map(|items| &mut items.failures);
        failures.for_each(|failure| failure.last_answer.hide(scope));
    }
}

impl Hide for wire::TimelineEntry {
    fn hide(&mut self, scope: &Scope) {
        self.detail.hide(scope);
        self.attempt.iter_mut().for_each(|attempt| attempt.answer.hide(scope));
    }
}

impl Hide for wire::TransactionPage {
    fn hide(&mut self, scope: &Scope) {
        for line in &mut self.transactions {
            line.stuck_at.hide(scope);
            line.steps.hide(scope);
        }
    }
}

impl Hide for wire::StuckAt {
    fn hide(&mut self, scope: &Scope) {
        self.last_answer.hide(scope);
    }
}

impl Hide for wire::CurrentStep {
    fn hide(&mut self, scope: &Scope) {
        self.failure.hide(scope);
    }
}

impl Hide for wire::StepFailure {
    fn hide(&mut self, scope: &Scope) {
        self.message.hide(scope);
        self.stack.hide(scope);
    }
}

impl Hide for wire::DryRun {
    fn hide(&mut self, scope: &Scope) {
        let Self { warning, state, mut recorded, mut steps, .. } = self.clone();
        recorded.iter_mut().for_each(|record| record.detail.hide(scope));
        for gid in steps.iter_mut().filter_map(|step| step.gid.as_mut()) {
            if !scope.shows_gid(gid) {
                *gid = HIDDEN.into();
            }
        }
        *self = Self::new(warning, state, recorded, steps);
    }
}

/// The counts of a resource are those of all who use it.
impl Hide for wire::Resource {
    fn hide(&mut self, scope: &Scope) {
        if !scope.is_all() {
            (self.prepared, self.foreign, self.stuck) = (None, None, None);
            (self.oldest_in_doubt_ms, self.calls) = (None, 0);
        }
    }
}

impl Hide for Problem {
    fn hide(&mut self, scope: &Scope) {
        if scope.is_all() {
            return;
        }
        let problem = self.wire_mut();
        problem.detail.hide(scope);
        problem.cure.hide(scope);
        problem.transaction.iter_mut().for_each(|known| known.hide(scope));
        if let Some(held) = &mut problem.lock {
            let all = held.holders.len();
            let is_own = scope.has_name(&held.name);
            held.holders
                .retain(|it| if it.transaction { scope.shows_gid(&it.owner) } else { is_own });
            if held.holders.len() < all {
                problem.detail = format!("lock {:?} is held", held.name);
            }
        }
        if problem.code == codes::LOCK_DEADLOCK.name {
            problem.detail =
                "owners wait for each other; their names are hidden from a token with a scope"
                    .into();
        } else if problem.code == codes::UNKNOWN_RESOURCE.name && scope.resources().is_some() {
            // The nearest name may be that of another team.
            problem.cure = codes::UNKNOWN_RESOURCE.cure.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> Scope {
        let prefixes = Some(vec!["shop-".into()]);
        Scope::from(wire::Scope { prefixes, ..wire::Scope::default() })
    }

    fn hidden(text: &str) -> String {
        let mut text = text.to_owned();
        text.hide(&shop());
        text
    }

    #[test]
    fn a_text_without_a_gid_stays_as_it_is() {
        let others = ["`to` is \"x\", which `kafka` does not take", "`a` and `b` wait"];
        for text in codes::all().flat_map(|code| [code.cause, code.cure]).chain(others) {
            assert_eq!(hidden(text), text);
        }
    }

    #[test]
    fn no_phrase_reveals_a_foreign_gid_in_any_text_of_a_problem() {
        let mut seed = 54_u64;
        let mut next = |below: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) as usize % below
        };
        for _ in 0..500 {
            let end: String = (0..next(50)).map(|_| b"aZ09._-:"[next(8)] as char).collect();
            let phrase = GidPhrase::ALL[next(GidPhrase::ALL.len())];
            let start = ["", "é: ", "it waits `for` "][next(3)];
            let start = if phrase == GidPhrase::EarlierDelivery { "" } else { start };
            let argument = ["db", "17", "bank.eu-1"][next(3)];
            let text = |team| format!("{start}{}", phrase.write(&format!("{team}{end}"), argument));
            let (own, foreign) = (text("shop-"), text("QQ-"));
            assert_eq!(hidden(&own), own);
            let transaction = serde_json::json!({
                "gid": "shop-1", "outcome": "aborted", "state": "aborted",
                "reason": { "code": "timeout", "message": foreign, "retryable": true },
                "branches": [{ "name": "a", "resource": "r", "id": "1", "state": "working",
                    "waits_for": foreign, "last_answer": foreign }],
                "timeline": [{ "at_ms": 1, "what": "asked", "detail": foreign,
                    "attempt": { "call": "do", "answer": foreign } }],
            });
            let problem = Problem::aborted(serde_json::from_value(transaction).unwrap());
            let mut problem = problem.cure(&foreign);
            problem.hide(&shop());
            assert!(!problem.json().contains('Q'), "{}", problem.json());
            // Answers are shortened. A phrase that begins with its gid comes early enough.
            if phrase.write("Q", "").find('Q') > Some(1) {
                let cut = &foreign[..foreign.floor_char_boundary(next(foreign.len()))];
                assert!(!hidden(&format!("{cut}{}", ["", "…"][next(2)])).contains('Q'), "{cut}");
            }
        }
    }

    #[test]
    fn a_sentence_keeps_only_the_gids_of_the_scope() {
        let scope = shop();
        for sentence in [
            "`branches[0]` has to wait for `GID` and 3 queued transactions that use the same row",
            "`GID`, whose lock it waits for",
            "it has waited for most of its `timeout_ms` for the lock of `db`, which `GID` holds",
            "transaction `GID` is in doubt or mixed at resource `db`",
            "See `handfast tx show GID`, and read again when it has ended.",
            "GID (order key \"k\")",
        ] {
            let [mut own, mut foreign] = ["shop-1", "bank-1"].map(|it| sentence.replace("GID", it));
            own.hide(&scope);
            foreign.hide(&scope);
            assert_eq!(own, sentence.replace("GID", "shop-1"));
            assert!(!foreign.contains("bank"), "{foreign}");
            assert_eq!(foreign.contains("`db`"), sentence.contains("`db`"), "{foreign}");
        }
    }
}
