//! The values that templates can use: those with a name, and those of expressions.

use std::{
    borrow::Cow,
    panic::{AssertUnwindSafe, catch_unwind},
};

use handfast_core::vote::Proof;
use handfast_participants::template_value::OFFSETS;
use handfast_saga::{ABSENT_FIELDS, Expression, template::Placeholder};
use handfast_wire::template::Name;
use serde_json::value::RawValue;

use super::{Fields, TemplateError, shorten};

/// The values that templates can use.
pub(super) struct Values<'a> {
    /// JSON; empty if there is none.
    pub(super) input: &'a str,
    /// The outputs as JSON, by the names of the branches; empty if there is none.
    pub(super) outputs: &'a [(String, Proof)],
    /// Replaces the output of any other branch, if given.
    pub(super) unknown: Option<&'a RawValue>,
    pub(super) fields: Fields<'a>,
}

impl<'a> Values<'a> {
    pub(super) fn of(input: &'a str, outputs: &'a [(String, Proof)]) -> Self {
        Self { input, outputs, unknown: None, fields: Fields::default() }
    }

    /// With one digit in place of each output that does not exist yet.
    pub(super) fn foreseen(input: &'a str, outputs: &'a [(String, Proof)]) -> Self {
        let something = serde_json::from_str("0").expect("a digit is JSON");
        Self { unknown: Some(something), ..Self::of(input, outputs) }
    }

    /// The value of a placeholder; `None` if it is optional and missing.
    pub(super) fn value(
        &self,
        placeholder: Placeholder<'_>,
    ) -> Result<Option<Cow<'a, RawValue>>, TemplateError> {
        self.resolve(placeholder).map_err(|message| TemplateError::of(placeholder, message))
    }

    fn resolve(&self, placeholder: Placeholder<'_>) -> Result<Option<Cow<'a, RawValue>>, String> {
        let by_name = placeholder.name().map(|name| self.find(&name));
        if let Some(Ok(value)) = by_name {
            return Ok(Some(Cow::Borrowed(value)));
        }
        if let Some(name) = placeholder.optional_name() {
            return Ok(self.look_up(&name)?.map(Cow::Borrowed));
        }
        match placeholder.expression()? {
            Some(expression) => self.calculate(placeholder, &expression).map(Some),
            None => by_name.transpose().map(|value| value.map(Cow::Borrowed)),
        }
    }

    /// As [`Self::value`], within a text.
    pub(super) fn value_or_empty(
        &self,
        it: Placeholder<'_>,
    ) -> Result<Cow<'a, RawValue>, TemplateError> {
        let empty = || Cow::Borrowed(serde_json::from_str("\"\"").expect("this is JSON"));
        Ok(self.value(it)?.unwrap_or_else(empty))
    }

    fn calculate(
        &self,
        placeholder: Placeholder<'_>,
        expression: &Expression,
    ) -> Result<Cow<'a, RawValue>, String> {
        let outputs = Vec::from_iter(self.outputs.iter().map(|(name, it)| (&**name, &*it.0)));
        // Values of users reach a library here. Its panic would come again after every restart.
        let json = catch_unwind(AssertUnwindSafe(|| expression.json(self.input, &outputs)));
        let json = json.unwrap_or_else(|_| Err("the evaluator has failed".into()));
        match json.map_err(|why| format!("`{placeholder}` cannot be evaluated: {why}"))? {
            Some(json) => RawValue::from_string(json).map(Cow::Owned).map_err(|it| it.to_string()),
            None => self.unknown.map(Cow::Borrowed).ok_or_else(|| {
                format!("`{placeholder}` is missing: it needs a response that has not come")
            }),
        }
    }

    pub(super) fn find(&self, name: &Name<'_>) -> Result<&'a RawValue, String> {
        self.look_up(name)?.ok_or_else(|| format!("`{{{{{name}}}}}` is missing"))
    }

    /// The error for a value that was left out of an output.
    pub(super) fn not_kept(&self, name: &Name<'_>) -> Option<String> {
        self.look_up(name).err()
    }

    /// `None` if the value is known not to exist.
    fn look_up(&self, name: &Name<'_>) -> Result<Option<&'a RawValue>, String> {
        let text = match name.root {
            Name::INPUT => self.input,
            branch => {
                let output = self.outputs.iter().find(|(of, _)| of == branch);
                match (output, self.unknown) {
                    (None, Some(something)) => return Ok(Some(something)),
                    (output, _) => output.map_or("", |(_, output)| output.0.as_str()),
                }
            }
        };
        let Some((text, path)) = self.fields.skip_long(text, &name.path) else { return Ok(None) };
        let Some(whole) = self.fields.whole(text) else { return Ok(None) };
        let step = |at, part: &&'_ str| self.fields.get(at, part).ok_or((at, part.to_string()));
        match path.iter().try_fold(whole, step) {
            Err((object, field)) if self.is_known_absent(object, &field) => Ok(None),
            Ok(last) | Err((last, _)) if shorten::is_partial(last) => Err(shorten::not_kept(name)),
            value => Ok(value.ok()),
        }
    }

    /// Whether an object that is kept in part never had a field.
    fn is_known_absent(&self, object: &'a RawValue, field: &str) -> bool {
        let names = self.fields.get(object, ABSENT_FIELDS).map(RawValue::get);
        let names = names.and_then(|names| serde_json::from_str::<Vec<String>>(names).ok());
        names.is_some_and(|names| names.iter().any(|name| name == field))
    }

    /// The UTC offset of a value in rows, if it is known; `None` if its column is no `TIMESTAMP`.
    pub(super) fn offset(&self, name: &Name<'_>) -> Option<Option<String>> {
        let (row, column) = match name.path[..] {
            [column] => ("0", column),
            ["rows", row, column] => (row, column),
            _ => return None,
        };
        let offsets = self.find(&Name { root: name.root, path: vec![OFFSETS, column] }).ok()?;
        let offset = self.fields.get(offsets, row);
        Some(offset.and_then(|offset| serde_json::from_str(offset.get()).ok()))
    }
}
