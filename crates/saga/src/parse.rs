//! Reads definitions and everything else that people and programs write as JSON or YAML. The API,
//! the command line and files all use it.

mod found;
mod scan;
mod typed;
mod value_reader;

pub use found::why_not;
pub use typed::texts_by_schema;

use std::{borrow::Cow, fmt};

use encoding_rs::{Encoding, UTF_8};
use handfast_schema::{SHOWN_MAX, shortened};
use serde::de::{DeserializeOwned, Error as _, IgnoredAny};
use serde_json::Value;
use serde_saphyr::{Location, alias_limits, budget, options};

/// The maximum number of values in a YAML text, including those that its aliases repeat.
const YAML_VALUES_MAX: usize = 100_000;
/// The maximum depth of a YAML text, counted in objects and lists.
const YAML_DEPTH_MAX: usize = 64;

/// The format of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// JSON.
    Json,
    /// YAML, which includes nearly all JSON.
    Yaml,
}

impl Format {
    /// The format that a text is probably meant to have: JSON if it begins with a quoted key,
    /// and does not go on with a key without quotes.
    pub fn of(text: &str) -> Self {
        let text = text.trim_start();
        let rest = text.strip_prefix('{').map(str::trim_start);
        match rest {
            Some("") => Self::Json,
            Some(_) if has_bare_key(text) => Self::Yaml,
            Some(rest) if rest.starts_with(['"', '}']) || is_text_in_yaml(rest) => Self::Json,
            None if is_text_in_yaml(text) => Self::Json,
            _ => Self::Yaml,
        }
    }
}

/// Whether the first thing in a text that is not JSON is a key as YAML writes it.
fn has_bare_key(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_err_and(|error| {
        let rest = rest(text, Some((error.line(), error.column())));
        let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || "_-.".contains(c));
        let value = after.trim_start().strip_prefix(':');
        rest.starts_with(char::is_alphabetic)
            && value.is_some_and(|it| it.is_empty() || it.starts_with([' ', '\t', '[', '{']))
    })
}

/// Why a text cannot be read, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// The format as which the text was read.
    pub read_as: Format,
    /// Whether the text breaks the rules of its format. Otherwise its content is not what is
    /// expected.
    pub is_malformed: bool,
    /// Line and column, both from 1; `None` if the parser did not report them.
    pub at: Option<(usize, usize)>,
    /// What is wrong there.
    pub why: String,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let read_as = match self.read_as {
            Format::Json => "JSON",
            Format::Yaml => "YAML",
        };
        match self.at {
            Some((line, column)) => {
                write!(f, "line {line}, column {column}: {} (read as {read_as})", self.why)
            }
            None => write!(f, "{} (read as {read_as})", self.why),
        }
    }
}

impl std::error::Error for Unreadable {}

/// Decodes a file or a body: UTF-8, or UTF-16 if it begins with a byte order mark.
///
/// # Errors
/// The text has another encoding.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    // UTF-16 without a byte order mark: in mostly ASCII text, every other byte is 0.
    let is_utf_16 = encoding == UTF_8 && bytes.iter().take(2).any(|byte| *byte == 0);
    match text {
        _ if is_utf_16 => Err("it is UTF-16, or not text: save it as UTF-8".into()),
        Some(text) => Ok(text),
        None => Err(format!("it is not {}: save it as UTF-8", encoding.name())),
    }
}

/// Reads a definition, a transaction or a branch from JSON or YAML. This checks only the form. See
/// [`validate`](crate::validate) for the content.
///
/// # Errors
/// The text is neither JSON nor YAML, or a field is unknown, missing or of another type.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Unreadable> {
    parse_as(text, Format::of(text))
}

/// As [`parse`], if it is known which format is meant. What is meant as JSON must be JSON: YAML
/// would read `1,200` as 1 and another key, and `NaN` as a text.
///
/// # Errors
/// As for [`parse`].
pub fn parse_as<T: DeserializeOwned>(text: &str, meant: Format) -> Result<T, Unreadable> {
    // YAML would accept JSON too, but would not report errors in the terms of JSON.
    match json(text) {
        Err(not_json) if not_json.is_malformed && meant == Format::Yaml => {}
        read => return read,
    }
    let misread = |(at, why)| {
        Err(Unreadable {
            read_as: Format::Yaml,
            is_malformed: true,
            at: Some(place(text, at)),
            why: shortened(why, SHOWN_MAX),
        })
    };
    scan::dropped_not(text).map_or(Ok(()), misread)?;
    let read = yaml(text)?;
    scan::misread_in_braces(text).map_or(Ok(()), misread)?;
    Ok(read)
}

