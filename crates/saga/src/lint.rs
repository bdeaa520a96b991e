//! Findings about definitions that can run: errors for those that would give a wrong result, and
//! warnings for those that should be improved. A version that is stored already runs in any case.

pub(crate) mod intent;
mod lost;
mod outages;
mod services;
mod sql;
mod waits;

use std::{collections::BTreeSet, fmt::Display};

use handfast_wire::{
    Branch, BranchKind, Compensation, FindingLevel, OnTimeout, SagaDefinition, SagaFinding,
    WithoutOutput,
    template::{Name, constant},
};
use serde_json::Value;

pub use self::services::call_limits;
use crate::{
    check::validate,
    conditions, duration_text, finding,
    functions::runs_function,
    order::{Order, kind},
    template::{self, Use},
};

/// The errors of [`validate`]; or else those that refuse a new version; or else the warnings.
pub fn lint(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let (errors, defaults) = (validate(definition), definition.defaults.as_ref());
    let of_labels = unknown_fields_of_labels(definition);
    let pauses = !crate::pausing_steps(definition).is_empty();
    let has_fixed_deadline = definition.deadline.as_ref().is_none_or(|it| !it.contains("{{"));
    let Ok(definition) = &crate::expanded(definition) else { return errors };
    let Ok(order) = Order::of(&definition.branches) else { return errors };
    if !errors.is_empty() {
        return errors;
    }
    let mut found = times(definition, &order, pauses);
    found.extend(risks(&definition.branches, &order));
    found.extend(definition.branches.iter().filter_map(needs_output));
    found.extend(definition.branches.iter().filter_map(services::unknown_results));
    let unapplied_rule = |branch| services::unapplied_rule(branch, defaults);
    found.extend(definition.branches.iter().filter_map(unapplied_rule));
    found.extend(definition.branches.iter().filter_map(items_without_undo));
    found.extend(unhandled_refusals(&definition.branches));
    found.extend(held(&definition.branches, &order));
    found.extend(deliveries(&definition.branches));
    found.extend(definition.branches.iter().filter_map(constant_event_id));
    found.extend(input(definition));
    found.extend(of_labels);
    found.extend(waits::warnings(definition, &order));
    found.extend(lost::warnings(definition, &order));
    found.extend(intent::errors(definition));
    if pauses {
        let deadline_ms = definition.deadline_ms.filter(|_| has_fixed_deadline);
        found.extend(outages::of_pauses(definition, deadline_ms));
    }
    found.extend(outages::unapplied_pauses(&definition.branches, defaults, &order));
    found.extend(outages::locks_held_for_deliveries(definition, defaults));
    if found.iter().any(|it| it.level == FindingLevel::Error) {
        found.retain(|it| it.level == FindingLevel::Error);
    }
    found
}

/// An error that has its cure in its message, because the API's refusal shows only that.
fn refusal(
    code: &str,
    branch: Option<&Branch>,
    message: impl Display,
    better: impl Display,
) -> SagaFinding {
    let branch = branch.map(|branch| branch.name.as_str());
    finding(FindingLevel::Error, code, branch, format!("{message}; {better}"))
}

fn warning(
    code: &str,
    branch: Option<&Branch>,
    message: impl Into<String>,
    better: impl Into<String>,
) -> SagaFinding {
    let branch = branch.map(|branch| branch.name.as_str());
    SagaFinding { better: better.into(), ..finding(FindingLevel::Warning, code, branch, message) }
}

fn times(definition: &SagaDefinition, order: &Order, pauses: bool) -> Vec<SagaFinding> {
    let has = |wanted| definition.branches.iter().any(|branch| kind(branch) == wanted);
    let mut warnings = Vec::new();
    // A saga that pauses is meant to stay open until an operator acts.
    if has(BranchKind::Step) && definition.deadline_ms.is_none() && !pauses {
        let message = "no `deadline`: a stuck step keeps a run open until an operator acts";
        let waited = waits::waited_ms(&definition.branches, order).into_iter().max();
        let deadline = duration_text((waited.unwrap_or(0) + 60_000).min(crate::WAIT_MS_MAX));
        let is_open = |branch: &Branch| {
            branch.wait && waits::waits(branch) && branch.delay_ms.or(branch.within_ms).is_none()
        };
        let better = match definition.branches.iter().any(is_open) {
            true => "say how long a run may take, with all of its waits".into(),
            false if definition.branches.iter().any(runs_function) => {
                "say how long a run may take, with the timeouts of its functions".into()
            }
            false => format!("say how long a run may take, such as `deadline: {deadline}`"),
        };
        warnings.push(warning("no_deadline", None, message, better));
    }
    if has(BranchKind::Prepare) && definition.timeout_ms.is_none() {
        let message = "no `timeout`: how long rows may be locked is left to the node";
        let better = "say how long voting may take, such as `timeout: 5s`";
        warnings.push(warning("no_timeout", None, message, better));
    }
    warnings
}

