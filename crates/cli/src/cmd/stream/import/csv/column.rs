//! The type of a column: as an option or the schema says, or else as all of its values show.

use handfast_schema::Types;
use serde_json::Value;

use super::number;
use crate::args::{Decimal, Import};

/// What people and programs write where a number is missing.
const PLACEHOLDERS: [&str; 11] =
    ["na", "n/a", "n.a.", "nan", "none", "null", "\\n", "-", "–", "—", "?"];
/// Pairs of true and false. Only the first is recognised without a schema.
const BOOLEANS: [[&str; 2]; 5] =
    [["true", "false"], ["t", "f"], ["1", "0"], ["yes", "no"], ["y", "n"]];

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Unknown,
    Text,
    Number(Decimal),
    Boolean,
    Json,
}

pub struct Column {
    pub name: String,
    pub kind: Kind,
    /// The JSON for a cell without a value; `None` if the field is left out.
    empty: Option<&'static str>,
}

impl Column {
    pub fn new(name: &str, import: &Import, types: Option<&Types>, schema: Option<&Value>) -> Self {
        let is_in = |names: &[String]| names.iter().any(|one| one.trim() == name);
        // A schema does not cover personal data.
        let types = types.filter(|_| !is_in(&import.personal));
        let allows = |kind| types.is_none_or(|types| types.allows(&[name.into()], kind));
        let [text, number, boolean, object, array, null] =
            ["string", "number", "boolean", "object", "array", "null"].map(allows);
        let kind = match (text, number, boolean) {
            _ if is_in(&import.csv.text) => Kind::Text,
            _ if is_in(&import.csv.number) => Kind::Number(Decimal::Point),
            (true, false, false) => Kind::Text,
            (false, true, false) => Kind::Number(Decimal::Point),
            (false, false, true) => Kind::Boolean,
            (false, false, false) if object || array => Kind::Json,
            _ => Kind::Unknown,
        };
        let required = schema.and_then(|schema| schema["required"].as_array());
        let is_required = required.is_some_and(|names| names.iter().any(|one| one == name));
        let empty = if null { Some("null") } else { (text && is_required).then_some("\"\"") };
        Self { name: name.into(), kind, empty }
    }

    /// Settles the type. `given` is the option, and `of_file` is what the file's numbers show.
    pub fn decide(
        &mut self,
        survey: &Survey,
        given: Option<Decimal>,
        of_file: Option<Decimal>,
    ) -> Result<(), String> {
        let name = &self.name;
        let refused = |(line, text): &Example, why: &str, cure: &str| {
            Err(format!(
                "line {line}: `{name}` is {text:?}, {why}: {cure}, or keep the column as text \
                 with --text {name:?}"
            ))
        };
        if !matches!(self.kind, Kind::Unknown | Kind::Number(_)) {
            return Ok(());
        }
        if !survey.is_certain && !survey.is_mostly_numbers() {
            let is_boolean = survey.others > 0 && survey.booleans == survey.others + survey.numbers;
            self.kind = if is_boolean { Kind::Boolean } else { Kind::Text };
            return Ok(());
        }
        if let Some(other) = &survey.other {
            return refused(
                other,
                "in a column of numbers",
                "correct it, name it with --null if it means no value",
            );
        }
        let own = given.or(survey.shown);
        if let Some(spaced) = survey.spaced.as_ref().filter(|_| own.is_none() && !survey.is_certain)
        {
            return refused(
                spaced,
                "which may be a number or a code",
                &format!("give --number {name:?}"),
            );
        }
        let cure = "give --decimal point or --decimal comma";
        let decimal = match (own.or(of_file), &survey.ambiguous) {
            (None, Some(example)) => return refused(example, "which is ambiguous", cure),
            (decimal, _) => decimal.unwrap_or(Decimal::Point),
        };
        if let Some(misfit) = &survey.misfits[decimal as usize] {
            let mark = if decimal == Decimal::Point { "point" } else { "comma" };
            return refused(misfit, &format!("among numbers with a decimal {mark}"), "correct it");
        }
        self.kind = Kind::Number(decimal);
        Ok(())
    }

