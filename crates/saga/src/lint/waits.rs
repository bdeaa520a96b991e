//! Warnings about waits, skipped branches and the point of no return.

use handfast_wire::{Branch, BranchKind, OnTimeout, SagaDefinition, SagaFinding};

use super::warning;
use crate::{
    conditions, duration_text,
    messages::reply_within_ms,
    order::{Order, kind},
    span, template,
};

pub(super) fn warnings(definition: &SagaDefinition, order: &Order) -> Vec<SagaFinding> {
    let branches = &definition.branches;
    let mut warnings = Vec::new();
    warnings.extend(beyond_deadline(definition, order));
    for (index, branch) in branches.iter().enumerate() {
        warnings.extend(holds(branches, order, index));
        warnings.extend(holds_locks(definition, branch));
        warnings.extend(endless(definition, order, index));
        warnings.extend(past_no_return(branches, order, index));
        warnings.extend(may_be_null(branches, branch));
        warnings.extend(no_such_column(branches, branch));
    }
    warnings
}

/// Whether a branch waits for a time, a signal or a reply.
pub(super) fn waits(branch: &Branch) -> bool {
    let has_time = branch.delay_ms.is_some() || branch.until.is_some();
    has_time || !branch.signal_names().is_empty() || reply_within_ms(branch).is_some()
}

/// The point of no return, if a branch comes after it.
pub(super) fn behind<'a>(branches: &'a [Branch], order: &Order, at: usize) -> Option<&'a Branch> {
    order.before(at).map(|before| &branches[before]).find(|before| before.no_return)
}

/// For each branch, how long a run may have waited when it ends. It is 0 for those that the
/// deadline does not limit. Waits without a duration count as nothing.
pub(super) fn waited_ms(branches: &[Branch], order: &Order) -> Vec<u64> {
    let mut waited = vec![0; branches.len()];
    for index in order.sequence() {
        let branch = &branches[index];
        let is_final = branch.no_return || behind(branches, order, index).is_some();
        if kind(branch) != BranchKind::Deliver && !is_final {
            let own = branch.delay_ms.or(branch.within_ms).or(reply_within_ms(branch));
            let before = order.before(index).map(|before| waited[before]).max();
            waited[index] = before.unwrap_or(0) + own.unwrap_or(0);
        }
    }
    waited
}

fn beyond_deadline(definition: &SagaDefinition, order: &Order) -> Option<SagaFinding> {
    let deadline_ms = definition.deadline_ms?;
    let waited = waited_ms(&definition.branches, order);
    let first = order.sequence().into_iter().find(|at| waited[*at] >= deadline_ms.max(1))?;
    let message = format!(
        "waits can take {} until it ends, but `deadline` aborts a run after {}",
        span(waited[first]),
        span(deadline_ms)
    );
    let all = duration_text(*waited.iter().max()?);
    let better = format!("let `deadline` be more than {all}, with time for the steps");
    Some(warning("wait_beyond_deadline", Some(&definition.branches[first]), message, better))
}

/// Warns of a branch that is prepared before a wait has ended.
fn holds(branches: &[Branch], order: &Order, index: usize) -> Option<SagaFinding> {
    let branch = &branches[index];
    let is_during = |(at, other): &(usize, &Branch)| {
        kind(other) == BranchKind::Step && waits(other) && !order.is_before(*at, index)
    };
    let (_, wait) = branches.iter().enumerate().find(is_during)?;
    let name = &wait.name;
    let (code, message, better) = match (kind(branch), &branch.attempt) {
        (BranchKind::Step | BranchKind::Deliver, _) => return None,
        (BranchKind::Prepare, None) => (
            "wait_holds_rows",
            format!("it stays prepared, and keeps its locks, while {name} waits"),
            format!("let it come after {name}; or make it a step, with `do` and `undo` in SQL"),
        ),
        (BranchKind::Prepare, Some(_)) => (
            "wait_holds_reservation",
            format!("its service must keep the reservation for as long as {name} waits"),
            format!("let it come after {name}, unless the service keeps reservations that long"),
        ),
    };
    Some(warning(code, Some(branch), message, better))
}

