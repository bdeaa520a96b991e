//! Summarises the items of a branch with `for_each` for the API. A list may be long, so the view
//! counts the items by state, and names only the first 100 that have failed. `branch.rs` adds this
//! summary to the view of the branch.

use handfast_core::transaction::{Index, ItemEnd, ItemIndex, Items, Known, Live};
use handfast_participants::service::item_id;
use handfast_wire::{FailedItem, ItemsView, RawJson};

use super::stuck::short_answer;
use crate::model::functions::without_stack;

/// The most failed items that a view lists.
const FAILURES_MAX: usize = 100;

/// The summary of a branch's items; `None` if it has none. `id` is the id of the branch.
pub(super) fn view(known: &Known, live: &Live, at: Index, id: &str) -> Option<ItemsView> {
    let items = known.items(at)?;
    let mut view = ItemsView::default();
    let failure = |index: ItemIndex| {
        let mut failure = FailedItem::default();
        (failure.index, failure.id) = (index.into(), item_id(&id, index));
        let output = items.state(index).and_then(|state| state.output.as_deref());
        failure.output = output.map(json).unwrap_or_default();
        failure
    };
    let add = |view: &mut ItemsView, make: &dyn Fn() -> FailedItem| {
        view.failed += 1;
        view.failures.extend((view.failures.len() < FAILURES_MAX).then(make));
    };
    for (index, state) in items.states() {
        view.count += 1;
        view.done += u32::from(state.output.is_some());
        view.applied += u32::from(state.end == Some(ItemEnd::Applied));
        view.not_done += u32::from(matches!(state.end, Some(ItemEnd::NotDone | ItemEnd::Refused)));
        if state.end == Some(ItemEnd::Refused) {
            add(&mut view, &|| {
                let mut refused = failure(index);
                refused.refused = true;
                refused
            });
        }
    }
    let calls = live.progress.get(usize::from(at)).and_then(|it| it.items.as_deref());
    let stuck = known.stuck_items(live, at);
    let is_open = known.decision.is_none() || known.is_pending(at);
    for (index, progress) in calls.filter(|_| is_open).into_iter().flat_map(|it| it.open()) {
        let Some(answer) = &progress.last_answer else { continue };
        let answer = without_stack(known, at, answer);
        add(&mut view, &|| {
            let mut failed = failure(index);
            (failed.attempts, failed.last_answer) = (progress.calls(), Some(short_answer(answer)));
            failed.stuck = stuck.contains(&index);
            failed
        });
    }
    Some(view)
}

/// Adds the failed items themselves, which come from the input.
pub(super) fn add_values(view: &mut ItemsView, items: &Items) {
    for failure in &mut view.failures {
        let value = items.values().get(failure.index as usize);
        failure.item = value.map(|value| json(&value.0)).unwrap_or_default();
    }
}

fn json(text: &str) -> RawJson {
    RawJson::try_from(text.to_owned()).unwrap_or_default()
}
