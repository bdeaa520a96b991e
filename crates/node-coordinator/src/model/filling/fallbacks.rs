//! Provides the values with which templates and conditions react to failures: `ran(step)`,
//! `refusal(step)`, and the `reason` of an abort. A fallback step needs them to learn that an
//! earlier step was refused, and a delivery with `when: aborted` to say why the run has failed.
//! `Filling` adds them to the outputs of the branches.

use handfast_core::{
    transaction::{Decision, Index, Known, Voted},
    vote::Proof,
};
use handfast_saga::{REASON, ran_name, refusal_name, response_name};
use serde_json::{Value, json, value::RawValue};

use crate::model::replies::{SERVICE_REFUSED, refusal_text};

/// Whether each step was done, the refusal of each branch that may go on after one, and the reason
/// of an abort.
pub(super) fn values(known: &Known) -> Vec<(String, Proof)> {
    let mut values =
        Vec::from_iter((0..).take(known.branches.len()).filter_map(|at| ran(known, at)));
    let rules = known.plan.iter().flat_map(|plan| &plan.terms.rules);
    for (at, _) in rules.clone().filter(|(_, rules)| rules.continues_on_refusal) {
        let name = &known.branches[usize::from(*at)].name;
        let refusal =
            known.refusal(*at).map(|(code, message)| refusal_json(Some(name), code, message));
        values.push((refusal_name(name), refusal.unwrap_or_else(null)));
    }
    if let Some(Decision::Abort(reason)) = &known.decision
        && rules.clone().any(|(_, rules)| rules.on_abort)
    {
        let branch = reason.branch.as_ref();
        let refusal = &reason.refusal;
        values.push((REASON.into(), refusal_json(branch, &refusal.code, &refusal.message)));
    }
    values
}

/// The value of `ran(step)`. It is `None` if no branch uses the step, or while the step may yet be
/// done: conditions are also evaluated ahead of their turn.
fn ran(known: &Known, at: Index) -> Option<(String, Proof)> {
    let is_used = known.plan.as_ref()?.branches.iter().any(|it| it.uses.contains(&at));
    let step = &known.branches[usize::from(at)];
    let is_left_out = known.has_null_output(at);
    let is_done = step.vote == Voted::Yes && !is_left_out;
    let is_settled = is_done || is_left_out || known.decision.is_some();
    (is_used && is_settled).then(|| (ran_name(&step.name), Proof(is_done.to_string())))
}

/// Makes every missing output and response null. After an abort any of them may be missing, and a
/// delivery must be sent all the same.
pub(super) fn add_nulls(values: &mut Vec<(String, Proof)>, known: &Known) {
    values.retain(|(_, value)| !value.0.is_empty());
    let names = known.branches.iter().flat_map(|it| [it.name.clone(), response_name(&it.name)]);
    let missing: Vec<_> = names.filter(|name| values.iter().all(|(it, _)| it != name)).collect();
    values.extend(missing.into_iter().map(|name| (name, null())));
}

fn refusal_json(branch: Option<&String>, code: &str, message: &str) -> Proof {
    let text = Value::from(refusal_text(code, message));
    let mut json = json!({ "branch": branch, "code": code, "message": text }).to_string();
    // As text, so that no digit is lost.
    let body = serde_json::from_str::<&RawValue>(message).ok().filter(|_| code == SERVICE_REFUSED);
    json.pop();
    json.extend([",\"body\":", body.map_or("null", RawValue::get), "}"]);
    Proof(json)
}

fn null() -> Proof {
    Proof("null".into())
}