fn holds_locks(definition: &SagaDefinition, branch: &Branch) -> Option<SagaFinding> {
    (waits(branch) && !definition.locks.is_empty()).then(|| {
        let message =
            "a run holds its `locks` while this waits, and others that need them wait too";
        let better = "mark the thing as taken in a step, and free it in the `undo`";
        warning("wait_holds_locks", Some(branch), message, better)
    })
}

fn endless(definition: &SagaDefinition, order: &Order, index: usize) -> Option<SagaFinding> {
    let branch = &definition.branches[index];
    let signal = branch.signal_names().first()?;
    let is_final = behind(&definition.branches, order, index).is_some();
    let ends = definition.deadline_ms.is_some() && !is_final;
    (branch.within_ms.is_none() && branch.until.is_none() && !ends).then(|| {
        let message = format!("if the signal {signal:?} never comes, the run waits for ever");
        warning("endless_wait", Some(branch), message, "give it `within` or `until`")
    })
}

/// Warns of what would abort a run, or be done at an abort, where there is none any more.
fn past_no_return(branches: &[Branch], order: &Order, index: usize) -> Option<SagaFinding> {
    let branch = &branches[index];
    let point = behind(branches, order, index)?;
    let name = &point.name;
    let before = format!("let it come before {name}");
    let (what, better) = match branch {
        Branch { require: Some(_), .. } => ("its `require`", before),
        _ if times_out(branch) == Some(OnTimeout::Abort) => {
            ("its timeout", format!("{before}, or say `on_timeout: continue`"))
        }
        // If the point of no return is skipped, a run can still abort.
        Branch { undo: Some(_), .. } if point.only_if.is_none() => {
            let message = format!(
                "it has an `undo`, but comes after {name}, the point of no return: if it is \
                 refused, the run is stuck and nothing is undone"
            );
            let better = format!("{before}; or leave `undo` out, if it cannot be refused");
            return Some(super::refusal("undo_after_no_return", Some(branch), message, better));
        }
        _ if kind(branch) == BranchKind::Step
            && branch.statements().any(|(field, it)| field != "undo" && it.2.rows.is_some()) =>
        {
            ("a wrong number of `rows`", before)
        }
        _ => return None,
    };
    let message =
        format!("{what} cannot abort a run after {name}, the point of no return: it is stuck then");
    Some(warning("abort_after_no_return", Some(branch), message, better))
}

/// What happens at the timeout of a signal, if there is one.
pub(super) fn times_out(branch: &Branch) -> Option<OnTimeout> {
    let has_timeout = branch.within_ms.is_some() || branch.until.is_some();
    (!branch.signal_names().is_empty() && has_timeout)
        .then(|| branch.on_timeout.unwrap_or_default())
}

