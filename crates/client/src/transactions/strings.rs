//! Tells the programmer's templates from users' text.
//!
//! The API takes `&str` and JSON values, so a template value is a string too. Each of its `{{` is
//! followed by a random tag of this process, which no user can know. The tag is removed from every
//! request.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::OnceLock,
};

use serde_json::{Value, json};

use crate::{
    Error,
    template::{escape, whole},
    wire::{BeginTransaction, Branch, Call, Message, RawJson},
};

/// `{{` and the tag. It is made by the first template value.
static OPENING: OnceLock<String> = OnceLock::new();

/// A template value: text in which the node replaces `{{branch.field}}` and `{{input.field}}`.
/// Plain strings [arrive unchanged](crate::Builder::literal_strings). Pass it only text that you
/// have written, and put users' text beside the result:
///
/// ```
/// use handfast_client::{Call, path_segment, template};
///
/// # let (customer, note) = ("ann", "smile :-{{");
/// let path = format!("/of/{}/bookings/{}", path_segment(customer), template("{{book.id}}"));
/// let call = Call::post(&path).body(format!("{note} ({})", template("{{book.room}}")));
/// ```
///
/// As a whole SQL parameter, it stands for the value that it names. The result is valid only in
/// this process, and contains a secret of it: do not store it or show it to users.
pub fn template(text: &str) -> String {
    let opening = OPENING.get_or_init(|| {
        let [high, low] = [0, 1].map(|part| RandomState::new().hash_one(part));
        format!("{{{{{high:016x}{low:016x}")
    });
    text.replace("{{", opening)
}

/// Percent-encodes a user's text, so that it is one segment of a path or one value of a query.
pub fn path_segment(text: &str) -> String {
    crate::connection::link::escape(text)
}

/// The text with its template values as the node reads them.
pub(crate) fn untagged(text: String) -> String {
    match OPENING.get() {
        Some(opening) if text.contains(opening) => text.replace(opening, "{{"),
        _ => text,
    }
}

/// Whether the text contains a template value.
pub(crate) fn has_template(text: &str) -> bool {
    OPENING.get().is_some_and(|opening| text.contains(opening))
}

/// Turns each string into a template value that keeps its plain text, whatever [`Strings`] says.
pub(crate) fn make_literal(value: &mut Value) {
    for_each_text(value, &|text| {
        if text.contains("{{") {
            *text = template(&escaped(text));
        }
    });
}

