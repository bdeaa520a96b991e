//! Finds the later branches that could not run with an output: one that an operator declares, or
//! one that was too long to be kept whole. Such a branch would pause or abort its run, or be
//! stuck. `resolve` and the steps that can pause look here first.

use handfast_core::{
    plan::{Plan, Planned},
    rules::Rules,
    transaction::Index,
    vote::Proof,
    work::Work,
};
use handfast_node_base::template;

use super::{
    items,
    messages::{Values, is_wanted},
    next_try::own_condition,
};

/// Whether a branch counts if its `if` needs an output that is still to come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Certainty {
    Certain,
    Possible,
}

/// What the first branch lacks that uses the output of `step`. `outputs` has that output, and
/// `names` has the names of all branches.
pub(crate) fn first_lack(
    plan: &Plan,
    names: &[String],
    step: Index,
    outputs: &[(String, Proof)],
    certainty: Certainty,
) -> Option<String> {
    let has_output = |at: &Index| {
        names.get(usize::from(*at)).is_some_and(|name| outputs.iter().any(|(of, _)| of == name))
    };
    (0..).zip(&plan.branches).zip(names).find_map(|((at, planned), name)| {
        let rules = plan.rules(at);
        if at == step || !planned.uses.contains(&step) || rules.is_some_and(|it| it.on_abort) {
            return None;
        }
        let values = (&*plan.terms.input, outputs);
        // A step's undo may use the step's own output.
        let has_all = planned.uses.iter().all(|used| *used == at || has_output(used));
        let why = match (rules.and_then(own_condition), has_all) {
            (None, _) => check(planned, rules, values, has_all).err()?,
            (Some(_), false) if certainty == Certainty::Certain => return None,
            (Some(_), false) => check(planned, rules, values, false).err()?,
            (Some(only_if), true) => match is_wanted(rules, values) {
                Some(true) => check(planned, rules, values, true).err()?,
                Some(false) => return None,
                None => format!("its `if` cannot be evaluated: it is `{only_if}`"),
            },
        };
        Some(format!("`{name}` could not run: {why}"))
    })
}

/// What the undo of `step` would lack with these outputs.
pub(crate) fn lack_of_undo(
    plan: &Plan,
    step: Index,
    outputs: &[(String, Proof)],
) -> Option<String> {
    let Work::Calls(calls) = &plan.branches.get(usize::from(step))?.work else { return None };
    let why = items::check(calls.undo.as_ref()?, &plan.terms.input, outputs).err()?;
    Some(format!("its `undo` could not run: {why}"))
}

/// Checks a branch whose `if` holds. Its `require` can be evaluated only if it `has_all` outputs.
fn check(
    planned: &Planned,
    rules: Option<&Rules>,
    values: Values<'_>,
    has_all: bool,
) -> Result<(), String> {
    let (input, outputs) = values;
    if let Some(require) = rules.and_then(|rules| rules.require.as_ref()).filter(|_| has_all) {
        let as_condition = Rules { only_if: Some(require.that.clone()), ..Rules::default() };
        if is_wanted(Some(&as_condition), values).is_none() {
            return Err(format!("its `require` cannot be evaluated: it is `{}`", require.that));
        }
    }
    match &planned.work {
        Work::Calls(calls) => {
            if let Some(for_each) = rules.and_then(|rules| rules.for_each.as_ref())
                && items::of(&for_each.list, Some(&**calls), values)?
                    .is_some_and(|it| it.is_empty())
            {
                return Ok(());
            }
            template::foresee(&calls.act, input, outputs).map(drop)
        }
        Work::Sql(sql) => template::check_parameters(sql, input, outputs),
        Work::Keys(_) | Work::Events(_) => Ok(()),
    }
}