/// How bad it is if this branch is done and another one fails after it: from 0 to 2.
fn burden(branch: &Branch) -> u8 {
    match (kind(branch), branch.compensation) {
        // After the point of no return, nothing aborts.
        _ if branch.wait || branch.no_return => 0,
        (BranchKind::Step, Some(Compensation::None)) => 2,
        (BranchKind::Step, Some(Compensation::Hard)) => 1,
        (BranchKind::Step, None) if branch.undo.is_none() && !only_reads(branch) => 2,
        // A branch that prepares has not changed anything yet. Deliveries leave when nothing can
        // fail any more.
        _ => 0,
    }
}

/// Whether all statements of a step's `do` are queries.
pub fn only_reads(branch: &Branch) -> bool {
    let reads = |text: &str| text.trim_start().to_ascii_lowercase().starts_with("select");
    let statements = branch.act.as_ref().and_then(|call| call.sql.as_ref());
    statements.is_some_and(|statements| statements.iter().all(|statement| reads(&statement.0)))
}

/// Advice for a step that no order helps.
const NO_UNDO: &str =
    "give it an `undo`; or make it a delivery, which leaves when nothing can fail any more";
const HARD: &str = "what needs it comes after it: let a reservation (`try`, `confirm`, `cancel`) \
                    take its place, if it can";

/// Warnings about steps that are hard or impossible to undo, and the branches that can fail after
/// them.
fn risks(branches: &[Branch], order: &Order) -> Vec<SagaFinding> {
    let better = better(branches, order);
    let point = branches.iter().find(|branch| branch.no_return && branch.only_if.is_none());
    let is_final = |at: usize| point.is_some() && waits::behind(branches, order, at).is_some();
    let mut warnings = Vec::new();
    for (index, branch) in branches.iter().enumerate() {
        let risky = |other: &usize| {
            let can_fail = match kind(&branches[*other]) {
                _ if is_final(*other) || !may_refuse(&branches[*other]) => false,
                // If the other step is as hard to undo or harder, it does not help to place this
                // one after it.
                BranchKind::Step => burden(branch) == 2 || burden(&branches[*other]) == 0,
                // A branch that prepares locks its rows for the shortest time if it comes last. A
                // hard undo before it is the price for that.
                BranchKind::Prepare => burden(branch) == 2,
                BranchKind::Deliver => false,
            };
            can_fail && *other != index && !order.is_before(*other, index)
        };
        let after: Vec<usize> = (0..branches.len()).filter(risky).collect();
        if burden(branch) == 0 || after.is_empty() {
            continue;
        }
        let names: Vec<_> = after.iter().map(|at| branches[*at].name.as_str()).collect();
        let place = better.iter().position(|at| *at == index).expect("it holds every branch");
        let left: Vec<_> = better[place..].iter().filter(|at| after.contains(at)).collect();
        let otherwise = otherwise(branch, branches, point);
        let advice = match left[..] {
            [] => improved(branches, &better, place),
            _ if left.len() == after.len() => otherwise,
            _ => {
                let left: Vec<_> = left.iter().map(|at| branches[**at].name.as_str()).collect();
                let order = improved(branches, &better, place);
                format!("partly, {order}, but {} can fail then, too; {otherwise}", left.join(", "))
            }
        };
        let later = format!("when it is done {} can still fail", names.join(", "));
        warnings.push(match burden(branch) {
            1 => {
                let message = format!("it is hard to take back, and {later}");
                warning("hard_early", Some(branch), message, advice)
            }
            _ => no_undo(branch, &later, &advice),
        });
    }
    warnings
}

