//! The names that branches use in their texts.

pub(crate) mod body;
mod segments;

use std::{ops::Range, sync::Arc};

use handfast_wire::{
    Branch, Call, EventCheck, KeyOp, Message, NewEvent, ReadEvents,
    template::{Name, whole},
};
use serde_json::Value;

pub use self::{
    body::{BodyType, BodyValue, EmbeddedJson, FormFields, TextBody, is_graphql, percent_encoded},
    segments::{GID, Placeholder, Segment, placeholders, segments},
};
use crate::{
    Expression, REASON, conditions,
    items::{INDEX, ITEM},
    messages::messages_of,
};
pub use crate::{
    expression::{Calculated, TemplateOptions},
    number_text::without_exponent,
};

/// The most templates of a branch that are more than a name. Each is parsed on a thread of its own.
const EXPRESSIONS_MAX: usize = 128;

/// A name that a branch uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use<'a> {
    /// The field of the branch in which it is used: `do`, `undo`, `sql` and so on.
    pub field: &'static str,
    /// The name.
    pub name: Name<'a>,
    /// Whether the value may be absent: it is optional, or an expression may ask for it first.
    pub is_optional: bool,
}

impl<'a> Use<'a> {
    /// A value that must exist.
    pub fn new(field: &'static str, name: Name<'a>) -> Self {
        Self { field, name, is_optional: false }
    }

    /// Whether the value is used only after the branch itself was called, so that it can be the
    /// branch's own output.
    pub fn comes_later(&self) -> bool {
        matches!(self.field, "undo" | "confirm" | "cancel" | "poll")
    }

    /// Whether a condition uses it. The value may be absent then, since a condition can ask whether
    /// it is there.
    pub fn is_condition(&self) -> bool {
        matches!(self.field, "if" | "require" | "for_each")
    }
}

/// The names that a branch of a request uses. Its texts for databases and shards, its order key,
/// and the names of streams and tags are not templates, because they may come from users. In the
/// data of events, only a string that is nothing but a name is one. Of conditions, these are
/// the outputs that they read, without the input.
///
/// # Errors
/// The field, and a description of the error.
pub fn uses(branch: &Branch) -> Result<Vec<Use<'_>>, (&'static str, String)> {
    uses_among(branch, &|_| false)
}

/// As [`uses`], with the names of the other branches. They tell that `{{input.prices[quote.sku]}}`
/// is more than a name.
///
/// # Errors
/// As for [`uses`].
pub fn uses_among<'a>(
    branch: &'a Branch,
    is_branch: &dyn Fn(&str) -> bool,
) -> Result<Vec<Use<'a>>, (&'static str, String)> {
    let mut all = Vec::new();
    for (field, text) in texts(branch) {
        segments(text).map_err(|why| (field, why))?;
        all.extend(placeholders(text).map(|placeholder| (field, placeholder)));
    }
    for (field, parameter) in parameters(branch) {
        if let Some(output) = parameter.get("output") {
            let odd = || (field, format!("the output {output} is not a name"));
            all.push((field, Placeholder(output.as_str().ok_or_else(odd)?)));
        }
    }
    let mut odd_names = Vec::new();
    for json in data_of_events(branch) {
        for (place, name) in names_in(json) {
            match placeholder_at(json, place) {
                Some(placeholder) => all.push(("events", placeholder)),
                None => odd_names.push(Use::new("events", name)),
            }
        }
    }
    let mut uses = uses_of(&all, &|root| has_own_value(branch, root) || is_branch(root))?;
    uses.extend(odd_names);
    if has_conditions(branch) {
        for it in conditions::of(branch).flatten() {
            let reads = read_by(it.field, it.text, &it.expression);
            uses.extend(reads.filter(|used| used.name.root != Name::INPUT));
        }
    }
    Ok(uses)
}

/// The expressions in the conditions and templates of a branch, with their fields.
pub fn expressions(branch: &Branch) -> Vec<(&'static str, Arc<Expression>)> {
    let texts = texts(branch);
    if texts.is_empty() && !has_conditions(branch) && branch.statements().next().is_none() {
        return Vec::new();
    }
    let in_texts =
        texts.into_iter().flat_map(|(field, text)| placeholders(text).map(move |it| (field, it)));
    let in_params = parameters(branch).filter_map(|(field, param)| {
        let named = || param.get("output")?.as_str().map(Placeholder);
        Some((field, named().or_else(|| Placeholder::whole(param.as_str()?))?))
    });
    let all = in_texts.chain(in_params).filter(|(_, it)| it.may_be_expression());
    let all = all.take(EXPRESSIONS_MAX);
    let all = all.filter_map(|(field, it)| Some((field, it.expression().ok()??)));
    conditions::of(branch).flatten().map(|it| (it.field, it.expression)).chain(all).collect()
}