/// Keys are left out, since they are never templates.
fn for_each_text(value: &mut Value, change: &dyn Fn(&mut String)) {
    match value {
        Value::String(text) => change(text),
        Value::Array(items) => items.iter_mut().for_each(|item| for_each_text(item, change)),
        Value::Object(fields) => fields.values_mut().for_each(|field| for_each_text(field, change)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// What plain strings mean in the requests of a client.
#[derive(Clone)]
pub(crate) struct Strings {
    pub are_literal: bool,
}

impl Strings {
    pub fn encode_transaction(&self, begin: &mut BeginTransaction) -> Result<(), Error> {
        if let Some(ask) = &mut begin.ask {
            self.encode_call(&mut ask.call);
        }
        begin.branches.iter_mut().try_for_each(|branch| self.encode_branch(branch))
    }

    /// Visits every place of a request's branch where the node reads templates.
    pub fn encode_branch(&self, branch: &mut Branch) -> Result<(), Error> {
        let Branch { name, sql, act, undo, attempt, confirm, cancel, .. } = branch;
        let mut statements: Vec<_> = sql.iter_mut().flatten().collect();
        for call in [act, undo, attempt, confirm, cancel].into_iter().flatten() {
            self.encode_call(call);
            statements.extend(call.sql.iter_mut().flatten());
        }
        for param in statements.into_iter().flat_map(|statement| &mut statement.1) {
            let refused = |why| Error::Setup(format!("an SQL parameter of `{name}` {why}"));
            self.encode_param(param).map_err(refused)?;
        }
        branch.message.iter_mut().for_each(|message| self.encode_message(message));
        branch.until.iter_mut().for_each(|until| self.encode_text(until));
        for event in branch.events.iter_mut().flatten() {
            self.encode_event_data(&mut event.data);
            self.encode_event_data(&mut event.metadata);
        }
        Ok(())
    }

    fn encode_call(&self, call: &mut Call) {
        self.encode_text(&mut call.call);
        call.headers.values_mut().for_each(|header| self.encode_text(header));
        call.body.iter_mut().for_each(|body| self.encode_value(body));
        call.message.iter_mut().for_each(|message| self.encode_message(message));
    }

    fn encode_message(&self, message: &mut Message) {
        let Message { kind, subject, data, path, to, correlationid, causationid, key, .. } =
            message;
        let texts = [subject, path, to, correlationid, causationid, key].into_iter().flatten();
        texts
            .chain([kind])
            .chain(message.headers.values_mut())
            .for_each(|text| self.encode_text(text));
        data.iter_mut().for_each(|data| self.encode_value(data));
    }

    fn encode_value(&self, value: &mut Value) {
        for_each_text(value, &|text| self.encode_text(text));
    }

    /// A parameter names a value as `{"output": …}`. The node refuses a string that looks like a
    /// template, unless it is given as `{"text": …}`.
    fn encode_param(&self, param: &mut Value) -> Result<(), &'static str> {
        if self.are_literal && param.get("output").is_some() {
            return Err("is `{\"output\": …}`, which a user's JSON could be too: write \
                        `template(\"{{branch.field}}\")`");
        }
        let Some(text) = param.as_str().filter(|text| text.contains("{{")) else { return Ok(()) };
        if parts(text).len() == 1 {
            if self.are_literal {
                *param = json!({ "text": text });
            }
            return Ok(());
        }
        let is_alone = matches!(parts(text)[..], ["", _]);
        let text = untagged(text.into());
        let name = whole(&text).filter(|_| is_alone);
        let name = name.ok_or("has a template beside other text: join them in the statement")?;
        *param = json!({ "output": name.to_string() });
        Ok(())
    }

    /// Works on the JSON text, so that numbers keep their digits. Keys are never templates, and
    /// only a whole string is one.
    fn encode_event_data(&self, data: &mut RawJson) {
        if !data.text().contains("{{") {
            return;
        }
        let (mut encoded, mut rest) = (String::new(), data.text());
        while let Some(start) = rest.find('"') {
            let (before, after) = rest.split_at(start + string_length(&rest[start..]));
            let text = serde_json::from_str::<String>(&before[start..]).ok();
            let is_key = after.trim_start().starts_with(':');
            match text.filter(|text| !is_key && text.contains("{{")) {
                Some(mut text) if self.are_literal || whole(&text).is_some() => {
                    self.encode_text(&mut text);
                    encoded.extend([&rest[..start], &Value::from(text).to_string()]);
                }
                _ => encoded += before,
            }
            rest = after;
        }
        if self.are_literal {
            *data = RawJson::try_from(encoded + rest).expect("strings were replaced by strings");
        }
    }

    fn encode_text(&self, text: &mut String) {
        if self.are_literal && text.contains("{{") {
            *text = escaped(text);
        }
    }
}

/// The parts of a text before, between and after the openings of its template values.
fn parts(text: &str) -> Vec<&str> {
    OPENING.get().map_or_else(|| vec![text], |opening| text.split(opening.as_str()).collect())
}

/// Escapes all that is not a template value.
fn escaped(text: &str) -> String {
    let mut parts = parts(text).into_iter();
    let mut escaped = escape(parts.next().unwrap_or_default());
    for part in parts {
        if escaped.ends_with('{') {
            // It would become a part of the opening.
            escaped.pop();
            escaped += "{{'{'}}";
        }
        escaped.extend(["{{", &escape(part)]);
    }
    escaped
}

/// The length of the JSON string at the start of `json`, with its quotes.
fn string_length(json: &str) -> usize {
    let mut is_escaped = false;
    let end = json.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(json.len(), |end| end + 2)
}
