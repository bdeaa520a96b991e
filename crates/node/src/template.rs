//! Fills the templates of calls, statements and events with outputs and input.
//!
//! An inserted value is not searched for templates again: an output that contains `{{…}}` stays as
//! it is. Values are copied from their JSON unchanged, so that no digit of a number is lost here.
//! Numbers that came through the API have already lost the digits that a 64-bit float does not
//! hold.

mod events;
mod fields;
mod put;
mod shorten;

use std::{borrow::Cow, collections::BTreeMap};

use handfast_core::{
    plan::Call,
    vote::Proof,
    work::{Param, Sql},
};
use handfast_participants::{
    http::{BODY_BYTES_MAX, content::is_json_type},
    service::check_call,
};
use handfast_saga::template::{is_key, strings_in};
use handfast_wire::template::{Name, Piece, pieces};
use serde_json::value::RawValue;

pub(crate) use self::{events::fill_events, shorten::shorten};
use self::{
    fields::Fields,
    put::{as_param, as_text, in_header, in_path, in_text},
};

/// Longest path or header. Servers refuse longer ones.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// The content type of a message.
pub(crate) const EVENT_TYPE: &str = "application/cloudevents+json";
/// Attributes of a CloudEvent that are texts and not empty (CloudEvents 1.0.2, section 3).
const EVENT_TEXTS: [&str; 4] = ["id", "source", "subject", "type"];

/// Fills in the templates of a call.
///
/// In a path, a value is percent-encoded. If a string of the body is nothing but one template, the
/// value itself replaces it; elsewhere a value is inserted as text. If the body is a JSON string,
/// but its content type is not JSON, the text of that string becomes the body.
///
/// # Errors
/// Says what is missing or does not fit. The call must not be made then.
pub(crate) fn render(
    call: &Call,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<Call, String> {
    Values::of(input, outputs).call(call)
}

/// Checks a call that is made later, with the input and the outputs that exist already. Outputs
/// that do not exist yet are assumed to fit.
///
/// # Errors
/// Says why the call could never be made.
pub(crate) fn check(call: &Call, input: &str, outputs: &[(String, Proof)]) -> Result<(), String> {
    let something = serde_json::from_str("0").expect("a digit is JSON");
    check_call(&Values { unknown: Some(something), ..Values::of(input, outputs) }.call(call)?)
}

/// Replaces the parameters that name a value. With `as_texts`, numbers and truth values become
/// texts, which PostgreSQL converts to the type that their place needs.
///
/// # Errors
/// Says what is missing. The statements must not be run then.
pub(crate) fn fill(
    sql: &mut Sql,
    input: &str,
    outputs: &[(String, Proof)],
    as_texts: bool,
) -> Result<(), String> {
    let values = Values::of(input, outputs);
    for param in sql.statements.iter_mut().flat_map(|statement| &mut statement.params) {
        let Param::Output(text) = param else { continue };
        let name = Name::parse(text).ok_or_else(|| format!("`{text}` is not a name"))?;
        let value = values.find(&name)?;
        *param = match as_param(value) {
            Param::Bool(_) | Param::Int(_) | Param::Real(_) if as_texts => {
                Param::Text(value.get().into())
            }
            param => param,
        };
    }
    Ok(())
}

fn has_template(text: &str) -> bool {
    text.contains("{{")
}

/// The values that templates can use.
struct Values<'a> {
    /// JSON; empty if there is none.
    input: &'a str,
    /// The outputs as JSON, by the names of the branches; empty if there is none.
    outputs: &'a [(String, Proof)],
    /// Replaces the output of any other branch, if given.
    unknown: Option<&'a RawValue>,
    fields: Fields<'a>,
}

impl<'a> Values<'a> {
    fn of(input: &'a str, outputs: &'a [(String, Proof)]) -> Self {
        Self { input, outputs, unknown: None, fields: Fields::default() }
    }

    fn call(&self, call: &Call) -> Result<Call, String> {
        let mut rendered = call.clone();
        if has_template(&call.path) {
            rendered.path = self.line(&call.path, in_path)?;
        }
        for (_, text) in rendered.headers.iter_mut().filter(|(_, text)| has_template(text)) {
            *text = self.line(text, in_header)?;
        }
        let mut headers = call.headers.iter();
        let media = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        match media.map(|(_, media)| media.as_str()) {
            Some(media) if call.body.starts_with('"') && !is_json_type(media) => {
                rendered.body = self.plain(&call.body, media)?;
            }
            _ if !has_template(&call.body) => {}
            Some(EVENT_TYPE) => rendered.body = self.event(&call.body)?,
            _ => rendered.body = self.body(&call.body)?,
        }
        Ok(rendered)
    }

