//! Deliveries that start a stored saga: `START /SAGA`.

use handfast_wire::{Branch, BranchKind, Call};
use serde_json::Value;

use crate::{Fault, fields::calls, order::kind, quoted, responses};

/// The method of a call that starts a saga.
pub const START: &str = "START";
/// The built-in resource that takes such calls.
pub const SAGAS: &str = "sagas";

/// The header with which an SDK names the route of a saga's functions.
const MARKED_ROUTE: &str = "handfast-marked-route";
const BODY_FIELDS: [&str; 4] = ["gid", "input", "version", "labels"];

/// The saga that a call starts, which is given as `METHOD PATH`.
pub fn started_saga(call: &str) -> Option<&str> {
    call.strip_prefix(START)?.strip_prefix(" /")
}

/// The saga that a branch starts.
pub fn saga_started_by(branch: &Branch) -> Option<&str> {
    started_saga(&branch.act.as_ref()?.call)
}

/// The template for the gid of the run that a branch starts.
pub fn gid_started_by(branch: &Branch) -> Option<&str> {
    saga_started_by(branch)?;
    branch.act.as_ref()?.body.as_ref()?.get("gid")?.as_str()
}

/// Checks the form of a branch, if it is a start.
pub(crate) fn check(branch: &Branch) -> Result<(), Fault> {
    let start = calls(branch).find_map(|(at, call)| Some((at, call, started_saga(&call.call)?)));
    let Some((field, call, saga)) = start else { return Ok(()) };
    if field != "do" || kind(branch) != BranchKind::Deliver {
        let detail = format!("`{field}` has `{START}`, which only the `do` of a delivery takes");
        let cure = "Say `kind: deliver`: nothing waits for the started run, or undoes it.";
        return Err(Fault::new("wrong_work", branch, detail, cure));
    }
    let unfit = [
        ("message", branch.message.is_some() || call.message.is_some()),
        ("sql", call.sql.is_some()),
        ("poll", branch.poll.is_some()),
        ("responses", responses::all_of(branch).next().is_some()),
        ("fence", branch.fence.is_some()),
    ];
    if let Some((field, _)) = unfit.iter().find(|(_, is_there)| *is_there) {
        let detail = format!("a branch with `{START}` takes no `{field}`");
        return Err(Fault::new("wrong_work", branch, detail, "Leave it out."));
    }
    check_call(saga, call).map_err(|why| {
        let cure = "Write `START /SAGA`, with a `body` that has `gid`, and may have `input`, \
                    `version` and `labels`.";
        Fault::new("bad_call", branch, format!("`do`: {why}"), cure)
    })
}

fn check_call(saga: &str, call: &Call) -> Result<(), String> {
    if saga.is_empty() || !saga.chars().all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c)) {
        return Err(format!("{:?} is not the constant name of a saga", quoted(saga)));
    }
    for (name, value) in &call.headers {
        if !name.eq_ignore_ascii_case(MARKED_ROUTE) || value.contains("{{") {
            return Err(format!("a start does not take the header {:?}", quoted(name)));
        }
    }
    let Some(Value::Object(body)) = &call.body else { return Err("`body` is no object".into()) };
    if let Some(other) = body.keys().find(|key| !BODY_FIELDS.contains(&key.as_str())) {
        return Err(format!("`body` has the unknown field {:?}", quoted(other)));
    }
    let given = |field: &str| body.get(field).filter(|value| !value.is_null());
    let is_version = |value: &Value| value.as_u64().is_some_and(|it| u32::try_from(it).is_ok());
    if !given("gid").is_some_and(Value::is_string) {
        Err("`body.gid` is missing or no text; it makes the start happen once".into())
    } else if !given("version").is_none_or(is_version) {
        Err("`body.version` is not a constant whole number".into())
    } else if !given("labels").is_none_or(|labels| labels.is_object() || labels.is_string()) {
        Err("`body.labels` is no object".into())
    } else {
        Ok(())
    }
}