/// Warns if a branch needs a field of an output that may be null, and does not ask.
fn may_be_null(branches: &[Branch], branch: &Branch) -> Option<SagaFinding> {
    let uses = template::uses_in_definition(branch).unwrap_or_default();
    let needs = uses.iter().filter(|it| it.is_condition() || !it.is_optional);
    let mut needs = needs.filter(|it| !it.name.path.is_empty() && it.name.root != branch.name);
    let alternatives = branch.only_if.as_ref().filter(|own| has_alternatives(own));
    let without_if = alternatives.map(|_| Branch { only_if: None, ..branch.clone() });
    let (used, why) = needs.find_map(|used| {
        let other = branches.iter().find(|other| other.name == used.name.root)?;
        // No check at run time stands behind this warning for an undo, so `a || b` is no guard.
        let is_strict = is_undo(used.field) && branch.only_if != other.only_if;
        let guarded = without_if.as_ref().filter(|_| is_strict).unwrap_or(branch);
        let repeats = |its: &str| guarded.only_if.as_ref().is_some_and(|own| own.contains(its));
        let why = match &other.only_if {
            _ if is_asked_for(guarded, used.field, &other.name, &[]) => return None,
            _ if times_out(other) == Some(OnTimeout::Continue) => "times out",
            _ if other.continues_on_refusal() => "is refused",
            _ if branch.is_on_abort() => "has not come before the abort",
            Some(its) if !repeats(its) => "is skipped",
            _ => return None,
        };
        Some((used, why))
    })?;
    let (field, name, root) = (used.field, &used.name, used.name.root);
    let mut message = format!("`{field}` needs {name}, and there is none if {root} {why}");
    let test = format!("{} != null", conditions::variable(root));
    let mut better = match &branch.only_if {
        None => format!("give it `if: {test}`"),
        Some(own) if has_alternatives(own) => format!("let its `if` be `{test} && (…)`"),
        Some(_) => format!("begin its `if` with `{test} &&`"),
    };
    let has_fallback = branches.iter().any(|it| it.name == root && it.continues_on_refusal());
    if is_undo(field) && !has_fallback {
        message += "; a run that aborts after this branch is then stuck";
        better = format!("to abort before it, say `require: {test}`; to skip it, {better}");
    }
    Some(warning("output_may_be_null", Some(branch), message, better))
}

fn is_undo(field: &str) -> bool {
    matches!(field, "undo" | "cancel")
}

/// Whether a condition has `||` outside of parentheses.
fn has_alternatives(condition: &str) -> bool {
    condition.match_indices("||").any(|(at, _)| {
        let before = &condition[..at];
        before.matches('(').count() == before.matches(')').count()
    })
}

/// Warns of a column that the statements of its branch do not mention. Only the database knows
/// for sure, so this is no error.
fn no_such_column(branches: &[Branch], branch: &Branch) -> Option<SagaFinding> {
    const ANY_COLUMNS: [&str; 6] = ["call", "execute", "explain", "show", "table", "values"];
    let is_absent = |root: &str, column: &str| {
        let other = branches.iter().filter(|other| other.name == root);
        let statements = other.flat_map(Branch::statements).filter(|(field, _)| *field != "undo");
        let texts: Vec<_> = statements.map(|(_, it)| it.0.trim().to_lowercase()).collect();
        let may_give = |text: &String| {
            text.contains('*')
                || text.contains(&column.to_lowercase())
                || ANY_COLUMNS.iter().any(|word| text.starts_with(word))
        };
        column != "rows" && !texts.is_empty() && !texts.iter().any(may_give)
    };
    let mut named = Vec::new();
    for used in template::uses_in_definition(branch).unwrap_or_default() {
        named.extend(used.name.path.first().map(|it| (used.name.root.to_owned(), it.to_string())));
    }
    for condition in conditions::of(branch).flatten() {
        let reads = condition.expression.reads().iter();
        named.extend(reads.filter_map(|it| Some((it.root.clone(), it.path.first()?.clone()))));
    }
    let (root, column) = named.into_iter().find(|(root, column)| is_absent(root, column))?;
    let message = format!("it uses {root}.{column}, but no statement of {root} names that column");
    let better = "correct the name, or add the column to `RETURNING` or `SELECT`";
    Some(warning("no_such_column", Some(branch), message, better))
}

/// Whether a branch asks if a value is there before `field` uses it.
pub(super) fn is_asked_for(branch: &Branch, field: &str, root: &str, path: &[&str]) -> bool {
    let mut before =
        conditions::of(branch).flatten().filter(|it| field != "if" || it.field == "if");
    before.any(|condition| {
        let mut tests = condition.expression.reads().iter().filter(|read| read.is_test);
        tests.any(|read| read.root == root && read.path.iter().take(path.len()).eq(path))
    })
}
