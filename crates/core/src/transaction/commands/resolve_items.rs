//! An operator's declaration about the items of a branch.
//!
//! The command names no item, so it covers only those that need an operator. An item that has
//! failed once beside them, or after the operator has looked, was not seen by anybody.

use alloc::vec::Vec;

use crate::{
    id::RequestId,
    transaction::{
        Activity, Answer, Fate, Index, ItemEnd, ItemIndex, Known, Live, Record,
        commands::resolve::Declared, steps::no_return::PAST, transition::Step,
    },
    vote::{Cause, Proof, Refusal},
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
            Fate::Stuck(_) if calls.stuck.is_empty() => calls.with(Activity::Waiting).collect(),
            _ => calls.stuck.iter().copied().collect(),
        }
    }
}

impl Step<'_> {
    /// An operator declares how the stuck items have ended. The others go on.
    pub(crate) fn declare_items(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        declared: Declared,
    ) {
        if self.live.activity(branch).is_called() {
            return self.reply(request, Answer::CallUnderWay);
        }
        let stuck = known.stuck_items(self.live, branch);
        if stuck.is_empty() {
            return self.reply(request, Answer::EndsByItself);
        }
        if declared.committed != (!known.is_aborted() || known.is_on_abort(branch)) {
            return self.declare_not_done(known, request, (branch, &stuck), declared);
        }
        stuck.iter().for_each(|item| self.item_calls(known, branch).close(*item));
        self.reply(request, Answer::Taken);
        let end = if known.decision.is_some() { ItemEnd::Applied } else { ItemEnd::Done };
        let record = |item| {
            let (output, declared) = (Proof::default(), Some(declared.reason.clone()));
            Record::ItemEnded { branch, item, end, output, declared }
        };
        let records: Vec<_> = stuck.into_iter().map(record).collect();
        records.iter().for_each(|record| self.out.force(record.clone()));
        let after = known.after(&records);
        let mut step = Step { known: Some(&after), live: self.live, out: self.out };
        step.note_if_any_may_be_done(&after, branch);
        match after.decision.is_some() && !after.concerns(branch) {
            true => step.applied(&after, branch, None),
            false => step.try_anew(&after, branch),
        }
    }

    /// Aborts the run, which undoes the other items.
    fn declare_not_done(
        &mut self,
        known: &Known,
        request: RequestId,
        (branch, stuck): (Index, &[ItemIndex]),
        declared: Declared,
    ) {
        if known.decision.is_some() {
            let why = "this would give up all its remaining items; add `anyway` for that";
            return self.reply(request, Answer::WrongState(why));
        }
        let calls = self.item_calls(known, branch);
        let may_other_be_done = calls.open().any(|(at, it)| it.may_be_done && !stuck.contains(&at));
        if may_other_be_done && known.is_past_no_return() {
            return self.reply(request, Answer::WrongState(PAST));
        }
        stuck.iter().for_each(|item| calls.close(*item));
        self.reply(request, Answer::Taken);
        self.note_if_any_may_be_done(known, branch);
        let (code, cause) = ("declared_undone".into(), Cause::Business);
        self.refused(known.run, branch, Refusal { code, message: declared.reason, cause });
    }
}
