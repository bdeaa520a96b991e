//! The signals of waits: their checks, and which of them a wait accepts.

use std::panic::{AssertUnwindSafe, catch_unwind};

use handfast_wire::{Branch, template::Name};

use crate::{Expression, Fault, Order, check::is_name, quoted};

/// The most signals of a wait.
const SIGNALS_MAX: usize = 16;
/// What `accept` can read besides the input.
const SIGNAL: &str = "signal";
const DATA: &str = "data";

/// Checks the names of a wait's signals, and its `accept`.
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
    let Some(accept) = &branch.accept else { return Ok(()) };
    let checked = Expression::compile(accept).and_then(|expression| {
        let mut roots = expression.reads().iter().map(|read| &*read.root);
        let is_known = roots.all(|root| [SIGNAL, DATA, Name::INPUT].contains(&root));
        match is_known && !expression.is_about_steps() {
            true => Ok(()),
            false => Err("it can read `signal`, `data` and `input`".into()),
        }
    });
    checked.map_err(|why| {
        let detail = format!("`accept`, {:?}, {why}", quoted(accept));
        let cure = "Write an expression in CEL, such as `data.status == 'paid'`.";
        Fault::new("bad_expression", branch, detail, cure)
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
#[doc(hidden)]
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
