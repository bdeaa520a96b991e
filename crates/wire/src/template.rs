//! Templates: texts with `{{branch.field}}`, which is replaced by a value when the text is used.
//!
//! A quoted text in braces stands for itself, so `{{'{{'}}` writes two braces.

use std::borrow::Cow;

use serde_json::Value;

/// A part of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// Text that stays as it is. It may contain braces, and must not be split again.
    Text(&'a str),
    /// The name between `{{` and `}}`.
    Name(Name<'a>),
}

/// A name such as `book.room.id`: a branch or `input`, and the path to a value in it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name<'a> {
    /// The part before the first dot: a branch, or `input`.
    pub root: &'a str,
    /// The parts after it: names of fields, and positions in lists. Empty for the whole value.
    pub path: Vec<&'a str>,
}

impl<'a> Name<'a> {
    /// The name of the transaction's input.
    pub const INPUT: &'static str = "input";

    /// Parses `book.room.id`. Returns `None` if a part is empty, or contains white space, a control
    /// character or a brace.
    pub fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split('.');
        let root = parts.next()?;
        let path: Vec<_> = parts.collect();
        let odd = |c: char| c.is_whitespace() || c.is_control() || "{}".contains(c);
        let good = |part: &str| !part.is_empty() && !part.contains(odd);
        let all_good = good(root) && path.iter().all(|part| good(part));
        all_good.then_some(Self { root, path })
    }

    /// The value at this path in `whole`, which is the value of the root.
    pub fn value_in<'v>(&self, whole: &'v Value) -> Option<&'v Value> {
        self.path.iter().try_fold(whole, |value, part| match value {
            Value::Array(items) => items.get(part.parse::<usize>().ok()?),
            value => value.get(part),
        })
    }
}

impl std::fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.root)?;
        self.path.iter().try_for_each(|part| write!(f, ".{part}"))
    }
}

/// The name in a text that consists only of a name, such as `{{book.id}}`.
pub fn whole(text: &str) -> Option<Name<'_>> {
    Name::parse(text.strip_prefix("{{")?.strip_suffix("}}")?.trim())
}

/// Splits a text into its pieces, in order. A quoted text such as `{{'{{'}}` is a piece of text;
/// other empty texts are left out. Spaces around a name are ignored: `{{ book.id }}`.
///
/// # Errors
/// A description: a `{{` has no `}}`, or there is no valid name between them.
pub fn pieces(text: &str) -> Result<Vec<Piece<'_>>, String> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        if !before.is_empty() {
            pieces.push(Piece::Text(before));
        }
        if let Some((literal, after)) = literal(after) {
            pieces.push(Piece::Text(literal));
            rest = after;
            continue;
        }
        let (name, after) =
            after.split_once("}}").ok_or_else(|| format!("`{{{{` without `}}}}` in {text:?}"))?;
        let name = Name::parse(name.trim())
            .ok_or_else(|| format!("`{{{{{name}}}}}` in {text:?} is not a name"))?;
        pieces.push(Piece::Name(name));
        rest = after;
    }
    if !rest.is_empty() {
        pieces.push(Piece::Text(rest));
    }
    Ok(pieces)
}

/// The template that gives exactly this text.
pub fn escape(text: &str) -> String {
    text.replace("{{", "{{'{{'}}")
}

/// The text that a template gives, if it is valid and names no value.
pub fn constant(template: &str) -> Option<String> {
    let text = |piece| match piece {
        Piece::Text(text) => Some(text),
        Piece::Name(_) => None,
    };
    pieces(template).ok()?.into_iter().map(text).collect()
}

/// Replaces quoted braces, such as `{{'{{'}}`, and nothing else. This is for places where only a
/// whole string can be a template, so that any other text in braces is data.
pub fn unescape_braces(text: &str) -> Cow<'_, str> {
    let is_braces = |text: &str| !text.is_empty() && text.chars().all(|c| matches!(c, '{' | '}'));
    let (mut unescaped, mut copied, mut from) = (String::new(), 0, 0);
    while let Some(start) = text[from..].find("{{").map(|start| from + start) {
        from = start + 1;
        if let Some((braces, after)) = literal(&text[start + 2..]).filter(|it| is_braces(it.0)) {
            unescaped.extend([&text[copied..start], braces]);
            from = text.len() - after.len();
            copied = from;
        }
    }
    if copied == 0 { text.into() } else { (unescaped + &text[copied..]).into() }
}

/// Reads what follows `{{` as a quoted text and `}}`. Returns that text, and the rest.
fn literal(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    let quote = text.chars().next().filter(|first| matches!(first, '\'' | '"'))?;
    let (literal, after) = text[1..].split_once(quote)?;
    let after = after.trim_start().strip_prefix("}}")?;
    // In CEL, a backslash begins an escape sequence, and a string has only one line.
    (!literal.contains(['\\', '\n', '\r'])).then_some((literal, after))
}