/// Reads JSON that people write. It refuses what JSON parsers accept silently: a key that is there
/// twice, and a number that would be rounded.
///
/// # Errors
/// The text is not JSON, or not what is expected.
pub fn json<T: DeserializeOwned>(text: &str) -> Result<T, Unreadable> {
    read_json(text, scan::passed_over)
}

/// Whether a `serde_json::Value` keeps all of this well-formed JSON: each key, and each number with
/// the zeros at its end.
pub fn is_kept(text: &str) -> bool {
    scan::is_kept_as_written(text)
}

/// Whether each number of this well-formed JSON passes a test.
pub(crate) fn all_numbers(text: &str, test: fn(&str) -> bool) -> bool {
    scan::scan(text, test).is_none()
}

/// Reads JSON that programs send. It differs from [`json`] in that long numbers are rounded, which
/// [`digits`](crate::digits) reverses.
///
/// # Errors
/// As for [`json`].
pub fn request<T: DeserializeOwned>(text: &str) -> Result<T, Unreadable> {
    read_json(text, scan::key_twice)
}

/// Finds a mistake that the JSON parser accepts: its position in bytes, and its description.
type Scan = fn(&str) -> Option<(usize, String)>;

fn read_json<T: DeserializeOwned>(text: &str, scan: Scan) -> Result<T, Unreadable> {
    match serde_json::from_str(text) {
        Ok(read) => match scan_json(text, scan) {
            None => Ok(read),
            Some(mistake) => Err(mistake),
        },
        Err(error) => Err(explain_json(text, scan, &error, why_not::<T>)),
    }
}

fn scan_json(text: &str, scan: Scan) -> Option<Unreadable> {
    scan(text).map(|(at, why)| unreadable_json(false, place(text, at), why))
}

/// Explains the parser's error. It is not generic, so it is compiled once for all types.
fn explain_json(
    text: &str,
    scan: Scan,
    error: &serde_json::Error,
    why_not: fn(&Value, bool) -> Option<String>,
) -> Unreadable {
    match serde_json::from_str(text) {
        Ok(value) => scan_json(text, scan).unwrap_or_else(|| {
            let why = why_not(&value, false).unwrap_or_else(|| without_place(&error.to_string()));
            unreadable_json(false, (error.line(), error.column()), why)
        }),
        Err(error) => {
            let at = (error.line(), error.column());
            let why = match foreign(rest(text, Some(at))).or_else(|| comma_in_number(text, at)) {
                Some(why) => why.into(),
                None => without_place(&error.to_string()),
            };
            unreadable_json(true, at, why)
        }
    }
}

fn unreadable_json(is_malformed: bool, at: (usize, usize), why: String) -> Unreadable {
    Unreadable { read_as: Format::Json, is_malformed, at: Some(at), why: shortened(why, SHOWN_MAX) }
}

/// The line and column of a position in bytes.
fn place(text: &str, at: usize) -> (usize, usize) {
    let before = text[..at].rsplit('\n').next().unwrap_or_default();
    (text[..at].matches('\n').count() + 1, before.len() + 1)
}

/// A YAML text in which numbers and booleans are texts, as they are written.
fn written(text: &str) -> Option<Value> {
    document(&scan::typed_scalars_quoted(text)).ok()
}

fn yaml<T: DeserializeOwned>(text: &str) -> Result<T, Unreadable> {
    let text = &scan::long_numbers_quoted(text);
    document(text).or_else(|error| {
        let value = document::<Value>(text);
        let written = written(text).unwrap_or_default();
        let why = match value.as_ref().map(|value| found::read(value, &written, true)) {
            // It has JSON that is kept as text, which the reader of YAML cannot make.
            Ok(Ok(read)) => return Ok(read),
            Ok(Err(why)) => Some(why),
            Err(_) => None,
        };
        let at = error.location().filter(|at| *at != Location::UNKNOWN);
        let at = at.map(|at| (at.line() as usize, at.column() as usize));
        let mut lines = text.lines().skip(at.map_or(0, |(line, _)| line.saturating_sub(1)));
        let is_condition = at.and(lines.clone().next()).is_some_and(scan::has_condition);
        let is_bare = match at {
            Some(_) => lines.next().is_some_and(has_bare_braces),
            None => lines.any(has_bare_braces),
        };
        let hint = match (is_condition && value.is_err(), is_bare) {
            (_, true) => "; a text with `{{` needs quotes here".into(),
            (true, false) => format!("; {}", scan::QUOTE_IT),
            (false, false) => String::new(),
        };
        let why = match error.budget_breach() {
            Some(_) => {
                format!("it has more than {YAML_VALUES_MAX} values or {YAML_DEPTH_MAX} levels")
            }
            None => why.unwrap_or_else(|| match &error {
                serde_saphyr::Error::DuplicateMappingKey { key: Some(key), .. } => {
                    format!("the key `{key}` is there twice")
                }
                error => without_place(&error.to_string()),
            }),
        };
        let why = shortened(why, SHOWN_MAX) + &hint;
        Err(Unreadable { read_as: Format::Yaml, is_malformed: value.is_err(), at, why })
    })
}