    /// The JSON of a cell; `None` if the field is left out.
    pub fn json(&self, text: Option<&str>) -> Result<Option<String>, String> {
        let text = text.filter(|text| self.kind == Kind::Text || !text.trim().is_empty());
        let Some(text) = text else { return Ok(self.empty.map(Into::into)) };
        let (json, wanted) = match self.kind {
            Kind::Number(decimal) => {
                (number::read(text, decimal, true).map(|it| it.json), "a number")
            }
            Kind::Boolean => (boolean(text, &BOOLEANS).map(|it| it.to_string()), "true or false"),
            Kind::Json => (serde_json::from_str::<Value>(text).ok().map(|_| text.into()), "JSON"),
            Kind::Text | Kind::Unknown => {
                // So spreadsheets are kept from taking a text for a number.
                let formula = text.strip_prefix("=\"").and_then(|it| it.strip_suffix('"'));
                let text = formula.filter(|inner| !inner.contains('"')).unwrap_or(text);
                return Ok(Some(Value::from(text).to_string()));
            }
        };
        json.map(Some).ok_or_else(|| format!("`{}` is {text:?}, and must be {wanted}", self.name))
    }
}

fn boolean(text: &str, pairs: &[[&str; 2]]) -> Option<bool> {
    let position =
        |pair: &[&str; 2]| pair.iter().position(|it| text.trim().eq_ignore_ascii_case(it));
    pairs.iter().find_map(position).map(|position| position == 0)
}

/// A line, and the value on it.
type Example = (u64, String);

/// What the values of a column look like. Each example is the first of its kind.
#[derive(Default)]
pub struct Survey {
    /// Whether the column is known to have numbers.
    is_certain: bool,
    /// Whether it is known to have none.
    is_skipped: bool,
    numbers: u64,
    /// Values that are no numbers, and those of them that are booleans or placeholders.
    others: u64,
    booleans: u64,
    placeholders: u64,
    has_fractions: bool,
    other: Option<Example>,
    /// A number whose value depends on the decimal mark, such as `1,200`.
    ambiguous: Option<Example>,
    /// A whole number with spaces, as phone numbers have them too.
    spaced: Option<Example>,
    /// For each decimal mark, a number that cannot be read with it.
    misfits: [Option<Example>; 2],
    /// The decimal mark of the first number that shows it.
    shown: Option<Decimal>,
}

impl Survey {
    pub fn new(column: &Column) -> Self {
        let is_certain = matches!(column.kind, Kind::Number(_));
        Self {
            is_certain,
            is_skipped: !is_certain && column.kind != Kind::Unknown,
            ..Self::default()
        }
    }

    pub fn add(&mut self, text: &str, line: u64) {
        let text = text.trim();
        if self.is_skipped || text.is_empty() {
            return;
        }
        let note = |example: &mut Option<Example>| {
            example.get_or_insert_with(|| (line, handfast_schema::shortened(text.into(), 60)));
        };
        let [point, comma] =
            [Decimal::Point, Decimal::Comma].map(|it| number::read(text, it, self.is_certain));
        self.has_fractions |= point.iter().chain(&comma).any(|number| number.has_fraction);
        match (point, comma) {
            (None, None) => {
                let is_placeholder = PLACEHOLDERS.iter().any(|it| text.eq_ignore_ascii_case(it));
                let is_error =
                    text.starts_with('#') && (text.ends_with(['!', '?', '#']) || text == "#N/A");
                self.placeholders += u64::from(is_placeholder || is_error);
                self.booleans += u64::from(boolean(text, &BOOLEANS[..1]).is_some());
                self.others += 1;
                return note(&mut self.other);
            }
            (Some(point), Some(comma)) if point.json != comma.json => note(&mut self.ambiguous),
            (Some(number), Some(_)) if number.is_grouped => note(&mut self.spaced),
            (Some(_), Some(_)) => {}
            (Some(_), None) => {
                self.shown.get_or_insert(Decimal::Point);
                note(&mut self.misfits[Decimal::Comma as usize]);
            }
            (None, Some(number)) => {
                match number.is_grouped && !number.has_fraction {
                    // 192.168.100.200 is an address.
                    true => [&mut self.ambiguous, &mut self.spaced].into_iter().for_each(note),
                    false => self.shown = self.shown.or(Some(Decimal::Comma)),
                }
                note(&mut self.misfits[Decimal::Point as usize]);
            }
        }
        self.numbers += 1;
    }

    /// Whole numbers among words are codes. Amounts among a few words are a mistake, which must not
    /// turn the whole column into texts.
    fn is_mostly_numbers(&self) -> bool {
        self.numbers > 0
            && (self.others == self.placeholders
                || (self.has_fractions && self.numbers >= self.others))
    }

    /// The decimal mark, if the column has only numbers and shows it.
    pub fn decimal_of_numbers(&self) -> Option<Decimal> {
        self.shown.filter(|_| self.others == 0)
    }
}
