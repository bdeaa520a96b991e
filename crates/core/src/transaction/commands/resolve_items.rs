//! The command `resolve` for a branch with items: an operator declares how its stuck items have
//! ended.
//!
//! The command names no item, so it covers only those that need an operator. Another item may have
//! failed once beside them, or after the operator looked. Nobody has checked its outcome, so it is
//! retried as usual.

use alloc::vec::Vec;

use crate::{
    id::RequestId,
    transaction::{
        Answer, Fate, Index, ItemEnd, ItemIndex, Known, Live, Record,
        commands::resolve::Resolution, steps::no_return::PAST_NO_RETURN, transition::Transition,
    },
    vote::{Cause, JsonText, Refusal},
};

impl Known {
    /// The items of a branch that need an operator, which a `Resolve` without `anyway` declares.
    pub fn stuck_items(&self, live: &Live, branch: Index) -> Vec<ItemIndex> {
        let calls = live.progress.get(usize::from(branch)).and_then(|it| it.items.as_deref());
        let Some(calls) = calls.filter(|it| it.applies_decision == self.decision.is_some()) else {
            return Vec::new();
        };
        match self.branches[usize::from(branch)].fate {
            // It was stuck before a restart, or its items are in progress for too long.
            Fate::Stuck(_) => live.failed_items(branch),
            _ => calls.stuck.iter().copied().collect(),
        }
    }
}

impl Transition<'_> {
    /// An operator declares how the stuck items have ended. The others go on.
    pub(crate) fn resolve_items(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        declared: Resolution,
    ) {
        if self.live.activity(branch).is_called() {
            return self.answer(request, Answer::CallUnderWay);
        }
        let stuck = known.stuck_items(self.live, branch);
        if stuck.is_empty() {
            return self.answer(request, Answer::EndsByItself);
        }
        if declared.committed != (!known.is_aborted() || known.is_on_abort(branch)) {
            return self.resolve_items_as_not_done(known, request, branch, &stuck, declared);
        }
        stuck.iter().for_each(|item| self.item_calls(known, branch).close(*item));
        self.answer(request, Answer::Taken);
        let end = if known.decision.is_some() { ItemEnd::Applied } else { ItemEnd::Done };
        let record = |item| {
            let output = JsonText::default();
            let declared = Some(declared.reason.clone());
            Record::ItemEnded { branch, item, end, output, declared }
        };
        let records: Vec<_> = stuck.into_iter().map(record).collect();
        records.iter().for_each(|record| self.out.force(record.clone()));
        let after = known.after_records(&records);
        let mut transition = Transition { known: Some(&after), live: self.live, out: self.out };
        transition.update_may_be_done_from_items(&after, branch);
        match after.decision.is_some() && !after.concerns(branch) {
            true => transition.mark_applied(&after, branch, None),
            false => transition.retry_with_fresh_limits(&after, branch),
        }
    }

    /// The stuck items are declared not done. That aborts the run, which undoes the other items.
    fn resolve_items_as_not_done(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        stuck: &[ItemIndex],
        declared: Resolution,
    ) {
        if known.decision.is_some() {
            let why = "this would give up all its remaining items; add `anyway` for that";
            return self.answer(request, Answer::WrongState(why));
        }
        let calls = self.item_calls(known, branch);
        let may_other_be_done = calls.open().any(|(at, it)| it.may_be_done && !stuck.contains(&at));
        if may_other_be_done && known.is_past_no_return() {
            return self.answer(request, Answer::WrongState(PAST_NO_RETURN));
        }
        stuck.iter().for_each(|item| calls.close(*item));
        self.answer(request, Answer::Taken);
        self.update_may_be_done_from_items(known, branch);
        let code = "declared_undone".into();
        let cause = Cause::Business;
        self.vote_after_refusal(
            known.run,
            branch,
            Refusal { code, message: declared.reason, cause },
        );
    }
}
