//! Resolves one placeholder of a template to a JSON value: it looks up a name such as `input.id` in
//! the input or a step's output, or evaluates an expression.
//!
//! The other files of this folder write these values into paths, headers and bodies. A value that
//! was left out of a shortened output is an error here, so that it is never taken for one that does
//! not exist.

use std::{
    borrow::Cow,
    panic::{AssertUnwindSafe, catch_unwind},
};

use handfast_core::vote::Proof;
use handfast_participants::template_value::OFFSETS;
use handfast_saga::{
    ABSENT_FIELDS, Expression,
    template::{Calculated, Placeholder, TemplateOptions, without_exponent},
};
use handfast_wire::template::Name;
use serde_json::value::RawValue;

use super::{Fields, Strictness, TemplateError, shorten};

/// The values that templates can use.
pub(super) struct Values<'a> {
    /// JSON; empty if there is none.
    pub(super) input: &'a str,
    /// The outputs as JSON, by the names of the branches; empty if there is none.
    pub(super) outputs: &'a [(String, Proof)],
    /// Replaces the output of any other branch, if given.
    pub(super) unknown: Option<&'a RawValue>,
    pub(super) strictness: Strictness,
    /// As in [`super::CallTerms`].
    pub(super) cannot_abort: bool,
    /// The `Content-Type` among the resource's headers.
    pub(super) resource_type: Option<&'a str>,
    pub(super) fields: Fields<'a>,
}

impl<'a> Values<'a> {
    pub(super) fn of(input: &'a str, outputs: &'a [(String, Proof)]) -> Self {
        let strictness = Strictness::among(outputs);
        let fields = Fields::default();
        Self {
            input,
            outputs,
            unknown: None,
            strictness,
            cannot_abort: false,
            resource_type: None,
            fields,
        }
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
            return self.kept_whole(placeholder, value);
        }
        let optional = placeholder.optional_name().map(|name| self.look_up(&name));
        if let Some(Ok(Some(value))) = optional {
            return self.kept_whole(placeholder, value);
        }
        let calculated = placeholder.expression()?.map(|it| self.calculate(placeholder, &it));
        let needs_output = match calculated.transpose()? {
            Some(Calculated::Json(json)) => {
                let value = RawValue::from_string(json).map_err(|why| why.to_string())?;
                return Ok(Some(Cow::Owned(value)));
            }
            Some(Calculated::NeedsOutput) => true,
            Some(_) => return Ok(None),
            None => false,
        };
        match (self.unknown.filter(|_| needs_output), optional, by_name) {
            (Some(something), ..) => Ok(Some(Cow::Borrowed(something))),
            (None, Some(absent), _) => absent.map(|_| None),
            (None, None, _) if placeholder.is_optional() => Ok(None),
            (None, None, Some(Err(missing))) => Err(missing),
            _ => Err(format!("`{placeholder}` is missing: it needs a response that has not come")),
        }
    }

    /// `for_each` may name a list whose items are kept in part, but a call must not send it.
    fn kept_whole(
        &self,
        placeholder: Placeholder<'_>,
        value: &'a RawValue,
    ) -> Result<Option<Cow<'a, RawValue>>, String> {
        if self.strictness == Strictness::Strict
            && value.get().starts_with('[')
            && let Some(name) = placeholder.optional_name().or(placeholder.name())
            && let Some(at) = self.partial_item_of(name.root)
            && self.fields.get(value, at).is_some_and(shorten::is_partial)
        {
            return Err(shorten::not_kept(&name));
        }
        Ok(Some(Cow::Borrowed(value)))
    }

    /// The position that [`shorten::partial_item`] has put among the outputs.
    fn partial_item_of(&self, branch: &str) -> Option<&'a str> {
        let is_wanted = |name: &str| name.strip_prefix(shorten::PARTIAL_ITEM) == Some(branch);
        self.outputs.iter().find(|(name, _)| is_wanted(name)).map(|(_, at)| at.0.as_str())
    }

    /// As [`Self::value`], within a text: a number has no exponent, and an optional value that is
    /// null counts as missing. In a run of the first release, an undo must write a value as its do
    /// did, so there both stay.
    pub(super) fn value_for_text(
        &self,
        it: Placeholder<'_>,
    ) -> Result<Option<Cow<'a, RawValue>>, TemplateError> {
        if self.strictness == Strictness::FirstRelease {
            return self.value(it);
        }
        let value = self.value(it)?.filter(|value| !it.is_optional() || value.get() != "null");
        let Some(value) = value else { return Ok(None) };
        let digits = without_exponent(value.get()).map_err(|why| TemplateError::unfit(it, why))?;
        let Cow::Owned(digits) = digits else { return Ok(Some(value)) };
        Ok(Some(Cow::Owned(RawValue::from_string(digits).expect("digits are JSON"))))
    }

    /// As [`Self::value_for_text`], with an empty text for a missing value.
    pub(super) fn value_or_empty(
        &self,
        it: Placeholder<'_>,
    ) -> Result<Cow<'a, RawValue>, TemplateError> {
        let empty = || Cow::Borrowed(serde_json::from_str("\"\"").expect("this is JSON"));
        Ok(self.value_for_text(it)?.unwrap_or_else(empty))
    }

    fn calculate(
        &self,
        placeholder: Placeholder<'_>,
        expression: &Expression,
    ) -> Result<Calculated, String> {
        let outputs = Vec::from_iter(self.outputs.iter().map(|(name, it)| (&**name, &*it.0)));
        let options = TemplateOptions {
            is_optional: placeholder.is_optional(),
            takes_amounts_as_texts: self.strictness != Strictness::Strict,
        };
        // Values of users reach a library here. Its panic would come again after every restart.
        catch_unwind(AssertUnwindSafe(|| expression.calculate(self.input, &outputs, options)))
            .unwrap_or_else(|_| Err("the evaluator has failed".into()))
            .map_err(|why| format!("`{placeholder}` cannot be evaluated: {why}"))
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