fn has_conditions(branch: &Branch) -> bool {
    branch.only_if.is_some() || branch.require.is_some() || branch.for_each.is_some()
}

fn has_template(text: &str) -> bool {
    // In a short text, to look for one byte is several times as quick.
    text.contains('{') && text.contains("{{")
}

/// Whether a branch has a value of this name that is neither the input nor an output.
pub(crate) fn has_own_value(branch: &Branch, root: &str) -> bool {
    match root {
        ITEM | INDEX => branch.for_each.is_some(),
        REASON => branch.is_on_abort(),
        _ => root == GID,
    }
}

fn uses_of<'a>(
    all: &[(&'static str, Placeholder<'a>)],
    exists: &dyn Fn(&str) -> bool,
) -> Result<Vec<Use<'a>>, (&'static str, String)> {
    if let Some((field, _)) = all.iter().filter(|it| it.1.may_be_expression()).nth(EXPRESSIONS_MAX)
    {
        return Err((field, format!("a branch can have at most {EXPRESSIONS_MAX} expressions")));
    }
    let mut uses = Vec::new();
    for &(field, placeholder) in all {
        let expression = placeholder.meant_expression(exists).map_err(|why| (field, why))?;
        match (expression, placeholder.optional_name()) {
            (Some(expression), _) => uses.extend(read_by(field, placeholder.0, &expression)),
            (None, Some(name)) => uses.push(Use { field, name, is_optional: true }),
            (None, None) => uses.extend(placeholder.name().map(|name| Use::new(field, name))),
        }
    }
    Ok(uses)
}

/// The template that an SQL parameter of a definition is. Other text in braces is data, such as an
/// array for PostgreSQL.
pub(crate) fn of_parameter(parameter: &Value) -> Option<Placeholder<'_>> {
    Placeholder::whole(parameter.as_str()?).filter(|placeholder| !placeholder.roots().is_empty())
}

/// Finds a parameter of a step in a request that a definition would fill in. Returns its field.
pub fn parameter_like_template<'a>(
    branch: &'a Branch,
    branches: &[Branch],
) -> Option<(&'static str, Placeholder<'a>)> {
    let own = [ITEM, INDEX, REASON, GID].into_iter().filter(|root| has_own_value(branch, root));
    let roots = || own.clone().chain([Name::INPUT]).chain(branches.iter().map(|it| &*it.name));
    let of_steps = parameters(branch).filter(|(field, _)| *field != "sql");
    let wholes =
        of_steps.filter_map(|(field, it)| Some((field, Placeholder::whole(it.as_str()?)?)));
    // The SDKs do not mark a user's text with more braces as text.
    let alike = wholes.filter(|(_, it)| !it.0.contains(['{', '}']));
    let alike = alike.filter(|(_, it)| roots().any(|root| it.0.contains(root)));
    alike.take(EXPRESSIONS_MAX).find(|(_, it)| {
        let named = it.name().map(|name| name.root.to_owned());
        it.roots().into_iter().chain(named).any(|read| roots().any(|root| root == read))
    })
}

/// The parameters of all statements of a branch, with their fields.
fn parameters(branch: &Branch) -> impl Iterator<Item = (&'static str, &Value)> {
    let statements = branch.statements();
    statements.flat_map(|(field, statement)| statement.1.iter().map(move |param| (field, param)))
}

/// The values that an expression reads. A name borrows from its `text`, so its path ends before a
/// part that is written with escapes.
fn read_by<'a>(
    field: &'static str,
    text: &'a str,
    expression: &Expression,
) -> impl Iterator<Item = Use<'a>> {
    let written = move |part: &String| text.find(part).map(|at| &text[at..at + part.len()]);
    expression.reads().iter().filter_map(move |read| {
        let path = read.path.iter().map_while(written).collect();
        Some(Use { field, name: Name { root: written(&read.root)?, path }, is_optional: true })
    })
}

/// The data and metadata of the branch's events, as JSON.
fn data_of_events(branch: &Branch) -> impl Iterator<Item = &str> {
    let events = branch.events.iter().flatten();
    events.flat_map(|event| [event.data.text(), event.metadata.text()])
}

/// The strings of a JSON text that are nothing but a name, such as `"{{book.id}}"`, with their
/// places. The value replaces the string. Keys, and strings with escapes, are never names.
pub fn names_in(json: &str) -> impl Iterator<Item = (Range<usize>, Name<'_>)> {
    strings_in(json).filter_map(|place| {
        let text = json.get(place.start + 1..place.end - 1)?;
        let name = whole(text).filter(|_| !text.contains('\\') && !is_key(json, &place))?;
        Some((place, name))
    })
}

