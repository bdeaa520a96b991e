//! Checks `on_overdue`.

use handfast_wire::{
    Message, OnOverdue, SagaFinding,
    template::{Name, Piece, pieces},
};
use serde_json::Value;

use super::{error, name, nearest, quoted};
use crate::Action;

pub(super) fn check(on_overdue: &OnOverdue) -> Option<SagaFinding> {
    match on_overdue {
        OnOverdue { run: Some(saga), resource: None, message: None } => {
            name("on_overdue.run", saga)
        }
        OnOverdue { run: None, resource: Some(_), message: Some(message) } => {
            shape(message).or_else(|| templates(message))
        }
        _ => wrong(
            "`on_overdue` needs either `run`, or `resource` and `message`",
            "Write `{run: SAGA}`, or `{resource: events, message: {type: TYPE, to: STREAM}}`.",
        ),
    }
}

fn wrong(message: &str, better: &str) -> Option<SagaFinding> {
    Some(error("bad_action", None, message.into(), better))
}

fn shape(message: &Message) -> Option<SagaFinding> {
    if message.kind.is_empty() && message.format != Some(handfast_wire::MessageFormat::Plain) {
        return wrong("`on_overdue.message.type` is empty", "Name what has happened.");
    }
    if message.to.as_ref().is_none_or(String::is_empty) || message.path.is_some() {
        let better = "Name the stream, topic, subject or queue in `to`.";
        return wrong("`on_overdue.message` needs `to`, and no `path`", better);
    }
    if message.correlationid.is_some() || message.causationid.is_some() {
        let better = "Leave it out. The node sets both, so that the message belongs to the run.";
        return wrong("`on_overdue.message` has a `correlationid` or `causationid`", better);
    }
    None
}

/// A mistake here would only show when the first run is overdue.
fn templates(message: &Message) -> Option<SagaFinding> {
    let to = message.to.as_deref().and_then(|to| template("to", to));
    let subject = || template("subject", message.subject.as_deref()?);
    template("type", &message.kind)
        .or(to)
        .or_else(subject)
        .or_else(|| template("key", message.key.as_deref()?))
        .or_else(|| message.headers.values().find_map(|value| template("headers", value)))
        .or_else(|| in_data(message.data.as_ref()?))
}

fn in_data(data: &Value) -> Option<SagaFinding> {
    match data {
        Value::String(text) => template("data", text),
        Value::Array(items) => items.iter().find_map(in_data),
        Value::Object(fields) => fields.values().find_map(in_data),
        _ => None,
    }
}

fn template(field: &str, text: &str) -> Option<SagaFinding> {
    let wrong = |why: String, better: &str| {
        Some(error("bad_template", None, format!("`on_overdue.message.{field}`: {why}"), better))
    };
    let all = format!("`input` has `{}`.", Action::FIELDS.join("`, `"));
    let pieces = match pieces(text) {
        Ok(pieces) => pieces,
        Err(why) => return wrong(why, &all),
    };
    let unknown = pieces.iter().find_map(|piece| match piece {
        Piece::Name(name) if !is_known(name) => Some(name),
        _ => None,
    })?;
    let mut parts = [unknown.root].into_iter().chain(unknown.path.iter().copied());
    let first = parts.find(|part| *part != Name::INPUT).unwrap_or_default();
    let meant = nearest(first, Action::FIELDS).and_then(|near| {
        let meant = Name { root: Name::INPUT, path: [near].into_iter().chain(parts).collect() };
        is_known(&meant).then(|| format!("Write `{{{{{meant}}}}}`."))
    });
    wrong(format!("there is no {}", quoted(&unknown.to_string())), &meant.unwrap_or(all))
}

fn is_known(Name { root, path }: &Name) -> bool {
    *root == Name::INPUT
        && match path[..] {
            [] | ["data", ..] => true,
            ["missing", place] => place.parse::<usize>().is_ok(),
            [field] => Action::FIELDS.contains(&field),
            _ => false,
        }
}
