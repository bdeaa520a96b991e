//! Splits a template into texts and placeholders.
//!
//! A name may contain nearly any character, so `{{order.price*3}}` is both a name and an
//! expression. The field of that name counts if it exists, so old templates keep their meaning.

use std::sync::Arc;

use handfast_wire::template::{Name, Piece, pieces};

use crate::{Expression, check::is_name, quoted};

/// The name of the run's gid, unless a branch has it.
pub const GID: &str = "gid";
/// With one of these, a name may be an expression. Fields often have a `-`.
const OPERATORS: [char; 13] = ['*', '/', '+', '%', '(', '[', '?', '<', '>', '=', '!', '&', '|'];

/// A part of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Segment<'a> {
    /// Text that stays as it is.
    Text(&'a str),
    /// What stands for a value.
    Value(Placeholder<'a>),
}

/// The text between `{{` and `}}`, without the spaces around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placeholder<'a>(pub &'a str);

impl<'a> Placeholder<'a> {
    /// The placeholder that is all of a text.
    pub fn whole(text: &'a str) -> Option<Self> {
        match text.starts_with("{{").then(|| segments(text))?.ok()?[..] {
            [Segment::Value(only)] => Some(only),
            _ => None,
        }
    }

    /// Its text as a name, which counts first.
    pub fn name(self) -> Option<Name<'a>> {
        Name::parse(self.0).filter(|name| is_name(name.root, "_-:"))
    }

    /// Whether its value may be missing, as that of `{{input.coupon?}}`.
    pub fn is_optional(self) -> bool {
        self.0.ends_with('?')
    }

    fn without_question_mark(self) -> Self {
        Self(self.0.strip_suffix('?').unwrap_or(self.0).trim_end())
    }

    /// The name in `{{input.coupon?}}`.
    pub fn optional_name(self) -> Option<Name<'a>> {
        self.is_optional().then(|| self.without_question_mark().name())?
    }

    /// Its text as an expression; `None` if it can only be a name.
    ///
    /// # Errors
    /// It is neither.
    pub fn expression(self) -> Result<Option<Arc<Expression>>, String> {
        let text = self.without_question_mark();
        if text.name().is_some() {
            let compile = || Expression::compile_value(text.0).ok();
            return Ok(text.0.contains(OPERATORS).then(compile).flatten());
        }
        let why = |why| format!("`{self}` is not a name, and as an expression: {why}");
        Expression::compile_value(text.0).map(Some).map_err(why)
    }

    /// As [`Self::expression`], but a text that is a name too stays one if the expression would
    /// read a value that does not exist: in `{{file.content/type}}`, `type` is no branch.
    pub(crate) fn meant_expression(
        self,
        exists: &dyn Fn(&str) -> bool,
    ) -> Result<Option<Arc<Expression>>, String> {
        let name = self.without_question_mark().name();
        let is_meant = |expression: &Arc<Expression>| {
            let Some(name) = &name else { return true };
            let mut roots = expression.reads().iter().map(|read| &*read.root);
            roots.all(|root| [name.root, Name::INPUT].contains(&root) || exists(root))
        };
        Ok(self.expression()?.filter(is_meant))
    }

    /// Whether parsing it may be costly.
    pub(crate) fn may_be_expression(self) -> bool {
        let text = self.without_question_mark();
        text.name().is_none() || text.0.contains(OPERATORS)
    }

    /// The input, the gid and the branches that it reads.
    pub fn roots(self) -> Vec<String> {
        match self.expression() {
            Ok(Some(expression)) => expression.reads().iter().map(|it| it.root.clone()).collect(),
            _ => Vec::from_iter(self.optional_name().or(self.name()).map(|it| it.root.into())),
        }
    }

    /// Whether it is `raw(x)`, which is not escaped for the text around it.
    pub fn is_raw(self) -> bool {
        matches!(self.expression(), Ok(Some(expression)) if expression.is_raw())
    }

    /// Whether it is `response(step).location`: a path, and not a value in one.
    pub fn is_location(self) -> bool {
        let step = self.0.strip_prefix("response(").and_then(|it| it.strip_suffix(").location"));
        step.is_some_and(|step| !step.contains(')'))
    }
}

impl std::fmt::Display for Placeholder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{{{{{}}}}}", quoted(self.0))
    }
}

/// Splits a template. A quoted text such as `{{'{{'}}` is a segment of text.
///
/// # Errors
/// A `{{` has no `}}`.
pub fn segments(text: &str) -> Result<Vec<Segment<'_>>, String> {
    let (mut segments, mut rest) = (Vec::new(), text);
    while let Some(start) = rest.find("{{") {
        segments.extend((start > 0).then(|| Segment::Text(&rest[..start])));
        let inner = &rest[start + 2..];
        let plain =
            inner.find("}}").filter(|end| Placeholder(inner[..*end].trim()).name().is_some());
        let end = plain.or_else(|| end_of_expression(inner));
        let end = end.ok_or_else(|| format!("`{{{{` without `}}}}` in {text:?}"))?;
        let literal = plain.is_none().then(|| pieces(&rest[start..start + end + 4]).ok()).flatten();
        segments.push(match literal.as_deref() {
            Some(&[Piece::Text(literal)]) => Segment::Text(literal),
            _ => Segment::Value(Placeholder(inner[..end].trim())),
        });
        rest = &inner[end + 2..];
    }
    segments.extend((!rest.is_empty()).then_some(Segment::Text(rest)));
    Ok(segments)
}

/// The placeholders of a template; none if it is not valid.
pub fn placeholders(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    segments(text).unwrap_or_default().into_iter().filter_map(|segment| match segment {
        Segment::Value(placeholder) => Some(placeholder),
        Segment::Text(_) => None,
    })
}

/// The position of the first `}}` that is neither in quotes nor the end of an object.
fn end_of_expression(text: &str) -> Option<usize> {
    let (mut quote, mut depth, mut bytes) = (None, 0_usize, text.bytes().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match (quote, byte) {
            (Some(_), b'\\') => _ = bytes.next(),
            (Some(open), _) => quote = Some(open).filter(|open| *open != byte),
            (None, b'\'' | b'"') => quote = Some(byte),
            (None, b'{') => depth += 1,
            (None, b'}') if depth == 0 && text[at..].starts_with("}}") => return Some(at),
            (None, b'}') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
    }
    None
}