    fn find(&self, name: &Name<'_>) -> Result<&'a RawValue, String> {
        let missing = || format!("`{{{{{name}}}}}` is missing");
        let text = match name.root {
            Name::INPUT => self.input,
            branch => {
                let output = self.outputs.iter().find(|(of, _)| of == branch);
                match (output, self.unknown) {
                    (None, Some(something)) => return Ok(something),
                    (output, _) => output.map_or("", |(_, output)| output.0.as_str()),
                }
            }
        };
        let whole = self.fields.whole(text).ok_or_else(missing)?;
        let value =
            name.path.iter().try_fold(whole, |at, part| self.fields.get(at, part).ok_or(at));
        match value {
            Ok(last) | Err(last) if shorten::is_partial(last) => Err(shorten::not_kept(name)),
            value => value.map_err(|_| missing()),
        }
    }

    /// Fills in a path or header. `put` writes a value into it, or says why the value does not fit.
    fn line(
        &self,
        line: &str,
        put: fn(&RawValue, &mut String) -> Result<(), &'static str>,
    ) -> Result<String, String> {
        let mut filled = String::new();
        for piece in pieces(line)? {
            match piece {
                Piece::Text(text) => filled += text,
                Piece::Name(name) => {
                    let value = self.find(&name)?;
                    put(value, &mut filled).map_err(|why| format!("`{{{{{name}}}}}` is {why}"))?;
                }
            }
            if filled.len() > LINE_BYTES_MAX {
                return Err(format!("what becomes of `{line}` exceeds {LINE_BYTES_MAX} bytes"));
            }
        }
        Ok(filled)
    }

    /// Fills in the strings of a JSON body. Everything else in it, keys too, stays as it is.
    fn body(&self, body: &str) -> Result<String, String> {
        let mut filled = String::with_capacity(2 * body.len());
        let mut rest = 0;
        for place in strings_in(body) {
            filled += &body[rest..place.start];
            rest = place.end;
            match &body[place.clone()] {
                string if has_template(string) && !is_key(body, &place) => {
                    self.string(string, &mut filled)?;
                }
                string => filled += string,
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        filled += &body[rest..];
        Ok(filled)
    }

    /// Fills in a body that is plain text, and returns it without quotes. A value that is the whole
    /// body is inserted unchanged. Any other value is escaped, so that it stays one value.
    fn plain(&self, body: &str, media: &str) -> Result<String, String> {
        let text: String =
            serde_json::from_str(body).map_err(|why| format!("the body is not JSON: {why}"))?;
        let pieces = pieces(&text)?;
        let is_alone = pieces.len() == 1;
        let mut filled = String::new();
        for piece in pieces {
            match piece {
                Piece::Text(plain) => filled += plain,
                Piece::Name(name) if is_alone => filled += &as_text(self.find(&name)?),
                Piece::Name(name) => in_text(&as_text(self.find(&name)?), media, &mut filled),
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(filled)
    }

    /// Fills in a CloudEvent, with texts where it must have texts.
    fn event(&self, body: &str) -> Result<String, String> {
        let attributes: BTreeMap<Cow<'_, str>, &RawValue> = match serde_json::from_str(body) {
            Ok(attributes) => attributes,
            Err(_) => return self.body(body),
        };
        let mut filled = String::from("{");
        for (name, value) in &attributes {
            if filled.len() > 1 {
                filled.push(',');
            }
            filled += &serde_json::to_string(name).expect("a text can be written as JSON");
            filled.push(':');
            match has_template(value.get()) && EVENT_TEXTS.contains(&&**name) {
                true => filled += &self.attribute(name, value)?,
                false => filled += &self.body(value.get())?,
            }
        }
        filled.push('}');
        if filled.len() > BODY_BYTES_MAX {
            return Err(too_long());
        }
        Ok(filled)
    }

    fn attribute(&self, name: &str, value: &RawValue) -> Result<String, String> {
        let put = |value: &RawValue, text: &mut String| match as_text(value) {
            _ if value.get() == "null" => Err("null, and stands in an event's attribute"),
            filled => {
                text.push_str(&filled);
                Ok(())
            }
        };
        let text = self.line(&as_text(value), put)?;
        if text.is_empty() {
            return Err(format!("the event's `{name}` is empty"));
        }
        Ok(serde_json::to_string(&text).expect("a text can be written as JSON"))
    }

    /// Fills in a string of the body, given with its quotes.
    fn string(&self, string: &str, filled: &mut String) -> Result<(), String> {
        let string: String =
            serde_json::from_str(string).map_err(|why| format!("the body is not JSON: {why}"))?;
        let pieces = pieces(&string)?;
        if let [Piece::Name(name)] = &pieces[..] {
            *filled += self.find(name)?.get();
            return Ok(());
        }
        let mut text = String::new();
        for piece in pieces {
            match piece {
                Piece::Text(plain) => text += plain,
                Piece::Name(name) => text += &as_text(self.find(&name)?),
            }
            if text.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        *filled += &serde_json::to_string(&text).expect("a text can be written as JSON");
        Ok(())
    }
}

fn too_long() -> String {
    format!("the body exceeds {BODY_BYTES_MAX} bytes")
}

#[cfg(test)]
mod tests {
    use handfast_core::work::Statement;

    use super::*;

    const INPUT: &str = r#"{"who": "Ann & Bob", "n": 7}"#;

    fn outputs() -> Vec<(String, Proof)> {
        let book = r#"{"id": "b/1", "at": 12345678901234567890123, "price": 10.50, "none": null,
            "list": [{"x": 1}, [true]], "text": "{{input.n}} \"\\\n", "empty": "", "dots": ".."}"#;
        [("book", book), ("plain", "\"yes\""), ("quiet", ""), ("odd", "{\"a\": ")]
            .map(|(branch, output)| (branch.into(), Proof(output.into())))
            .into()
    }

    fn path(text: &str) -> Result<String, String> {
        let call = Call { path: text.into(), ..Call::default() };
        render(&call, INPUT, &outputs()).map(|call| call.path)
    }

    fn header(text: &str) -> Result<String, String> {
        let call = Call { headers: vec![("x".into(), text.into())], ..Call::default() };
        render(&call, INPUT, &outputs()).map(|call| call.headers[0].1.clone())
    }

    fn body(text: &str) -> Result<String, String> {
        let call = Call { body: text.into(), ..Call::default() };
        render(&call, INPUT, &outputs()).map(|call| call.body)
    }

    fn params(names: &[&str]) -> Result<Vec<Param>, String> {
        let params = names.iter().map(|name| Param::Output((*name).into())).collect();
        let statements = vec![Statement { params, ..Statement::default() }];
        let mut sql = Sql { statements, ..Sql::default() };
        fill(&mut sql, INPUT, &outputs(), false).map(|()| sql.statements.remove(0).params)
    }

    #[test]
    fn what_has_no_template_stays_as_it_is() {
        let call = Call {
            method: "POST".into(),
            path: "/a b/{c}".into(),
            headers: vec![("x".into(), "}} {".into())],
            // Invalid JSON: a body without templates is not parsed.
            body: "{\"a\": \"".into(),
            key: 0,
        };
        assert_eq!(render(&call, "", &[]), Ok(call));
    }

    #[test]
    fn a_value_in_a_path_is_encoded_and_never_empty() {
        assert_eq!(path("/x/{{book.id}}/y").as_deref(), Ok("/x/b%2F1/y"));
        assert_eq!(
            path("/{{plain}}?who={{ input.who }}&n={{input.n}}").as_deref(),
            Ok("/yes?who=Ann%20%26%20Bob&n=7")
        );
        assert_eq!(path("/{{book.at}}").as_deref(), Ok("/12345678901234567890123"));
        assert_eq!(path("/{{book.list.0.x}}{{book.list.1.0}}").as_deref(), Ok("/1true"));
        for (text, why) in [
            ("/{{book.empty}}", "empty"),
            ("/{{book.none}}", "null"),
            ("/{{book.list}}", "list"),
            ("/{{book}}", "object"),
        ] {
            let said = path(text).unwrap_err();
            assert!(said.contains(why) && said.contains("path"), "{said}");
        }
        // A value cannot leave its segment of the path; the participant that sends the call refuses
        // `..`.
        assert_eq!(path("/{{book.dots}}").as_deref(), Ok("/.."));
    }

    #[test]
    fn a_header_holds_visible_text_only() {
        assert_eq!(header("for {{input.who}}").as_deref(), Ok("for Ann & Bob"));
        assert_eq!(header("{{book.list}}").as_deref(), Ok("[{\"x\": 1}, [true]]"));
        assert!(header("{{book.text}}").unwrap_err().contains("header"), "a line break");
    }

    #[test]
    fn a_body_gets_the_values_themselves() {
        for (text, becomes) in [
            (r#"{"id": "{{book.id}}"}"#, r#"{"id": "b/1"}"#),
            // No digit is lost, neither of values nor of the body.
            (
                r#"["{{book.at}}", 1.10, "{{book.price}}"]"#,
                "[12345678901234567890123, 1.10, 10.50]",
            ),
            (
                r#"{"z": "{{book.none}}", "a": "{{book.list}}"}"#,
                r#"{"z": null, "a": [{"x": 1}, [true]]}"#,
            ),
            (r#""{{plain}}""#, r#""yes""#),
            // In the middle of a text a value is text.
            (r#""room {{book.id}} for {{input.n}}""#, r#""room b/1 for 7""#),
            (r#"" {{book.at}}""#, r#"" 12345678901234567890123""#),
            // Filled in once.
            (r#""{{book.text}}""#, r#""{{input.n}} \"\\\n""#),
            (r#""-{{book.text}}""#, r#""-{{input.n}} \"\\\n""#),
            // Keys and escaped quotes.
            (r#"{"{{book.id}}" : "a\"{{input.n}}\\"}"#, r#"{"{{book.id}}" : "a\"7\\"}"#),
        ] {
            assert_eq!(body(text).as_deref(), Ok(becomes), "{text}");
        }
    }

    #[test]
    fn what_is_missing_is_named() {
        for name in [
            "book.nothing",
            "book.id.more",
            "book.list.2",
            "book.list.x",
            "nobody",
            "nobody.id",
            "quiet",
            "quiet.id",
            "odd",
            "input.nothing",
        ] {
            let why = format!("`{{{{{name}}}}}` is missing");
            let missing = Err(why.clone());
            assert_eq!(path(&format!("/{{{{{name}}}}}")), missing);
            assert_eq!(header(&format!("{{{{{name}}}}}")), missing);
            assert_eq!(body(&format!("\"{{{{{name}}}}}\"")), missing);
            assert_eq!(params(&[name]).unwrap_err(), why);
        }
        let call = Call { path: "/{{input}}".into(), ..Call::default() };
        assert_eq!(render(&call, "", &[]), Err("`{{input}}` is missing".into()));
    }

    #[test]
    fn what_is_no_template_is_an_error_and_no_panic() {
        for text in ["{{", "{{}}", "{{a", "{{a..b}}", "\"{{", "{{a}}\"", "\"\\", "\"{{\\", "{{é\"é"]
        {
            assert!(path(text).is_err() || !text.contains("{{"), "{text}");
            assert!(header(text).is_err() || !text.contains("{{"), "{text}");
            let _ = body(text);
        }
    }

    #[test]
    fn what_is_filled_in_is_bounded() {
        let long = [("a".to_owned(), Proof(format!("\"{}\"", "x".repeat(60_000))))];
        let call = |path: &str, body: String| Call { path: path.into(), body, ..Call::default() };
        let list = |each: &str| format!("[{}]", vec![each; 1_000].join(","));
        for (call, why) in [
            (call("/{{a}}", String::new()), "8192"),
            (call("/", list("\"{{a}}\"")), "1048576"),
            (call("/", list("\"-{{a}}\"")), "1048576"),
            (call("/", format!("\"{}\"", "{{a}}".repeat(1_000))), "1048576"),
        ] {
            let said = render(&call, "", &long).unwrap_err();
            assert!(said.contains(why), "{said}");
        }
    }

    #[test]
    fn a_large_input_is_read_once_however_often_it_is_named() {
        let keys: Vec<_> = (0..7_000).map(|i| format!("\"{i}\":1")).collect();
        let input = format!("{{\"a\":2,{}}}", keys.join(","));
        let body = format!("[{}]", vec!["\"{{input.a}}\""; 15_000].join(","));
        let call = Call { body, ..Call::default() };
        let start = std::time::Instant::now();
        assert!(render(&call, &input, &[]).unwrap().body.starts_with("[2,2,"));
        // It takes a minute if the input is parsed for each name.
        assert!(start.elapsed().as_secs() < 5, "{:?}", start.elapsed());
    }

    #[test]
    fn a_parameter_has_the_type_of_its_value() {
        let names = ["plain", "input.n", "book.none", "book.list.1.0", "book.at", "book.list.0"];
        let text = |text: &str| Param::Text(text.into());
        assert_eq!(
            params(&names).unwrap(),
            [
                text("yes"),
                Param::Int(7),
                Param::Null,
                Param::Bool(true),
                text("12345678901234567890123"),
                text("{\"x\": 1}"),
            ]
        );
        // A zero at the end of a price may mean something.
        assert_eq!(params(&["book.price"]).unwrap(), [text("10.50")]);
        let half = [("half".to_owned(), Proof("-0.5".into()))];
        let params = vec![Param::Output("half".into()), Param::Int(1)];
        let statements = vec![Statement { params, ..Statement::default() }];
        let mut sql = Sql { statements, ..Sql::default() };
        let as_text = &mut sql.clone();
        fill(&mut sql, "", &half, false).unwrap();
        assert_eq!(sql.statements[0].params, [Param::Real((-0.5).into()), Param::Int(1)]);
        fill(as_text, "", &half, true).unwrap();
        assert_eq!(as_text.statements[0].params, [text("-0.5"), Param::Int(1)]);
    }
}
