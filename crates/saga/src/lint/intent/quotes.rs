//! Finds values that stand within a syntax which the definition does not declare.

use std::collections::BTreeMap;

use handfast_wire::{Branch, SagaFinding};
use serde_json::Value;

use crate::{
    fields::calls,
    lint::refusal,
    messages_of,
    template::{self, BodyType, EmbeddedJson, FormFields, Placeholder, Segment, is_graphql},
};

/// A branch's texts with their fields, but for those whose syntax is known.
fn undeclared_texts(branch: &Branch) -> impl Iterator<Item = (&'static str, Vec<Segment<'_>>)> {
    let of_calls = calls(branch).map(|(_, call)| (&call.headers, &call.body));
    let of_messages = messages_of(branch).map(|(_, message)| (&message.headers, &message.data));
    let mut exempt = Vec::new();
    for (headers, body) in of_calls.chain(of_messages) {
        // The quotes of an entity tag or a file name are HTTP's own.
        exempt
            .extend(headers.values().map(String::as_str).filter(|it| !it.starts_with(['{', '['])));
        let text = body.as_ref().and_then(Value::as_str);
        exempt.extend(text.filter(|text| has_declared_syntax(headers, text)));
    }
    let texts = template::texts(branch).into_iter().filter(move |(_, it)| !exempt.contains(it));
    texts.filter_map(|(field, text)| Some((field, template::segments(text).ok()?)))
}

fn has_declared_syntax(headers: &BTreeMap<String, String>, body: &str) -> bool {
    let header = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    match header.map(|(_, content_type)| BodyType::of(content_type)) {
        Some(BodyType::Plain | BodyType::Unknown | BodyType::Form) => false,
        Some(_) => true,
        // The resource may declare XML, for which neither cure is right.
        None => body.trim_start().starts_with('<'),
    }
}

/// A text with the signs that a URL may write as escapes.
fn with_signs(text: &str) -> String {
    let signs = [
        ("%20", " "),
        ("%27", "'"),
        ("%28", "("),
        ("%5B", "["),
        ("%5D", "]"),
        ("%7B", "{"),
        ("%7D", "}"),
    ];
    signs.iter().fold(text.into(), |text: String, (escape, sign)| text.replace(escape, sign))
}

/// The template that gives a value to a function, and is optional if the value's is.
fn call_of(function: &str, value: Placeholder<'_>) -> String {
    let name = crate::quoted(value.0.trim_end_matches('?'));
    format!("`{{{{{function}({name}){}}}}}`", if value.is_optional() { "?" } else { "" })
}

pub(super) fn value_between_quotes(branch: &Branch) -> Option<SagaFinding> {
    undeclared_texts(branch).find_map(|(field, segments)| {
        let (value, function, fact) = match first_between_double_quotes(&segments) {
            Some(value) => (
                value,
                "json",
                "quotes, and is escaped only if the text looks like JSON or a query",
            ),
            None => (
                first_between_single_quotes(&segments)?,
                "singleQuoted",
                "single quotes, and a quote in it, as in O'Neil, is not escaped",
            ),
        };
        let message = format!("in `{field}`, {value} stands between {fact}");
        let better = format!(
            "in a text for people, write {}; in a query or other code, write {} in place of the \
             whole quoted string, and join its parts there, as in `{function}('Hi ' + x)`",
            call_of("raw", value),
            call_of(function, value)
        );
        Some(refusal("value_between_quotes", Some(branch), message, better))
    })
}

fn first_between_double_quotes<'t>(segments: &[Segment<'t>]) -> Option<Placeholder<'t>> {
    let (mut quotes, mut within) = (0, None);
    for segment in segments {
        match *segment {
            Segment::Text(text) => {
                let more = text.matches('"').count() - text.matches("\\\"").count()
                    + text.matches("%22").count();
                if more > 0 && within.is_some() {
                    return within;
                }
                quotes += more;
            }
            Segment::Value(value) if quotes % 2 == 1 && !value.is_raw() => {
                within = within.or(Some(value));
            }
            Segment::Value(_) => {}
        }
    }
    None
}

/// An apostrophe, as in `it's` and `{{name}}'s`, follows a word, and so begins no string. But in
/// OData's `guid'{{id}}'`, a value follows it at once.
fn first_between_single_quotes<'t>(segments: &[Segment<'t>]) -> Option<Placeholder<'t>> {
    let (mut is_open, mut follows_word, mut within) = (false, false, None);
    for segment in segments {
        let text = match *segment {
            Segment::Text(text) => with_signs(text),
            Segment::Value(value) => {
                within = within.or(Some(value).filter(|it| is_open && !it.is_raw()));
                follows_word = true;
                continue;
            }
        };
        for (at, letter) in text.char_indices() {
            let is_in_word =
                follows_word && text[at..].chars().nth(1).is_some_and(char::is_alphabetic);
            if letter == '\'' && is_in_word {
                continue;
            }
            if letter == '\'' && is_open && within.is_some() {
                return within;
            }
            if letter == '\'' {
                is_open = !is_open && (!follows_word || at + 1 == text.len());
            }
            follows_word = letter.is_alphanumeric();
        }
    }
    None
}

/// A value outside of quotes, whose writing depends on whether the text around it looks like JSON,
/// GraphQL or a list.
pub(super) fn value_in_syntax(branch: &Branch) -> Option<SagaFinding> {
    undeclared_texts(branch).find_map(|(field, segments)| {
        let value = first_in_syntax(&segments)?;
        let message =
            format!("in `{field}`, {value} stands in a text that looks like JSON or GraphQL");
        let better = format!(
            "write {} to insert it as JSON, or {} to insert the text unchanged",
            call_of("json", value),
            call_of("raw", value)
        );
        Some(refusal("value_in_guessed_syntax", Some(branch), message, better))
    })
}

fn first_in_syntax<'t>(segments: &[Segment<'t>]) -> Option<Placeholder<'t>> {
    let literal = |segment: &Segment<'t>| match *segment {
        Segment::Text(text) => text,
        Segment::Value(_) => "",
    };
    let whole: String = segments.iter().map(literal).collect();
    let decoded = with_signs(&whole);
    let query = decoded.split_once("query=").map_or(&*decoded, |(_, query)| query);
    let is_list = whole.trim_start().starts_with('[')
        && segments.last().map(literal).is_some_and(|last| last.trim_end().ends_with(']'))
        && !whole.contains(char::is_alphabetic);
    let is_guessed_throughout = is_list || is_graphql(query);
    let (mut json, mut fields) = (EmbeddedJson::default(), FormFields::default());
    let mut open_brackets = 0;
    for segment in segments {
        let text = with_signs(literal(segment));
        open_brackets += text.matches(['[', '{']).count().cast_signed();
        open_brackets -= text.matches([']', '}']).count().cast_signed();
        json.read(literal(segment));
        fields.read(literal(segment));
        if let Segment::Value(value) = *segment
            && (is_guessed_throughout
                || open_brackets > 0 && (json.is_open() || fields.open_json().is_some()))
            && !matches!(value.expression(), Ok(Some(it)) if it.states_its_form())
        {
            return Some(value);
        }
    }
    None
}