/// The finding about a step that stays done if the run aborts `later`. It is an error unless the
/// author has accepted that, or the step only reads.
fn no_undo(step: &Branch, later: &str, advice: &str) -> SagaFinding {
    let is_get = step.act.as_ref().is_some_and(|act| act.call.starts_with("GET "));
    if step.compensation.is_some() || is_get {
        let message = format!("it cannot be taken back, and {later}");
        return warning("no_undo", Some(step), message, advice);
    }
    let message = format!("it has neither `undo` nor `compensation`, and {later}");
    let better = "give it an `undo`; or say `compensation: easy` if there is nothing to undo, or \
                  `compensation: none` if its effect may stay after an abort";
    refusal("no_undo", Some(step), message, better)
}

/// Whether a branch can cause an abort. A wait for a time cannot.
fn may_refuse(branch: &Branch) -> bool {
    let goes_on = waits::times_out(branch) == Some(OnTimeout::Continue);
    !branch.wait || branch.require.is_some() || !branch.signal_names().is_empty() && !goes_on
}

fn otherwise(branch: &Branch, branches: &[Branch], point: Option<&Branch>) -> String {
    let bars = |other: &Branch| other.no_return || kind(other) == BranchKind::Prepare;
    match (burden(branch), point) {
        (2, Some(point)) => format!(
            "give it an `undo`; or let it come after {}, the point of no return",
            point.name
        ),
        (2, None) if !branches.iter().any(bars) && branch.undo.is_none() => {
            format!("{NO_UNDO}; or give it `no_return: true`, so that nothing aborts after it")
        }
        (2, None) => NO_UNDO.into(),
        _ => HARD.into(),
    }
}

/// The better order, and the `after` that the branch at `place` needs for it, if it has an `after`.
fn improved(branches: &[Branch], better: &[usize], place: usize) -> String {
    let names: Vec<_> = better.iter().map(|at| branches[*at].name.as_str()).collect();
    let order = format!("this order: {}", names.join(", "));
    match (&branches[better[place]].after, place.checked_sub(1)) {
        (Some(_), Some(before)) => format!("{order}; with `after: [{}]`", names[before]),
        _ => order,
    }
}

/// An order in which the steps that are hardest to undo come last, as far as the dependencies
/// allow. It is built from its end. Of the branches that no remaining branch needs, the hardest one
/// comes last. Among equals, it is the one that needs harder steps, so that these can come later
/// too.
fn better(branches: &[Branch], order: &Order) -> Vec<usize> {
    let needed: Vec<BTreeSet<usize>> =
        (0..branches.len()).map(|index| needed(branches, order, index)).collect();
    let mut needs_burden = vec![0; branches.len()];
    for index in order.sequence() {
        let burdens = needed[index].iter().map(|at| burden(&branches[*at]).max(needs_burden[*at]));
        needs_burden[index] = burdens.max().unwrap_or(0);
    }
    let rank = |at: &usize| (turn(&branches[*at]), burden(&branches[*at]), needs_burden[*at], *at);
    let mut left: BTreeSet<usize> = (0..branches.len()).collect();
    let mut backwards = Vec::new();
    while !left.is_empty() {
        let free = left.iter().filter(|at| !left.iter().any(|other| needed[*other].contains(at)));
        let last = free.copied().max_by_key(rank).expect("what is needed has no cycle");
        left.remove(&last);
        backwards.push(last);
    }
    backwards.reverse();
    backwards
}

/// Steps run first, then branches that lock until the decision, then those that leave after it.
fn turn(branch: &Branch) -> u8 {
    match kind(branch) {
        BranchKind::Step => 0,
        BranchKind::Prepare => 1,
        BranchKind::Deliver => 2,
    }
}

/// The branches that a branch needs: those in its `after`, and those whose output it uses. A step
/// without `after` does not need the step above it, because this order follows only from the list.
fn needed(branches: &[Branch], order: &Order, index: usize) -> BTreeSet<usize> {
    let branch = &branches[index];
    let uses = template::uses_in_definition(branch).unwrap_or_default();
    let named: BTreeSet<&str> = uses.iter().map(|used| used.name.root).collect();
    let said = |at: &usize| match (&branch.after, kind(branch)) {
        (Some(after), _) => after.contains(&branches[*at].name),
        (None, kind) => kind != BranchKind::Step,
    };
    // Moving a step across a wait or the point of no return would change what the saga means.
    let is_fixed = |branch: &Branch| branch.wait || branch.no_return;
    let stays = |at: &usize| is_fixed(branch) || is_fixed(&branches[*at]);
    let wanted = |at: &usize| stays(at) || said(at) || named.contains(branches[*at].name.as_str());
    order.before(index).filter(wanted).collect()
}

