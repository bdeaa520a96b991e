//! Calls a branch once for each of its [items](crate::transaction::Items).
//!
//! Where another branch has one call, this one has a *round*: its items are called, `at_once` at a
//! time, until all have succeeded or one has failed. The worst response of the round then counts as
//! the response of the branch, with the tries of that item. So retries, time limits, aborts and
//! operators treat it as any other branch, and the next round repeats only the failed items.
//!
//! An undo, cancel or confirm that needs an operator does not delay the calls for the other items.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};

use crate::{
    id::RunId,
    plan::{CallContext, Kind, Patience, Verb},
    transaction::{
        Activity, Effect, Index, ItemEnd, ItemIndex, Items, Known, Live, Progress, Record, finish,
        indices,
        retries::{FailedCall, FailureKind, refusal_as_failure},
        transition::Transition,
    },
    vote::{Ack, JsonText, Proof, Reply, RetryAfter, Vote},
};

/// The item of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Item {
    /// Its place in the list.
    pub index: ItemIndex,
    /// Its JSON.
    pub value: JsonText,
    /// The output of its do or try, if that is known.
    pub output: Option<JsonText>,
}

/// The live state of a branch's items.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ItemCalls {
    /// The items that were called and have no result. `Waiting` ones have failed in this round.
    open: BTreeMap<ItemIndex, Progress>,
    /// How many items of the list were considered for a first call: the position of the next one.
    passed: usize,
    /// How many of the next items the node may have called before it restarted.
    inherited: u16,
    /// Whether the calls are undos, cancels, confirms or deliveries, and no longer dos or tries.
    pub(crate) applies_decision: bool,
    /// After an abort: the items of which no do or try can still arrive.
    settled: BTreeSet<ItemIndex>,
    /// The failure of this round that becomes the response of the branch.
    worst: Option<ItemFailure>,
    /// The time of the branch when the last round ended, so that its wait counts for the items.
    spent_ms: u64,
    /// The items that were refused in the last round.
    refused: BTreeSet<ItemIndex>,
    /// The open items that have needed an operator.
    pub(crate) stuck: BTreeSet<ItemIndex>,
}

/// A failed call for one item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ItemFailure {
    /// The severity, and then the item's tries. The highest becomes the response of the branch.
    rank: (u8, u32),
    /// Whether no further item is called in this round.
    halts: bool,
    reply: Reply,
    /// The item's tries and unsent calls before this answer, and its time with it.
    counts: (u32, u32, u64),
}

impl ItemCalls {
    /// The items that were called and have no result yet.
    pub fn open(&self) -> impl Iterator<Item = (ItemIndex, &Progress)> {
        self.open.iter().map(|(item, progress)| (*item, progress))
    }

    pub(crate) fn in_activity(&self, activity: Activity) -> impl Iterator<Item = ItemIndex> {
        self.open().filter(move |(_, it)| it.activity == activity).map(|(item, _)| item)
    }

    /// The item to call now. Undos and cancels go from the last to the first.
    fn next(&mut self, items: &Items, verb: Verb, at_once: u16) -> Option<ItemIndex> {
        let is_halted = self.worst.as_ref().is_some_and(|failure| failure.halts);
        if is_halted || self.in_activity(Activity::Doing).count() >= usize::from(at_once) {
            return None;
        }
        if let Some(item) = self.in_activity(Activity::Idle).next() {
            return Some(item);
        }
        self.open_next(items, verb)
    }

    /// Opens the first item that was not considered yet, and still needs a call.
    fn open_next(&mut self, items: &Items, verb: Verb) -> Option<ItemIndex> {
        let count = items.values().len();
        while self.passed < count {
            let is_back = matches!(verb, Verb::Undo | Verb::Cancel);
            let item =
                ItemIndex::try_from(if is_back { count - 1 - self.passed } else { self.passed })
                    .ok()?;
            self.passed += 1;
            let state = items.state(item)?;
            if state.end.is_none() || self.applies_decision && state.is_unfinished() {
                let progress = self.open.entry(item).or_default();
                if let Some(left) = self.inherited.checked_sub(1) {
                    self.inherited = left;
                    progress.mark_may_arrive();
                }
                return Some(item);
            }
        }
        None
    }