/// The template at a place that [`names_in`] gives; `None` if its root can be no branch.
pub fn placeholder_at(json: &str, place: Range<usize>) -> Option<Placeholder<'_>> {
    let placeholder = Placeholder::whole(&json[place.start + 1..place.end - 1])?;
    placeholder.optional_name().or(placeholder.name()).map(|_| placeholder)
}

/// The places of all strings in a JSON text, with their quotes.
pub fn strings_in(json: &str) -> impl Iterator<Item = Range<usize>> {
    let mut rest = 0;
    std::iter::from_fn(move || {
        let start = rest + json[rest..].find('"')?;
        rest = start + end_of_string(&json[start..]);
        Some(start..rest)
    })
}

/// Whether the string at this place is the key of a field.
pub fn is_key(json: &str, place: &Range<usize>) -> bool {
    json[place.end..].trim_start().starts_with(':')
}

/// The end of a string, after its second quote; the end of the text if there is none.
fn end_of_string(text: &str) -> usize {
    let mut is_escaped = false;
    let end = text.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(text.len(), |end| end + 2)
}

/// The names that a branch of a definition uses. Here parameters of SQL and the order key can be
/// templates too, because only the author has written them.
///
/// # Errors
/// As for [`uses`].
pub fn uses_in_definition(branch: &Branch) -> Result<Vec<Use<'_>>, (&'static str, String)> {
    uses_in_definition_among(branch, &[])
}

/// As [`uses_in_definition`], with all branches.
pub(crate) fn uses_in_definition_among<'a>(
    branch: &'a Branch,
    branches: &[Branch],
) -> Result<Vec<Use<'a>>, (&'static str, String)> {
    let exists =
        |root: &str| has_own_value(branch, root) || branches.iter().any(|other| other.name == root);
    let mut uses = uses_among(branch, &exists)?;
    let named = |(field, param)| Some((field, of_parameter(param)?));
    uses.extend(uses_of(&parameters(branch).filter_map(named).collect::<Vec<_>>(), &exists)?);
    for (field, text) in of_input(branch) {
        let why = match field {
            "order_key" => "the order is that of the decisions",
            _ => "streams, ids and tags are known before the first branch",
        };
        uses.extend(uses_at_begin(field, text, why).map_err(|why| (field, why))?);
    }
    Ok(uses)
}

/// The names in a text that is filled in when a run begins. `why_early` says why it is.
pub(crate) fn uses_at_begin<'a>(
    field: &'static str,
    text: &'a str,
    why_early: &str,
) -> Result<Vec<Use<'a>>, String> {
    segments(text)?;
    let all: Vec<_> = placeholders(text).map(|placeholder| (field, placeholder)).collect();
    let mut uses = uses_of(&all, &|root| root == GID).map_err(|(_, why)| why)?;
    uses.retain(|used| used.name.root != GID);
    match uses.iter().all(|used| used.name.root == Name::INPUT) {
        true => Ok(uses),
        false => Err(format!("{text:?} can name the input only: {why_early}")),
    }
}

/// The texts of a definition's branch that can use the input only, with their fields. They are
/// filled in when a run begins.
pub(crate) fn of_input(branch: &Branch) -> Vec<(&'static str, &str)> {
    let mut texts = Vec::new();
    texts.extend(branch.order_key.iter().map(|key| ("order_key", key)));
    for NewEvent { stream, id, tags, .. } in branch.events.iter().flatten() {
        texts.extend([stream].into_iter().chain(id).chain(tags).map(|text| ("events", text)));
    }
    for check in &branch.checks {
        match check {
            EventCheck::Stream(check) => texts.push(("checks", &check.stream)),
            EventCheck::Query(check) => {
                texts.extend(
                    check.query.iter().flat_map(|query| &query.tags).map(|t| ("checks", t)),
                );
            }
        }
    }
    if let Some(ReadEvents { stream, prefix, tags, query, .. }) = &branch.read {
        let tags = tags.iter().chain(query.iter().flat_map(|query| &query.tags));
        texts.extend(stream.iter().chain([prefix]).chain(tags).map(|text| ("read", text)));
    }
    texts.into_iter().map(|(field, text)| (field, text.as_str())).collect()
}

/// The same texts as [`of_input`] returns, to be changed.
pub(crate) fn of_input_mut(branch: &mut Branch) -> Vec<(&'static str, &mut String)> {
    let mut texts = Vec::new();
    texts.extend(branch.order_key.iter_mut().map(|key| ("order_key", key)));
    for NewEvent { stream, id, tags, .. } in branch.events.iter_mut().flatten() {
        texts.extend([stream].into_iter().chain(id).chain(tags).map(|text| ("events", text)));
    }
    for check in &mut branch.checks {
        match check {
            EventCheck::Stream(check) => texts.push(("checks", &mut check.stream)),
            EventCheck::Query(check) => {
                let tags = check.query.iter_mut().flat_map(|query| &mut query.tags);
                texts.extend(tags.map(|tag| ("checks", tag)));
            }
        }
    }
    if let Some(ReadEvents { stream, prefix, tags, query, .. }) = &mut branch.read {
        let tags = tags.iter_mut().chain(query.iter_mut().flat_map(|query| &mut query.tags));
        texts.extend(stream.iter_mut().chain([prefix]).chain(tags).map(|text| ("read", text)));
    }
    texts
}

