//! When a try of a business key may run.
//!
//! An aborted gid stays aborted, so a caller does the same work again under `GID:try2`, `GID:try3`
//! and so on. Each try is a transaction of its own, and [`judge`] is the rule between them.
//!
//! A node applies the rule to the log *after* a try's first record is stored, and before its caller
//! works. Of two tries that begin at once, at least one then sees the other.

use crate::transaction::{Decision, Known};

/// How far a try is, as its stored records show. An undo whose end is only in memory would be sent
/// again after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TryState {
    /// It may still commit.
    Undecided,
    /// It has committed.
    Committed,
    /// It has aborted, and a call that reverts its work is still to come.
    Undoing,
    /// It has aborted, and waits for an operator.
    Stuck,
    /// It has aborted, and nothing of it can touch the work of a later try.
    Undone,
}

impl TryState {
    /// The state of a transaction.
    pub fn of(known: &Known) -> Self {
        match known.decision {
            None => Self::Undecided,
            Some(Decision::Commit) => Self::Committed,
            Some(Decision::Abort(_)) if known.is_mixed() || known.is_stuck() => Self::Stuck,
            Some(Decision::Abort(_)) if known.finished => Self::Undone,
            Some(Decision::Abort(_)) if is_undo_due(known) => Self::Undoing,
            Some(Decision::Abort(_)) => Self::Undone,
        }
    }
}

/// Whether later tries wait for a call of this aborted run. The rollback of a prepared branch need
/// not be awaited, because the branch's locks protect them. Nor need a delayed delivery, which may
/// take days.
pub(crate) fn is_undo_due(known: &Known) -> bool {
    let is_delayed =
        |at| known.is_on_abort(at) && known.rules(at).is_some_and(|it| it.time.is_some());
    let is_due = |at| known.is_called(at) && known.is_pending(at) && !is_delayed(at);
    (0..).take(known.branches.len()).any(is_due)
}

/// Whether a try may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TryVerdict {
    /// Every other try that is known is earlier, and undone.
    Run,
    /// The later try with this number is known. So this one had aborted, and the log has forgotten
    /// that: it must abort again, which leads its caller to the later one.
    Superseded(usize),
    /// The earlier try with this number is not undone.
    Blocked(usize, TryState),
}

/// Judges the try with this number by all tries of its key that the log has, with their numbers.
pub fn judge(number: usize, tries: &[(usize, TryState)]) -> TryVerdict {
    if let Some((later, _)) = tries.iter().find(|(other, _)| *other > number) {
        return TryVerdict::Superseded(*later);
    }
    match tries.iter().find(|(other, state)| *other < number && *state != TryState::Undone) {
        Some((earlier, state)) => TryVerdict::Blocked(*earlier, *state),
        None => TryVerdict::Run,
    }
}
