//! Takes the names of others out of an answer.
//!
//! Teams that share a resource wait for each other, and the node says for whom. These sentences are
//! stored with a transaction, and who will read them is not known then. So the gids are found again
//! by the words around them.

use handfast_core::id::check_name;
use handfast_wire as wire;

use super::Scope;
use crate::problem::{Problem, codes};

/// What stands in the place of a gid. No gid has parentheses.
const HIDDEN: &str = "(hidden)";

/// An answer that may name what is outside a scope.
pub trait Hide {
    /// Removes these names.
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

/// A sentence of the node.
impl Hide for String {
    fn hide(&mut self, scope: &Scope) {
        const SHOW: &str = "handfast tx show ";
        let parts: Vec<&str> = self.split('`').collect();
        let is_foreign = |gid: &str| check_name(gid).is_ok() && !scope.shows_gid(gid);
        let mut shown = parts.clone();
        for (at, around) in parts.windows(3).enumerate() {
            let [before, quoted, after] = *around else { continue };
            let is_gid = before.ends_with(", which ")
                || before.ends_with("transaction ")
                || after.starts_with(", whose lock")
                || after.starts_with(" and ") && after.contains(" queued transactions");
            if is_gid && is_foreign(quoted) {
                shown[at + 1] = HIDDEN;
            } else if quoted.strip_prefix(SHOW).is_some_and(is_foreign) {
                shown[at + 1] = "handfast status";
            }
        }
        *self = shown.join("`");
        if let Some((gid, _)) = self.split_once(" (order key ").filter(|(gid, _)| is_foreign(gid)) {
            self.replace_range(..gid.len(), HIDDEN);
        }
    }
}

impl<T: Hide> Hide for Option<T> {
    fn hide(&mut self, scope: &Scope) {
        self.iter_mut().for_each(|one| one.hide(scope));
    }
}

impl Hide for wire::Transaction {
    fn hide(&mut self, scope: &Scope) {
        self.reason.iter_mut().for_each(|reason| reason.message.hide(scope));
        for branch in &mut self.branches {
            branch.waits_for.hide(scope);
            branch.last_answer.hide(scope);
        }
        self.timeline.iter_mut().for_each(|entry| entry.detail.hide(scope));
    }
}

impl Hide for (bool, wire::Transaction) {
    fn hide(&mut self, scope: &Scope) {
        self.1.hide(scope);
    }
}

impl Hide for wire::TransactionPage {
    fn hide(&mut self, scope: &Scope) {
        let stuck = self.transactions.iter_mut().flat_map(|line| &mut line.stuck_at);
        stuck.for_each(|at| at.last_answer.hide(scope));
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
            let (all, is_own) = (held.holders.len(), scope.has_name(&held.name));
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

    #[test]
    fn a_sentence_keeps_only_the_gids_of_the_scope() {
        let prefixes = Some(vec!["shop-".into()]);
        let scope = Scope::from(wire::Scope { prefixes, ..wire::Scope::default() });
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