/// Finds a text for a database or shard that uses the input or one of `branches` where no value is
/// inserted. It would be stored unchanged. Returns the field and a description.
pub fn stray(branch: &Branch, branches: &[Branch]) -> Option<(&'static str, String)> {
    let is_known = |root: &String| {
        root == Name::INPUT
            || has_own_value(branch, root)
            || branches.iter().any(|branch| branch.name == *root)
    };
    let names = |text: &&str| placeholders(text).any(|it| it.roots().iter().any(is_known));
    let mut texts = Vec::new();
    for (field, statement) in branch.statements() {
        texts.push((field, statement.0.as_str()));
        let params = statement.1.iter().filter(|param| of_parameter(param).is_none());
        texts.extend(params.filter_map(Value::as_str).map(|text| (field, text)));
        for list in statement.1.iter().filter(|param| param.is_array()) {
            strings(field, Some(list), &mut texts);
        }
    }
    if let Some((field, text)) = texts.into_iter().find(|(_, text)| names(text)) {
        let why = "a value can replace only a whole SQL parameter: give it as `{\"output\": \
                   \"input.name\"}`, and join texts in the statement";
        return Some((field, format!("{text:?} would be used literally; {why}")));
    }
    let in_events = data_of_events(branch).flat_map(|json| {
        let strings = strings_in(json).map(|place| &json[place]);
        strings.filter(|string| whole(string.trim_matches('"')).is_none())
    });
    if let Some(text) = in_events.into_iter().find(names) {
        let why = "a value can replace only a whole string that is a name: give it a field of \
                   its own, or calculate it in the `message` of a delivery to `events`";
        return Some(("events", format!("{text} would be stored literally; {why}")));
    }
    let of_keys = branch.keys.iter().flatten().flat_map(|op| match op {
        KeyOp::Get { key } | KeyOp::Delete { key } | KeyOp::Add { key, .. } => [Some(&**key), None],
        KeyOp::Put { key, value } | KeyOp::Expect { key, value } => [Some(&**key), value.as_str()],
    });
    let of_scans =
        branch.scans.iter().flat_map(|(_, scan)| [Some(&*scan.prefix), scan.after.as_deref()]);
    let text =
        of_keys.chain(of_scans).flatten().find(|text| whole(text).is_some() || names(text))?;
    Some((
        "keys",
        format!("{text:?} would be used literally: a shard's branch cannot refer to values"),
    ))
}

/// All texts of a branch that have templates.
pub(crate) fn texts(branch: &Branch) -> Vec<(&'static str, &str)> {
    let mut texts = Vec::new();
    let calls = [
        ("do", &branch.act),
        ("undo", &branch.undo),
        ("try", &branch.attempt),
        ("confirm", &branch.confirm),
        ("cancel", &branch.cancel),
    ];
    for (field, call) in calls {
        let Some(Call { call, headers, body, .. }) = call else { continue };
        if headers.is_empty() && body.is_none() && !has_template(call) {
            continue;
        }
        texts.push((field, call.as_str()));
        texts.extend(headers.values().map(|header| (field, header.as_str())));
        strings(field, body.as_ref(), &mut texts);
    }
    texts.extend(branch.poll.iter().filter_map(|poll| Some(("poll", poll.call.as_deref()?))));
    texts.extend(branch.until.as_deref().map(|until| ("until", until)));
    for (field, message) in messages_of(branch) {
        let Message { kind, subject, data, path, to, correlationid, causationid, key, .. } =
            message;
        let lines = [subject, path, to, correlationid, causationid, key].into_iter().flatten();
        let lines = lines.chain(message.headers.values());
        texts.extend([kind].into_iter().chain(lines).map(|line| (field, line.as_str())));
        strings(field, data.as_ref(), &mut texts);
    }
    texts.retain(|(_, text)| has_template(text));
    texts
}

/// Collects the strings of a JSON value. The parser has limited its depth.
fn strings<'a>(
    field: &'static str,
    value: Option<&'a Value>,
    texts: &mut Vec<(&'static str, &'a str)>,
) {
    match value {
        Some(Value::String(text)) => texts.push((field, text)),
        Some(Value::Array(list)) => list.iter().for_each(|v| strings(field, Some(v), texts)),
        Some(Value::Object(object)) => {
            object.values().for_each(|v| strings(field, Some(v), texts));
        }
        _ => {}
    }
}
