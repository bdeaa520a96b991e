//! Checks an operator's edit of a branch's `if`, `require`, time or list. These rules are normally
//! fixed, but a branch that is paused or stuck because its rule fails would stay so for ever. So
//! they may change only while the branch is stuck because of them, and only to rules with which it
//! can go on. `Rules::edit` calls this module.

use handfast_core::{
    plan::Plan,
    rules::{ForEach, Rules, Verdict},
    transaction::Index,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{plan, rules};
use crate::model::{conditions::verdict, filling::Filling, requests::Present};

/// The rules of a branch after an edit; `None` unless the edit may change them and does. Rules that
/// the edit leaves out stay as they are.
pub(super) fn new_rules(present: &Present, at: Index, edit: &wire::Branch) -> Option<Rules> {
    let old = present.plan.rules(at)?;
    let given = rules::rules_of(&wire::Branch { act: None, ..edit.clone() })?;
    let keeps_the_rest = (!given.wait || old.wait)
        && (given.signal.is_none() || given.signal == old.signal)
        && (given.signals.is_empty() || given.signals == old.signals)
        && (given.accepts.is_none() || given.accepts == old.accepts)
        && (given.for_each.is_none() || old.for_each.is_some())
        && (!given.continues_on_refusal || old.continues_on_refusal)
        && (!given.drops_unused || old.drops_unused)
        && (given.signal_id.is_none() || given.signal_id == old.signal_id)
        && (given.signal_undo.is_none() || given.signal_undo == old.signal_undo)
        && (!given.on_abort || old.on_abort)
        && (!given.continues || old.continues)
        && (given.reply_within_ms.is_none() || given.reply_within_ms == old.reply_within_ms)
        && (!given.no_return || old.no_return)
        // A delivery without a time has its place in its ordered queue already.
        && (given.time.is_none() || old.time.is_some());
    // The same expression keeps its `reason`, which a view does not show.
    let that = old.require.as_ref().map(|require| &require.that);
    let require = given.require.filter(|new| new.reason.is_some() || Some(&new.that) != that);
    let new = Rules {
        only_if: given.only_if.or_else(|| old.only_if.clone()),
        require: require.or_else(|| old.require.clone()),
        time: given.time.or_else(|| old.time.clone()),
        for_each: old
            .for_each
            .clone()
            .map(|old| ForEach::new(given.for_each.map_or(old.list, |new| new.list), old.at_once)),
        ..old.clone()
    };
    let is_stuck = present.branches.get(usize::from(at))?.is_stuck_at_rules(old);
    (is_stuck && keeps_the_rest && new != *old).then_some(new)
}

/// Whether an edit has nothing but the branch's name, resource, kind and rules.
pub(super) fn keeps_calls(edit: &wire::Branch, new: &Rules) -> bool {
    let (name, resource) = (edit.name.clone(), edit.resource.clone());
    let bare = wire::Branch { name, resource, kind: edit.kind, ..wire::Branch::default() };
    rules::described(bare, Some(new)) == rules::described(edit.clone(), Some(new))
}

/// Checks the new rules of a branch that keeps its calls. Returns the outputs that they use.
pub(super) fn uses(present: &Present, at: usize, new: &Rules) -> Result<Vec<Index>, Problem> {
    let mut branches = present.described(present.branches.len());
    let timeless =
        wire::Branch { until: None, delay_ms: None, within_ms: None, ..branches[at].clone() };
    branches[at] = rules::described(timeless, Some(new));
    handfast_saga::check_branch(&branches[at]).map_err(rules::problem)?;
    let input = rules::input_for(&branches[at], &present.plan.terms.input)?;
    plan::uses(&branches, at, &plan::order(&branches)?, input)
}

/// Refuses rules with which the branch would stay stuck. All values are known at its turn.
pub(super) fn check_result(
    present: &Present,
    at: Index,
    new: &Rules,
    now_ms: u64,
) -> Result<(), Problem> {
    let mut plan = Plan::clone(&present.plan);
    plan.terms.rules = vec![(at, new.clone())];
    let filling = Filling::for_rules(plan, present.known_outputs());
    let Verdict::Refuse(refusal) = verdict(&filling, at, now_ms) else { return Ok(()) };
    let of_conditions = [&codes::CONDITION_FAILED, &codes::REQUIRE_FAILED, &codes::LIST_FAILED];
    let of_conditions = of_conditions.map(|code| code.name);
    let (code, cure) = match of_conditions.contains(&&*refusal.code) {
        true => (codes::BAD_EXPRESSION, "Give a condition that fits the outputs, or `true`."),
        false => (codes::BAD_TIME, "Give `until` as a time in RFC 3339; a past one means now."),
    };
    let detail = format!("the branch would stay stuck: {}", refusal.message);
    Err(Problem::new(&code, detail).cure(cure))
}