/// Warns if an undo or cancel uses the output of its own branch. There is no output if the answer
/// was lost, and then the undo is needed most.
fn needs_output(branch: &Branch) -> Option<SagaFinding> {
    if branch.wait || branch.without_output == Some(WithoutOutput::Continue) {
        return None;
    }
    let uses = template::uses_in_definition(branch).unwrap_or_default();
    let is_own = |used: &&Use<'_>| used.name.root == branch.name && !used.is_optional;
    let used = uses.iter().filter(is_own).find(|used| matches!(used.field, "undo" | "cancel"))?;
    let asked = if used.field == "undo" { "do" } else { "try" };
    let message = format!(
        "`{}` uses {{{{{}}}}}: when the answer to `{asked}` is lost there is none, and it is stuck",
        used.field, used.name
    );
    let or_continue = match used.field {
        "undo" => "; or say `without_output: continue`, so that the other steps are undone",
        _ => "",
    };
    if runs_function(branch) {
        let better = format!("write `{{{{{}?}}}}`, and find the effect by the key", used.name);
        return Some(warning("undo_needs_output", Some(branch), message, better));
    }
    let better = format!(
        "use a name that the caller makes up in both, such as `{{{{input.id}}}}`; or let the \
         service find what `{asked}` did by the header Handfast-Branch{or_continue}"
    );
    Some(warning("undo_needs_output", Some(branch), message, better))
}

/// Warns of items that stay done if a later item is refused.
fn items_without_undo(branch: &Branch) -> Option<SagaFinding> {
    let later = "when one item is done the next can still fail";
    (branch.for_each.is_some() && burden(branch) == 2).then(|| no_undo(branch, later, NO_UNDO))
}

/// Warns of a refusal after which the run commits as if nothing had happened.
fn unhandled_refusals(branches: &[Branch]) -> Vec<SagaFinding> {
    let is_asked_for = |step: &&Branch| {
        let mut others = branches.iter().filter(|other| other.name != step.name);
        others.any(|other| {
            let all = template::expressions(other);
            all.iter().flat_map(|(_, it)| it.reads()).any(|read| read.root == step.name)
        })
    };
    let unhandled = branches.iter().filter(|it| it.continues_on_refusal() && !is_asked_for(it));
    let warn = |step: &Branch| {
        let message = "nothing asks whether it was refused, so such a run commits without it";
        let better =
            format!("give its fallback `if: refused({})`", conditions::variable(&step.name));
        warning("refusal_unhandled", Some(step), message, better)
    };
    unhandled.map(warn).collect()
}

/// Steps that run while rows are locked.
fn held(branches: &[Branch], order: &Order) -> Vec<SagaFinding> {
    let is = |index: &usize, wanted| kind(&branches[*index]) == wanted;
    let steps = (0..branches.len()).filter(|index| is(index, BranchKind::Step));
    // What waits has a warning of its own.
    let steps = steps.filter(|step| !branches[*step].wait && !waits::waits(&branches[*step]));
    let waits = steps.filter_map(|step| {
        let lock = order.before(step).find(|at| is(at, BranchKind::Prepare))?;
        let name = &branches[lock].name;
        let message = format!("{name} is prepared already and holds its locks while this runs");
        let better = format!("let {name} come after it, if it does not need what {name} has done");
        Some(warning("step_under_locks", Some(&branches[step]), message, better))
    });
    waits.collect()
}

fn constant_event_id(branch: &Branch) -> Option<SagaFinding> {
    let id = branch.events.iter().flatten().find_map(|event| constant(event.id.as_ref()?))?;
    let message = format!(
        "the event id {:?} is the same in every run, so only the first run can append it",
        crate::quoted(&id)
    );
    let better = "leave `id` out, so that each run gets its own";
    Some(refusal("constant_event_id", Some(branch), message, better))
}

