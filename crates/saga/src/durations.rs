//! Durations with units, such as `deadline: 10m`. They become their `_ms` fields before anything
//! else looks at a request, so both forms are the same request.

use handfast_wire::{BeginTransaction, Branch, SagaDefinition, duration_ms};
use serde_json::Value;

use crate::{Fault, WAIT_MS_MAX, begin::filled, foresee, quoted, template::uses_at_begin};

const CURE: &str = "Write a duration such as `30s`, `10m` or `3d`, or a template over the input.";
/// Stands for a duration that is not known yet, or never needed.
const SOME_MS: u64 = 1_000;

/// The name of a field, its text, and its milliseconds.
type Field<'a> = (&'static str, &'a mut Option<String>, &'a mut Option<u64>);

fn fields_of(branch: &mut Branch) -> impl Iterator<Item = Field<'_>> {
    let of_poll = branch.poll.iter_mut().flat_map(|poll| {
        let poll = &mut **poll;
        [
            ("poll.every", &mut poll.every, &mut poll.every_ms),
            ("poll.within", &mut poll.within, &mut poll.within_ms),
        ]
    });
    let own = [
        ("delay", &mut branch.delay, &mut branch.delay_ms),
        ("within", &mut branch.within, &mut branch.within_ms),
        ("reply_within", &mut branch.reply_within, &mut branch.reply_within_ms),
        ("statement_timeout", &mut branch.statement_timeout, &mut branch.statement_timeout_ms),
        ("lock_timeout", &mut branch.lock_timeout, &mut branch.lock_timeout_ms),
    ];
    own.into_iter().chain(of_poll)
}

/// Without an input, a template gives `unknown_ms`.
fn convert(field: Field<'_>, input: Option<&Value>, unknown_ms: u64) -> Result<(), String> {
    let (name, text, ms) = field;
    let Some(text) = text.take() else { return Ok(()) };
    if ms.is_some() {
        return Err(format!("`{name}` is given together with `{name}_ms`"));
    }
    let uses = uses_at_begin(name, &text, "durations are known before the first branch");
    let is_constant = uses.map_err(|why| format!("`{name}`: {why}"))?.is_empty();
    if input.is_none() && !is_constant {
        *ms = Some(unknown_ms);
        return Ok(());
    }
    let text = filled(&text, input.unwrap_or(&Value::Null), None);
    let text = text.map_err(|why| format!("`{name}` {why}"))?;
    *ms = Some(duration_ms(&text).map_err(|why| format!("`{name}`: {:?} {why}", quoted(&text)))?);
    Ok(())
}

fn fault(branch: &str, detail: String) -> Fault {
    Fault { code: "bad_time", branch: branch.into(), detail, cure: CURE.into() }
}

/// Converts the durations of a branch. Without an input, those that need it get some value.
///
/// # Errors
/// A field is not a duration, or is given in both forms.
pub fn resolve_branch(branch: &mut Branch, input: Option<&Value>) -> Result<(), Fault> {
    if fields_of(branch).all(|(_, text, _)| text.is_none()) {
        return Ok(());
    }
    // A branch that is certainly skipped needs nothing of the input.
    let input = input.filter(|input| foresee(branch, &input.to_string()) != Ok(false));
    let converted = fields_of(branch).try_for_each(|field| convert(field, input, SOME_MS));
    converted.map_err(|why| fault(&branch.name, why))
}

/// Converts all durations of a request.
///
/// # Errors
/// As for [`resolve_branch`]. The fault's branch is empty for a field of the request itself.
pub fn resolve(request: &mut BeginTransaction) -> Result<(), Fault> {
    let input = Some(request.input.as_ref().unwrap_or(&Value::Null));
    for field in [
        ("timeout", &mut request.timeout, &mut request.timeout_ms),
        ("deadline", &mut request.deadline, &mut request.deadline_ms),
        ("lock_wait", &mut request.lock_wait, &mut request.lock_wait_ms),
    ] {
        convert(field, input, SOME_MS).map_err(|why| fault("", why))?;
    }
    request.branches.iter_mut().try_for_each(|branch| resolve_branch(branch, input))
}

/// Converts all durations of a definition, to check it without an input.
pub(crate) fn resolve_definition(definition: &mut SagaDefinition) -> Result<(), Fault> {
    for (field, unknown_ms) in [
        (("timeout", &mut definition.timeout, &mut definition.timeout_ms), SOME_MS),
        (("deadline", &mut definition.deadline, &mut definition.deadline_ms), WAIT_MS_MAX),
        (("lock_wait", &mut definition.lock_wait, &mut definition.lock_wait_ms), SOME_MS),
    ] {
        convert(field, None, unknown_ms).map_err(|why| fault("", why))?;
    }
    definition.branches.iter_mut().try_for_each(|branch| resolve_branch(branch, None))
}