    /// Counts a failed call. `persistence` is given if the call must succeed.
    fn count_item_failure(
        &mut self,
        item: ItemIndex,
        mut reply: Reply,
        persistence: Option<&Patience>,
        is_delivery: bool,
    ) {
        let Some(progress) = self.open.get_mut(&item) else { return };
        let counts = (progress.tries, progress.unsent, progress.spent_ms);
        let (kind, answer) = classify_failure(&reply, persistence.is_some());
        kind.into_iter().for_each(|kind| progress.count_failure(kind));
        progress.activity = Activity::Waiting;
        progress.last_answer = Some(answer.into());
        match &mut reply {
            Reply::Broken(detail) | Reply::Unknown(detail) | Reply::Unsent(detail) => {
                *detail += &format!(" (item {item})");
            }
            Reply::RetryAfter(later) => later.detail += &format!(" (item {item})"),
            // A refusal is the service's own text, which callers read.
            Reply::Refused(_) => _ = self.refused.insert(item),
            Reply::Done(_) | Reply::InProgress(_) => {}
        }
        // The last try still halts the round, so that the branch is recorded as stuck at once.
        let is_stuck = kind == Some(FailureKind::Broken) || self.stuck.contains(&item);
        let is_never = matches!(&reply, Reply::RetryAfter(it) if it.after_ms == RetryAfter::NEVER);
        if is_stuck
            || is_never
            || persistence.is_some_and(|it| it.is_over(progress.tries, progress.spent_ms))
        {
            self.stuck.insert(item);
        }
        let halts = !is_stuck || is_never || is_delivery || !self.applies_decision;
        let level = match &reply {
            _ if !halts => 0,
            // Any response of the branch that leads to another round would repeat this item.
            _ if is_never && persistence.is_some() => 5,
            Reply::Refused(_) => 4,
            _ if is_never => 3,
            Reply::Broken(_) => 2,
            _ => 1,
        };
        let failure = ItemFailure { rank: (level, progress.tries), halts, reply, counts };
        if self.worst.as_ref().is_none_or(|worst| failure.rank > worst.rank) {
            self.worst = Some(failure);
        }
    }

    /// Forgets the live state of an item that has its result.
    pub(crate) fn close(&mut self, item: ItemIndex) {
        self.open.remove(&item);
        self.stuck.remove(&item);
    }
}

/// How a failed call counts, as for a branch without items, and the text of its answer.
fn classify_failure(reply: &Reply, must_succeed: bool) -> (Option<FailureKind>, String) {
    let failed = match reply.clone() {
        Reply::Done(_) | Reply::InProgress(_) => return (None, "in progress".into()),
        Reply::Refused(refusal) => refusal_as_failure(&refusal.message),
        Reply::Broken(detail) => FailedCall::broken(detail),
        Reply::Unknown(detail) => FailedCall::unknown(detail),
        Reply::Unsent(detail) => FailedCall::unsent(detail),
        Reply::RetryAfter(later) if must_succeed => FailedCall::unknown(later.detail),
        Reply::RetryAfter(later) => later.into(),
    };
    (Some(failed.kind), failed.detail)
}

impl Live {
    /// The items that hold up a branch: those that need an operator, or else all that have failed.
    pub(crate) fn failed_items(&self, branch: Index) -> Vec<ItemIndex> {
        match self.progress.get(usize::from(branch)).and_then(|it| it.items.as_deref()) {
            Some(calls) if calls.stuck.is_empty() => calls.in_activity(Activity::Waiting).collect(),
            Some(calls) => calls.stuck.iter().copied().collect(),
            None => Vec::new(),
        }
    }
}

impl Known {
    /// The call that the items of a branch get now.
    fn item_verb(&self, branch: Index) -> Option<Verb> {
        match self.decision {
            None if self.plan.as_ref()?.reserves(branch) => Some(Verb::Try),
            None => Some(Verb::Do),
            Some(_) => finish::verb_after_decision(self, branch),
        }
    }

    /// The retry limits of a branch's calls if they must succeed now; `None` while a failure can
    /// still abort the run.
    fn required_call_limits(&self, branch: Index) -> Option<&Patience> {
        let planned = self.plan.as_ref()?.branches.get(usize::from(branch))?;
        (self.decision.is_some() || self.is_past_no_return()).then_some(&planned.persistence)
    }
}

