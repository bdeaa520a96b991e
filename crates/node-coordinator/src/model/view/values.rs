//! Adds a transaction's input to its view, and its calls with their templates filled in. An
//! operator can then see what a service gets, or which value is missing. The filled calls are not
//! stored, so they are computed again from the plan and the outputs. Only operators may see the
//! input, so the API adds these values in a separate step.

use handfast_core::{
    plan::{Call, Plan, Verb},
    transaction::{Index, ItemIndex, Items, Known, Live},
    vote::{Proof, Vote},
    work::{Statement, Work},
};
use handfast_node_base::template::{self, Strictness, TemplateError};
use handfast_participants::service::{idempotency_key, item_id, uuid_key};
use handfast_wire::{BranchState, BranchView, SentCall, Transaction};

use super::branch::{each_call, line, output, verb_word};
use crate::model::{filling, items};

/// No more calls are filled in once their bodies have this many bytes together.
const BODIES_BYTES_MAX: usize = 4 << 20;

/// Adds the values to a view that has its calls.
pub(crate) fn add_values(view: &mut Transaction, known: &Known, live: &Live) {
    let Some(plan) = known.plan.as_ref().filter(|_| !known.is_erased()) else { return };
    view.input = serde_json::from_str(&plan.terms.input).ok();
    let mut bytes = 0;
    for (at, planned) in plan.branches.iter().enumerate() {
        let Work::Calls(calls) = &planned.work else { continue };
        if view.branches.get(at).is_some_and(|branch| branch.wait) {
            continue;
        }
        let mut outputs = outputs(known, live, &planned.uses);
        items::mark_partial_lists(&mut outputs, known, plan);
        outputs.extend(filling::other_values(&view.gid, Some(known)));
        outputs.extend(Strictness::of_run(&plan.terms).as_output());
        let first = filling::first_body(known, at as Index);
        let first = first.as_deref().map(|body| (known.branches[at].name.as_str(), body));
        let item = shown_item(&mut view.branches[at], known.items(at as Index), &mut outputs);
        for (verb, call) in each_call(planned.kind, calls) {
            let fill = |outputs: &[_]| filled(plan, call, outputs);
            let sent = match bytes < BODIES_BYTES_MAX {
                true => filling::fill_own_call(verb, first, &outputs, fill)
                    .map_err(|it| explained(it, &view.branches)),
                false => Err("the earlier calls have reached the display limit of 4 MiB".into()),
            };
            bytes += sent.as_ref().map_or(0, |call| call.body.len() + params_bytes(call));
            let Some(BranchView { id, calls, .. }) = view.branches.get_mut(at) else { return };
            if let Some(shown) = calls.iter_mut().find(|shown| shown.verb == verb_word(verb)) {
                match sent {
                    Ok(call) => {
                        let id = item.map_or_else(|| id.clone(), |item| item_id(id, item));
                        let mut sent = sent_call(&id, verb, call);
                        if plan.terms.has_uuid_keys {
                            sent.idempotency_key = uuid_key(&view.gid, &sent.idempotency_key);
                        }
                        shown.sent = Some(sent);
                    }
                    Err(why) => shown.missing = Some(why),
                }
            }
        }
    }
}

/// Chooses the item whose calls are shown: the first that has failed, or else the first of all.
/// Adds its values to `outputs`, and returns its index.
fn shown_item(
    branch: &mut BranchView,
    items: Option<&Items>,
    outputs: &mut Vec<(String, Proof)>,
) -> Option<ItemIndex> {
    let (view, items) = branch.items.as_mut().zip(items)?;
    super::items::add_values(view, items);
    let first = view.failures.iter().min_by_key(|failure| failure.refused);
    let index = ItemIndex::try_from(first.map_or(0, |failure| failure.index)).ok()?;
    let output = items.state(index)?.output.as_deref();
    outputs.retain(|(name, _)| *name != branch.name);
    outputs.extend(output.map(|output| (branch.name.clone(), Proof(output.into()))));
    outputs.extend(items::values(index.into(), items.values()[usize::from(index)].clone()));
    Some(index)
}

/// The outputs that exist of these branches, by their names.
fn outputs(known: &Known, live: &Live, uses: &[Index]) -> Vec<(String, Proof)> {
    let of = |used: &Index| {
        let branch = known.branches.get(usize::from(*used))?;
        let proof = match live.voting.as_ref().and_then(|voting| voting.vote(*used)) {
            Some(Vote::Yes(proof)) => proof,
            _ => &branch.proof,
        };
        let text = known.skipped(*used).map(|_| "null").or(output(known, *used, proof))?;
        Some((branch.name.clone(), Proof(text.into())))
    };
    uses.iter().filter_map(of).collect()
}

fn filled(plan: &Plan, call: &Call, outputs: &[(String, Proof)]) -> Result<Call, TemplateError> {
    if let Some(mut sql) = call.sql.clone() {
        template::fill(&mut sql, &plan.terms.input, outputs, false)?;
        return Ok(Call { sql: Some(sql), ..Call::default() });
    }
    template::render(call, &plan.terms.input, outputs)
}

/// Adds to an error about a missing value that its branch has not answered.
fn explained(error: TemplateError, branches: &[BranchView]) -> String {
    let TemplateError::Value { root, message: why } = error else { return error.into() };
    let is_named = |branch: &&BranchView| branch.name == root;
    let is_silent = |branch: &&BranchView| branch.output.is_none() && branch.output_json.is_none();
    match branches.iter().filter(is_silent).find(is_named) {
        Some(BranchView { name, state: BranchState::Waiting | BranchState::Working, .. }) => {
            format!("{why}: branch {name} has no output yet")
        }
        Some(BranchView { name, .. }) => format!("{why}: branch {name} has no output"),
        None => why,
    }
}

/// About the size of the parameters of a call's statements.
fn params_bytes(call: &Call) -> usize {
    let params = call.sql.iter().flat_map(|sql| &sql.statements).flat_map(|one| &one.params);
    params.map(|param| super::value(param.clone()).to_string().len()).sum()
}

fn sent_call(branch_id: &str, verb: Verb, call: Call) -> SentCall {
    let statements = call.sql.iter().flat_map(|sql| &sql.statements);
    let values = |one: &Statement| one.params.iter().cloned().map(super::value).collect();
    SentCall {
        call: line(&call),
        params: statements.map(values).collect(),
        idempotency_key: idempotency_key(branch_id, verb, call.key),
        body: Some(call.body).filter(|body| !body.is_empty()),
    }
}
