//! Evaluates the list of a branch with `for_each`, which makes its calls once for each *item*. All
//! items are checked against the calls first, so that the last one does not turn out to be
//! impossible after the others are done. The checks of a request call this module if the list comes
//! from the input, and `Filling` calls it when the branch's turn comes.

use std::sync::Arc;

use handfast_core::{
    limits::{ITEM_LIST_BYTES_MAX, ITEMS_MAX},
    plan::{Call, Calls, Plan},
    transaction::{Index, Known},
    vote::Proof,
};
use handfast_node_base::template;
use handfast_saga::items::{AT_ONCE_MAX, INDEX, ITEM};
use serde_json::value::RawValue;

use super::messages::Values;

const _: () = assert!(AT_ONCE_MAX as usize == handfast_core::limits::ITEMS_AT_ONCE_MAX as usize);

/// The items that an expression gives; `None` if it needs an output that is not there. Each must
/// fit the `calls`, so that the last one does not turn out to be impossible after all others.
///
/// # Errors
/// Says what is wrong with the list, or with which item.
pub(crate) fn of(
    list: &str,
    calls: Option<&Calls>,
    (input, outputs): Values<'_>,
) -> Result<Option<Arc<[Proof]>>, String> {
    let wrong = |why: String| format!("`for_each`, `{list}`, {why}");
    let json = template::value_of(list, input, outputs);
    let Some(json) = json.map_err(|why| wrong(format!("cannot be evaluated: {why}")))? else {
        return Ok(None);
    };
    if json.len() > ITEM_LIST_BYTES_MAX {
        return Err(wrong(format!("has {} bytes; the limit is {ITEM_LIST_BYTES_MAX}", json.len())));
    }
    let items: Vec<&RawValue> = serde_json::from_str(&json).map_err(|_| match &*json {
        "null" => wrong("is null, and not a list".into()),
        _ => wrong("is not a list".into()),
    })?;
    if items.len() > ITEMS_MAX {
        return Err(wrong(format!("has {} items; the limit is {ITEMS_MAX}", items.len())));
    }
    let items: Arc<[Proof]> = items.into_iter().map(|item| Proof(item.get().into())).collect();
    let strictness = template::Strictness::among(outputs);
    for (index, item) in items.iter().enumerate() {
        let values =
            Vec::from_iter(values(index, item.clone()).into_iter().chain(strictness.as_output()));
        let mut calls = calls.into_iter().flat_map(Calls::all);
        let checked = calls.try_for_each(|call| check(call, input, &values));
        checked.map_err(|why| format!("item {index} of `{list}` cannot be called: {why}"))?;
    }
    Ok(Some(items))
}

/// `item` and `index`, as templates name them.
pub(crate) fn values(index: usize, item: Proof) -> [(String, Proof); 2] {
    [(ITEM.into(), item), (INDEX.into(), Proof(index.to_string()))]
}

/// Whether all items of a branch are done, and the list of their outputs was too long to be kept.
pub(super) fn has_too_long_outputs(known: &Known, branch: Index) -> bool {
    let all_done = known.items(branch).filter(|items| items.done() == items.values().len());
    all_done.is_some_and(|items| {
        let outputs = items.states().filter_map(|(_, state)| state.output.as_deref());
        // Each has a comma or the last bracket after it.
        "[".len() + outputs.map(|output| output.len() + 1).sum::<usize>() > ITEM_LIST_BYTES_MAX
    })
}

/// Notes the lists of outputs in which an item is kept only in part, so that no call sends them.
pub(super) fn mark_partial_lists(outputs: &mut Vec<(String, Proof)>, known: &Known, plan: &Plan) {
    for (at, _) in plan.terms.rules.iter().filter(|(_, rules)| rules.for_each.is_some()) {
        let name = known.branches.get(usize::from(*at)).map(|branch| &branch.name);
        let list = outputs.iter().find(|(of, _)| Some(of) == name);
        let mark = list.and_then(|(name, list)| template::partial_item(name, list));
        outputs.extend(mark);
    }
}

pub(super) fn check(call: &Call, input: &str, values: &[(String, Proof)]) -> Result<(), String> {
    match &call.sql {
        Some(sql) => template::check_parameters(sql, input, values),
        None => template::check(call, input, values),
    }
}