impl Transition<'_> {
    pub(crate) fn item_calls(&mut self, known: &Known, branch: Index) -> &mut ItemCalls {
        self.progress_mut(known, branch).items.get_or_insert_default()
    }

    /// The live state for the calls that are due now. After a restart, it is made anew.
    fn current_item_calls(&mut self, known: &Known, branch: Index) -> &mut ItemCalls {
        let progress = self.progress_mut(known, branch);
        let inherited = if progress.may_be_done { known.items_at_once(branch) } else { 0 };
        let calls = progress
            .items
            .get_or_insert_with(|| Box::new(ItemCalls { inherited, ..ItemCalls::default() }));
        if known.decision.is_some() && !calls.applies_decision {
            let settled = calls.open().filter(|(_, it)| !it.may_be_late && !it.is_worked_on);
            let settled = settled.map(|(item, _)| item).collect();
            **calls = ItemCalls { applies_decision: true, settled, ..ItemCalls::default() };
        }
        calls
    }

    /// After a restart, opens the items of a paused branch again, so that they can be resolved.
    pub(crate) fn restore_paused_items(&mut self, known: &Known, branch: Index) {
        let paused = known.history(branch).map_or(&[][..], |history| &history.pause.items);
        let Some((items, verb)) = known.items(branch).zip(known.item_verb(branch)) else { return };
        if paused.is_empty() {
            return;
        }
        let calls = self.current_item_calls(known, branch);
        // An item beside them may be done too, and an abort undoes only the open ones.
        while (calls.inherited > 0 || paused.iter().any(|item| !calls.open.contains_key(item)))
            && calls.open_next(items, verb).is_some()
        {}
        calls.open.values_mut().for_each(|item| item.activity = Activity::Waiting);
        calls.stuck = paused.iter().copied().filter(|item| calls.open.contains_key(item)).collect();
    }

    /// Begins a round of a branch that has an item to call.
    pub(crate) fn begin_round(&mut self, known: &Known, branch: Index) {
        let progress = self.progress_mut(known, branch);
        let is_reset = progress.calls() == 0 && progress.spent_ms == 0;
        let spent_ms = progress.spent_ms;
        let calls = self.current_item_calls(known, branch);
        let waited_ms = spent_ms.saturating_sub(calls.spent_ms);
        for item in calls.open.values_mut() {
            item.activity = Activity::Idle;
            item.spent_ms = item.spent_ms.saturating_add(waited_ms);
            if is_reset {
                item.reset_tries();
            }
        }
        calls.refused.clear();
        self.call_next_items(known, branch);
    }

    /// Calls more items until `at_once` are under way. Ends the round if none is.
    fn call_next_items(&mut self, known: &Known, branch: Index) {
        let Some(items) = known.items(branch) else { return };
        // Otherwise the run was aborted during this round.
        let is_current =
            known.decision.is_none() || self.item_calls(known, branch).applies_decision;
        let verb = known.item_verb(branch).filter(|_| is_current);
        let at_once = known.items_at_once(branch);
        while let Some(verb) = verb
            && let Some(item) = self.item_calls(known, branch).next(items, verb, at_once)
        {
            self.call_item(known, branch, item, verb);
        }
        if self.item_calls(known, branch).in_activity(Activity::Doing).next().is_none() {
            self.end_round(known, branch, items);
        }
    }

    fn call_item(&mut self, known: &Known, branch: Index, index: ItemIndex, verb: Verb) {
        let (Some(items), Some(plan)) = (known.items(branch), &known.plan) else { return };
        let Some(state) = items.state(index) else { return };
        let calls = self.item_calls(known, branch);
        let is_undo = matches!(verb, Verb::Undo | Verb::Cancel);
        let is_early = is_undo && state.end.is_none() && !calls.settled.contains(&index);
        let progress = calls.open.entry(index).or_default();
        progress.activity = Activity::Doing;
        let attempt = progress.calls().saturating_add(1);
        let is_repeated = match known.decision {
            Some(_) => attempt > 1,
            None => progress.may_be_late && !progress.is_worked_on,
        };
        let within_ms = match known.required_call_limits(branch) {
            Some(persistence) => persistence.call_ms,
            None => plan.patience(branch).call_within_ms(progress.spent_ms),
        };
        let mut context = match &self.live.voting {
            Some(voting) => voting.call_context(Some(known), plan, branch, attempt),
            None => finish::call_context(known, plan, branch, attempt),
        };
        // In its own calls, the name of the branch stands for the output of the item.
        context.outputs.retain(|(used, _)| *used != branch);
        let output = state.output.as_deref().map(|output| Proof(output.into()));
        self.out.effect(Effect::CallItem {
            run: known.run,
            branch,
            item: Item { index, value: items.values()[usize::from(index)].clone(), output },
            resource: known.branches[usize::from(branch)].resource.clone(),
            verb,
            within_ms,
            context: CallContext { is_early, is_repeated, ..context },
        });
    }

    /// Records the item's result or counts its failure, and continues the round.
    pub(crate) fn on_item_response(
        &mut self,
        run: RunId,
        branch: Index,
        item: ItemIndex,
        reply: Reply,
        took_ms: u64,
    ) {
        let Some(known) = self.known.filter(|known| known.run == run && !known.finished) else {
            return;
        };
        let Some(whole) = self.live.progress.get_mut(usize::from(branch)) else { return };
        let Some(calls) = whole.items.as_deref_mut().filter(|_| whole.activity.is_called()) else {
            return;
        };
        // An operator has resolved the whole branch during this call.
        if calls.applies_decision && !known.is_pending(branch) {
            return;
        }
        let Some(progress) = calls.open.get_mut(&item).filter(|it| it.activity == Activity::Doing)
        else {
            return;
        };
        progress.note_response(&reply);
        progress.spent_ms = progress.spent_ms.saturating_add(took_ms);
        progress.has_new_rules = whole.has_new_rules;
        let is_refused = matches!(reply, Reply::Refused(_));
        progress.may_be_done &= !(is_refused && known.is_refusal_certain(branch, progress));
        let is_over = known.is_aborted() && !calls.applies_decision && !progress.may_be_done;
        let has_arrived = !matches!(reply, Reply::Unsent(_));
        let end = match reply {
            Reply::Done(_) if calls.applies_decision => {
                Some((ItemEnd::Applied, JsonText::default()))
            }
            Reply::Done(output) => Some((ItemEnd::Done, output)),
            _ if is_over && is_refused => Some((ItemEnd::Refused, JsonText::default())),
            _ if is_over => Some((ItemEnd::NotDone, JsonText::default())),
            failure => {
                let is_delivery = known.kind(branch) == Kind::Deliver;
                calls.count_item_failure(
                    item,
                    failure,
                    known.required_call_limits(branch),
                    is_delivery,
                );
                None
            }
        };
        whole.may_be_done |= calls.applies_decision && has_arrived;
        let Some((end, output)) = end else { return self.continue_round(known, branch) };
        calls.close(item);
        self.force_then(
            Record::ItemEnded { branch, item, end, output, declared: None },
            |transition| {
                transition
                    .known
                    .into_iter()
                    .for_each(|known| transition.continue_round(known, branch));
            },
        );
    }

    fn continue_round(&mut self, known: &Known, branch: Index) {
        self.update_may_be_done_from_items(known, branch);
        self.call_next_items(known, branch);
    }

    /// The branch must be undone if any of its items must.
    pub(crate) fn update_may_be_done_from_items(&mut self, known: &Known, branch: Index) {
        let calls = self.item_calls(known, branch);
        if !calls.applies_decision {
            let may_be_done = calls.open.values().any(|item| item.may_be_done);
            let is_done = known.items(branch).is_some_and(|items| items.done() > 0);
            self.progress_mut(known, branch).may_be_done = may_be_done || is_done;
        }
    }

    /// Handles the result of the round as if it were the response to a single call of the branch.
    fn end_round(&mut self, known: &Known, branch: Index, items: &Items) {
        let run = known.run;
        let calls = self.item_calls(known, branch);
        let applies_decision = calls.applies_decision;
        let Some(ItemFailure { reply, counts, .. }) = calls.worst.take() else {
            if applies_decision {
                return self.mark_applied(known, branch, None);
            }
            return match items.outputs() {
                Some(outputs) => self.on_do_response(run, branch, Reply::Done(outputs), 0),
                // The run was aborted. This answer changes nothing but that the round is over.
                None => self.on_do_response(run, branch, Reply::Unsent(String::new()), 0),
            };
        };
        calls.spent_ms = counts.2;
        // After an abort, the tries of the undo are counted from the beginning.
        if applies_decision || known.decision.is_none() {
            let progress = self.progress_mut(known, branch);
            (progress.tries, progress.unsent, progress.spent_ms) = counts;
        }
        match applies_decision {
            true => self.on_decision_ack(run, branch, Ack::from(reply), 0),
            false => self.on_do_response(run, branch, reply, 0),
        }
    }

    /// All items of a step or reservation are recorded as done.
    pub(crate) fn all_items_done(&mut self, run: RunId, branch: Index, outputs: JsonText) {
        match self.known.is_some_and(|known| known.kind(branch) == Kind::Step) {
            true => self.complete_step(run, branch, outputs, None),
            false => self.count_vote(run, branch, Vote::Yes(outputs)),
        }
    }

    /// With an abort: records which of the items that may have begun are certainly not done.
    pub(crate) fn record_items_not_done(&mut self, decided: &mut Known) {
        for branch in indices(decided).filter(|_| decided.is_aborted()).collect::<Vec<_>>() {
            let calls = self
                .live
                .progress
                .get_mut(usize::from(branch))
                .and_then(|it| it.items.as_deref_mut());
            let Some((calls, items)) = calls.zip(decided.items(branch)) else { continue };
            let may_be_done = |it: &Progress| it.may_be_done || it.activity == Activity::Doing;
            let open =
                items.states().filter(|(_, state)| state.end.is_none()).map(|(item, _)| item);
            let not_done: Vec<_> =
                open.filter(|item| !calls.open.get(item).is_some_and(may_be_done)).collect();
            for item in not_done {
                calls.close(item);
                let end =
                    if calls.refused.contains(&item) { ItemEnd::Refused } else { ItemEnd::NotDone };
                let record = Record::ItemEnded {
                    branch,
                    item,
                    end,
                    output: JsonText::default(),
                    declared: None,
                };
                decided.apply(&record);
                self.out.force(record);
            }
        }
    }
}