/// Reads the only document of a YAML 1.2 text, in which `no` is a text. Empty documents beside it
/// are ignored.
fn document<T: DeserializeOwned>(text: &str) -> Result<T, serde_saphyr::Error> {
    let options = options! {
        budget: budget! {
            max_nodes: YAML_VALUES_MAX,
            max_depth: YAML_DEPTH_MAX,
        },
        alias_limits: alias_limits! { max_total_replayed_events: YAML_VALUES_MAX },
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        allow_numeric_underscores: false,
        lowercase_radix_prefixes_only: true,
        with_snippet: false,
    };
    let mut documents = serde_saphyr::from_multiple_with_options(text, options)?;
    match (documents.pop(), documents.len()) {
        (Some(only), 0) => Ok(only),
        (None, _) => Err(serde_saphyr::Error::custom("there is nothing in it")),
        (Some(_), others) => Err(serde_saphyr::Error::custom(format!(
            "there are {} documents; give one",
            others + 1
        ))),
    }
}

/// The text from a position to the end of its line.
fn rest(text: &str, at: Option<(usize, usize)>) -> &str {
    let Some((line, column)) = at else { return "" };
    let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    &line[line.floor_char_boundary(column.saturating_sub(1))..]
}

const CURLY: [char; 8] = ['“', '”', '„', '‟', '‘', '’', '«', '»'];

/// Whether a text continues with something that is wrong in JSON, but plain text in YAML.
fn is_text_in_yaml(rest: &str) -> bool {
    rest.starts_with(CURLY) || rest.starts_with("//") || rest.starts_with("/*")
}

/// Mistakes that people make in JSON because other languages allow them.
fn foreign(rest: &str) -> Option<&'static str> {
    let begins = |words: &[&str]| words.iter().any(|word| rest.starts_with(word));
    if rest.starts_with(CURLY) {
        return Some("a curly quote; JSON wants the straight one, \"");
    }
    if begins(&["//", "/*", "#"]) {
        return Some("a comment, which JSON does not have");
    }
    if begins(&["'"]) {
        return Some("a single quote; JSON wants the double one, \"");
    }
    if begins(&["NaN", "Infinity", "-Infinity", "None", "True", "False", "undefined"]) {
        return Some("not a JSON literal; JSON has `true`, `false`, `null` and finite numbers");
    }
    None
}

fn comma_in_number(text: &str, (line, column): (usize, usize)) -> Option<&'static str> {
    let line = text.lines().nth(line.checked_sub(1)?)?.as_bytes();
    let [before, b',', after] = line.get(column.checked_sub(3)?..column)? else { return None };
    (before.is_ascii_digit() && after.is_ascii_digit())
        .then_some("a comma in a number; JSON has a decimal point, and no thousands separator")
}

/// Whether a line has an unquoted `{{` where YAML reads it as the beginning of a map: at the
/// beginning of a value, or within `{ … }` or `[ … ]`.
fn has_bare_braces(line: &str) -> bool {
    let (mut quote, mut depth, mut before) = (None, 0_u32, ':');
    for (at, c) in line.char_indices() {
        let begins = matches!(before, ':' | ',' | '[' | '{' | '-');
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => continue,
            (None, '{') if line[at..].starts_with("{{") && (begins || depth > 0) => return true,
            (None, '\'' | '"') if begins => quote = Some(c),
            (None, '{' | '[') if begins => depth += 1,
            (None, '}' | ']') => depth = depth.saturating_sub(1),
            _ => {}
        }
        if !c.is_whitespace() {
            before = c;
        }
    }
    false
}

/// Removes the position, which the parser repeats at the end of its message.
fn without_place(said: &str) -> String {
    said.rsplit_once(" at line ").map_or(said, |(said, _)| said).into()
}
