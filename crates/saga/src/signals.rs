//! The signals of waits: their checks, which of them a wait accepts, and what undoes them.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use handfast_wire::{Branch, BranchKind, template::Name};

use crate::{Expression, Fault, Order, check::is_name, check_branch, quoted, template};

/// The most signals of a wait.
const SIGNALS_MAX: usize = 16;
/// What `accept` and `id` can read besides the input: the signal's name.
pub const SIGNAL: &str = "signal";
/// The same for its data.
pub const DATA: &str = "data";

/// Checks the names of a wait's signals, its `accept`, its `id` and its `undo`.
pub(crate) fn check(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: &str, cure: &str| Err(Fault::new("bad_wait", branch, detail, cure));
    let names = branch.signal_names();
    if branch.signal.is_some() && branch.signals.is_some() {
        return wrong("it has both `signal` and `signals`", "Put all names into `signals`.");
    }
    if !(1..=SIGNALS_MAX).contains(&names.len()) {
        let detail =
            format!("`signals` has {} names; the range is 1 to {SIGNALS_MAX}", names.len());
        return wrong(
            &detail,
            "Name the signals that end the wait. Similar ones can share a name.",
        );
    }
    for (at, name) in names.iter().enumerate() {
        if !is_name(name, "._-:") {
            let detail = format!("a signal cannot be called {:?}", quoted(name));
            return wrong(&detail, "Use 1 to 64 letters, digits and `. _ - :`.");
        }
        if names[..at].contains(name) {
            return wrong(&format!("`signals` has {name:?} twice"), "Leave one out.");
        }
    }
    if let Some(accept) = &branch.accept {
        let cure = "Write an expression in CEL, such as `data.status == 'paid'`.";
        check_expression(branch, ("accept", accept), Expression::compile(accept), cure)?;
    }
    if let Some(id) = &branch.id {
        let cure = "Write an expression in CEL, such as `data.charge`.";
        check_expression(branch, ("id", id), Expression::compile_value(id), cure)?;
    }
    check_undo(branch)
}

fn check_expression(
    branch: &Branch,
    (field, text): (&str, &str),
    compiled: Result<Arc<Expression>, String>,
    cure: &str,
) -> Result<(), Fault> {
    let checked = compiled.and_then(|expression| {
        let mut roots = expression.reads().iter().map(|read| &*read.root);
        let is_known = roots.all(|root| [SIGNAL, DATA, Name::INPUT].contains(&root));
        match is_known && !expression.is_about_steps() {
            true => Ok(()),
            false => Err("it can read `signal`, `data` and `input`".into()),
        }
    });
    checked.map_err(|why| {
        Fault::new("bad_expression", branch, format!("`{field}`, {:?}, {why}", quoted(text)), cure)
    })
}

fn check_undo(wait: &Branch) -> Result<(), Fault> {
    let Some(delivery) = undo_of(wait) else { return Ok(()) };
    let wrong = |detail: &str, cure: &str| Err(Fault::new("bad_wait", wait, detail, cure));
    if wait.id.is_none() {
        let cure = "Name the field that tells two signals apart, such as `id: data.charge`.";
        return wrong("it has an `undo`, but no `id`, so a repeat could be undone again", cure);
    }
    if wait.resource.is_empty() {
        return wrong("it has an `undo`, but no `resource`", "Name the resource that gets it.");
    }
    let uses = template::uses_in_definition(&delivery).unwrap_or_default();
    let is_known = |root| [Name::INPUT, template::GID, &wait.name].contains(&root);
    if let Some(other) = uses.iter().find(|used| !is_known(used.name.root)) {
        let detail =
            format!("`undo` uses {{{{{}}}}}, but a signal can come before that", other.name);
        return wrong(&detail, "Use the input, the gid, and the wait's own output.");
    }
    check_branch(&delivery)
}

/// The delivery that makes the `undo` of a wait. It is no compensation, because no call has come
/// before it, and a barrier would skip it as one.
pub fn undo_of(wait: &Branch) -> Option<Branch> {
    let mut call = wait.undo.clone().filter(|_| wait.wait)?;
    let message = call.message.take().map(|message| *message);
    Some(Branch {
        name: wait.name.clone(),
        resource: wait.resource.clone(),
        kind: Some(BranchKind::Deliver),
        act: message.is_none().then_some(call),
        message,
        retry: wait.undo_retry,
        ..Branch::default()
    })
}

/// Checks a wait against the earlier ones that share a signal with it. A repeated signal cannot be
/// told from a new one, so it counts once, for all of them.
pub(crate) fn check_among(branches: &[Branch], order: &Order, index: usize) -> Result<(), Fault> {
    let branch = &branches[index];
    for (at, other) in branches[..index].iter().enumerate() {
        let mut names = branch.signal_names().iter();
        let Some(signal) = names.find(|name| other.signal_names().contains(name)) else { continue };
        let may_end_without = |first: &Branch| {
            first.on_timeout == Some(handfast_wire::OnTimeout::Continue)
                || first.only_if.is_some()
                || first.signal_names().len() > 1
        };
        let cure = match (order.is_before(at, index), order.is_before(index, at)) {
            (false, false) => "Let one of them come after the other.",
            _ if other.accept != branch.accept => "Give both the same `accept`.",
            _ if other.id.as_ref().zip(branch.id.as_ref()).is_some_and(|(a, b)| a != b) => {
                "Give both the same `id`."
            }
            (true, _) if may_end_without(other) => continue,
            (_, true) if may_end_without(branch) => continue,
            _ => {
                "A signal counts once, and would end both. Give each wait a signal of its own, or \
                 the first a timeout with `on_timeout: continue`."
            }
        };
        let detail = format!("{} waits for the signal {signal:?}, too", other.name);
        return Err(Fault::new("bad_wait", branch, detail, cure));
    }
    Ok(())
}

/// Whether a wait with this `accept` takes a signal. `data` and `input` are JSON.
///
/// # Errors
/// Why the expression is neither true nor false.
pub fn accepts(accept: &str, signal: &str, data: &str, input: &str) -> Result<bool, String> {
    accepts_with(accept, (signal, data), input, false)
}

/// As [`accepts`], with the choice to compare texts that are amounts as any other texts.
///
/// # Errors
/// As for [`accepts`].
pub fn accepts_with(
    accept: &str,
    (signal, data): (&str, &str),
    input: &str,
    takes_amounts_as_texts: bool,
) -> Result<bool, String> {
    let (expression, name) = (Expression::compile(accept)?, serde_json::Value::from(signal));
    let name = name.to_string();
    let mut values = vec![(SIGNAL, &*name), (DATA, data)];
    values.extend(takes_amounts_as_texts.then_some((crate::AMOUNTS_AS_TEXTS, "")));
    // Values of other people's services reach a library here.
    let value = catch_unwind(AssertUnwindSafe(|| expression.evaluate(input, &values)));
    value.unwrap_or_else(|_| Err("the evaluator has failed".into()))
}