fn deliveries(branches: &[Branch]) -> Vec<SagaFinding> {
    let delivers = |branch: &&Branch| kind(branch) == BranchKind::Deliver;
    let mut warnings = Vec::new();
    if branches.iter().all(|branch| delivers(&branch)) && !branches.iter().any(waits::waits) {
        let message = "there are deliveries only: nothing is decided, so nothing can be refused";
        let better = "let them depend on a step or on a branch that prepares";
        warnings.push(warning("only_deliveries", None, message, better));
    }
    for branch in branches.iter().filter(delivers) {
        if crate::gid_started_by(branch).and_then(constant).is_some() {
            let message = "its `gid` is the same in every run, so only the first starts a saga";
            let better = "derive it from this run, such as `gid: \"{{gid}}-next\"`";
            warnings.push(refusal("constant_gid", Some(branch), message, better));
        } else if crate::saga_started_by(branch).is_none()
            && template::uses_in_definition(branch).is_ok_and(|uses| uses.is_empty())
        {
            let message = "it is the same in every run: it names no input and no output";
            let better = "tell whom it concerns, such as `subject: \"{{input.id}}\"`";
            warnings.push(warning("constant_delivery", Some(branch), message, better));
        }
    }
    warnings
}

/// Warnings about fields of the input that are used, but that its schema does not guarantee.
fn input(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let mut warnings = Vec::new();
    let mut told = BTreeSet::new();
    for branch in &definition.branches {
        let uses = template::uses_in_definition(branch).unwrap_or_default();
        for (used_in, field) in fields_of_input(branch, &uses) {
            let Some((code, message)) = promised(definition.input.as_ref(), &field) else {
                continue;
            };
            let is_it = |used: &&Use<'_>| used.name.path.first() == Some(&field.as_str());
            let mut there =
                uses.iter().filter(|used| used.field == used_in).filter(is_it).peekable();
            let is_asked_for = waits::is_asked_for(branch, used_in, Name::INPUT, &[&field])
                || there.peek().is_some() && there.all(|used| used.is_optional);
            if code == "input_optional" && is_asked_for || !told.insert(field.clone()) {
                continue;
            }
            let better = format!("put {field:?} into `properties` and `required` of `input`");
            warnings.push(warning(code, Some(branch), message, better));
        }
    }
    warnings
}

/// A label with a misspelled field is left out of every run, without an error.
fn unknown_fields_of_labels(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let schema = definition.input.as_ref();
    let Some(known) = schema.and_then(|it| it["properties"].as_object()) else { return Vec::new() };
    let mut warnings = Vec::new();
    for (name, text) in &definition.labels {
        let uses = template::uses_at_begin("labels", text, "").unwrap_or_default();
        let mut fields = uses.iter().filter_map(|used| used.name.path.first().copied());
        if let Some(field) = fields.find(|field| !known.contains_key(*field)) {
            let message = format!("the label {name:?} uses {field:?}, which the schema lacks");
            let better = format!("correct it, or put {field:?} into `properties` of `input`");
            warnings.push(warning("input_unchecked", None, message, better));
        }
    }
    warnings
}

/// The fields of the input that a branch uses, each after the field in which it does so.
fn fields_of_input(branch: &Branch, uses: &[Use<'_>]) -> Vec<(&'static str, String)> {
    let mut fields = Vec::new();
    for condition in conditions::of(branch).flatten() {
        let reads = condition.expression.reads().iter().filter(|read| read.root == Name::INPUT);
        fields.extend(reads.filter_map(|read| Some((condition.field, read.path.first()?.clone()))));
    }
    let uses = uses.iter().filter(|used| used.name.root == Name::INPUT);
    fields.extend(uses.filter_map(|used| Some((used.field, used.name.path.first()?.to_string()))));
    fields
}

/// Why a field may be missing in the input. `None` if the schema guarantees it, or if the schema
/// describes its fields in parts that are not examined here.
fn promised(schema: Option<&Value>, field: &str) -> Option<(&'static str, String)> {
    let Some(schema) = schema else {
        return Some(("input_unchecked", format!("it uses {field:?} of an input without schema")));
    };
    let properties = schema.get("properties")?.as_object()?;
    if !properties.contains_key(field) {
        return Some(("input_unchecked", format!("the schema of `input` has no {field:?}")));
    }
    let required = schema.get("required").and_then(Value::as_array);
    let is_required = required.into_iter().flatten().any(|name| name.as_str() == Some(field));
    let message = || format!("{field:?} may be missing in an input, and such a run is refused");
    (!is_required && properties[field].get("default").is_none())
        .then(|| ("input_optional", message()))
}
