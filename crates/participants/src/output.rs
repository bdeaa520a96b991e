//! The output of statements: the rows that they return, as one JSON object.
//!
//! No size and no type makes a branch fail. What cannot be kept is left out, and its object then
//! begins like [`OMITTED`], so that nobody takes the part for the whole.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use handfast_core::work::Param;
use parking_lot::Mutex;
use serde_json::{Map, Value};

use crate::{
    service::{OMITTED, valid_json},
    sql::RESULT_BYTES_MAX,
    template_value::OFFSETS,
};

/// The field with all rows.
const ROWS: &str = "rows";

/// A value as JSON; `None` if it is left out.
pub(crate) type Cell = Option<String>;

/// What one statement returned.
pub(crate) struct Returns {
    columns: Vec<String>,
    /// Only the first one, once they are too many.
    rows: Vec<Vec<Cell>>,
    bytes: usize,
    /// The UTC offsets in the first rows, by the positions of the columns that have any.
    offsets: BTreeMap<usize, Value>,
}

impl Returns {
    pub(crate) fn new(columns: Vec<String>) -> Self {
        Self { columns, rows: Vec::new(), bytes: 0, offsets: BTreeMap::new() }
    }

    /// Adds a row. It is not even read if there are too many.
    pub(crate) fn push(&mut self, row: impl FnOnce() -> Vec<Cell>) {
        if self.is_cut() {
            return;
        }
        let row = row();
        self.bytes +=
            self.columns.iter().zip(&row).map(|(name, cell)| size(name, cell)).sum::<usize>();
        self.rows.push(row);
        if self.is_cut() {
            self.rows.truncate(1);
        }
    }

    /// Takes the texts of a column for JSON, where they are.
    pub(crate) fn read_as_json(&mut self, column: usize) {
        for cell in self.rows.iter_mut().filter_map(|row| row.get_mut(column)?.as_mut()) {
            if let Ok(text) = serde_json::from_str(cell) {
                *cell = json(text);
            }
        }
    }

    /// The texts of a column, row by row; `None` for any other value.
    pub(crate) fn texts(&self, column: usize) -> impl Iterator<Item = Option<String>> {
        self.rows.iter().map(move |row| serde_json::from_str(row.get(column)?.as_ref()?).ok())
    }

    /// Notes the UTC offsets of a column's times, row by row.
    pub(crate) fn set_offsets(&mut self, column: usize, offsets: Vec<Option<String>>) {
        self.offsets.insert(column, offsets.into());
    }

    fn is_cut(&self) -> bool {
        self.bytes > RESULT_BYTES_MAX
    }

    fn list(&self) -> Cell {
        let row = |row: &Vec<Cell>| {
            let mut fields = Fields::default();
            fields.extend(&self.columns, row);
            fields.object()
        };
        let rows = || self.rows.iter().map(row).collect::<Vec<_>>().join(",");
        (!self.is_cut()).then(|| format!("[{}]", rows()))
    }
}

/// The fields of an object, in the order of their first mention. The last value of a name wins.
#[derive(Clone, Default)]
struct Fields {
    all: Vec<(String, Cell)>,
    places: HashMap<String, usize>,
}

impl Fields {
    fn extend(&mut self, names: &[String], cells: &[Cell]) {
        for (name, cell) in names.iter().zip(cells) {
            let cell = cell.as_ref().filter(|json| json.len() <= RESULT_BYTES_MAX).cloned();
            match self.places.get(name) {
                Some(&place) => self.all[place].1 = cell,
                None => {
                    self.places.insert(name.clone(), self.all.len());
                    self.all.push((name.clone(), cell));
                }
            }
        }
    }

    /// Leaves out the longest values until the rest fits. Ids, which undos need, are short.
    fn fit(&mut self) {
        let mut fields: Vec<_> = self.all.iter_mut().collect();
        fields.sort_by_key(|(name, cell)| size(name, cell));
        let mut bytes = OMITTED.len();
        for (name, cell) in fields {
            bytes += size(name, cell);
            if bytes > RESULT_BYTES_MAX {
                *cell = None;
            }
        }
    }

    fn object(&self) -> String {
        let is_whole = self.all.iter().all(|(_, cell)| cell.is_some());
        let omitted = (!is_whole).then(|| OMITTED.trim_matches(['{', '}']).to_owned());
        let field =
            |(name, cell): &(String, Cell)| Some(format!("{}:{}", text(name), cell.as_ref()?));
        let fields: Vec<_> = omitted.into_iter().chain(self.all.iter().filter_map(field)).collect();
        format!("{{{}}}", fields.join(","))
    }
}

/// How many bytes a field takes, with its punctuation.
fn size(name: &str, cell: &Cell) -> usize {
    text(name).len() + cell.as_ref().map_or(0, String::len) + 2
}

/// Gathers the output of one branch while its statements run.
#[derive(Default)]
pub(crate) struct Output(Mutex<(Fields, Option<Returns>, Map<String, Value>)>);

impl Output {
    /// Adds what the next statement returned.
    pub(crate) fn add(&self, returns: Returns) {
        let (fields, last, offsets) = &mut *self.0.lock();
        if let Some(first) = returns.rows.first() {
            fields.extend(&returns.columns, first);
            fields.fit();
            for (at, name) in returns.columns.iter().enumerate() {
                match returns.offsets.get(&at) {
                    Some(list) => offsets.insert(name.clone(), list.clone()),
                    None => offsets.remove(name),
                };
            }
        }
        *last = Some(returns);
    }

    /// Forgets all: the statements are run again.
    pub(crate) fn clear(&self) {
        drop(mem::take(&mut *self.0.lock()));
    }

    /// The columns of each first row, and the rows of the last statement that has columns.
    pub(crate) fn json(&self) -> String {
        let (fields, last, offsets) = &*self.0.lock();
        let mut fields = fields.clone();
        if let Some(last) = last.as_ref().filter(|_| !fields.places.contains_key(ROWS)) {
            fields.extend(&[ROWS.into()], &[last.list()]);
            fields.fit();
        }
        if !offsets.is_empty() {
            fields.extend(&[OFFSETS.into()], &[Some(Value::from(offsets.clone()).to_string())]);
            fields.fit();
        }
        fields.object()
    }
}

/// How a column's texts are meant.
#[derive(Clone, Copy)]
pub(crate) enum Meant {
    Text,
    Number,
    Json,
}

/// A returned value as JSON.
pub(crate) fn cell(value: Param, meant: Meant) -> Cell {
    Some(match (value, meant) {
        (Param::Null, _) => "null".into(),
        (Param::Bool(truth), _) => truth.to_string(),
        (Param::Int(number), _) => number.to_string(),
        (Param::Real(number), _) => real(number.into()),
        (Param::Text(digits), Meant::Number) => decimal(&digits),
        (Param::Text(document), Meant::Json) => json(document),
        (Param::Text(plain), Meant::Text) => text(&plain),
        (Param::Bytes(bytes), _) => format!(r#"{{"bytes":"{}"}}"#, BASE64.encode(bytes)),
        (Param::Output(_) | Param::List(_), _) => return None,
    })
}

fn text(text: &str) -> String {
    Value::from(text).to_string()
}

/// JSON has no numbers that are not finite; they are spelled as PostgreSQL reads them.
fn real(number: f64) -> String {
    match number {
        f64::INFINITY => text("Infinity"),
        f64::NEG_INFINITY => text("-Infinity"),
        _ if number.is_nan() => text("NaN"),
        _ => Value::from(number).to_string(),
    }
}

/// JSON allows no leading zeros, which a `ZEROFILL` column has.
fn decimal(written: &str) -> String {
    let (sign, digits) = written.split_at(usize::from(written.starts_with('-')));
    let digits = digits.trim_start_matches('0');
    let zero = if digits.is_empty() || digits.starts_with('.') { "0" } else { "" };
    let number = format!("{sign}{zero}{digits}");
    if valid_json::check(&number).is_ok() { number } else { text(written) }
}

/// A document that readers of outputs would refuse, such as a very deep one, stays a text.
fn json(document: String) -> String {
    // In `rows` it stands three levels down.
    let is_valid = valid_json::check(&document).is_ok()
        && valid_json::check(&format!("[[[{document}]]]")).is_ok();
    if is_valid { document } else { text(&document) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn returns(columns: &[&str], rows: &[&[&str]]) -> Returns {
        let mut returns = Returns::new(columns.iter().map(|name| (*name).into()).collect());
        for row in rows {
            returns.push(|| row.iter().map(|json| Some((*json).into())).collect());
        }
        returns
    }

    fn output(all: impl IntoIterator<Item = Returns>) -> String {
        let output = Output::default();
        all.into_iter().for_each(|returns| output.add(returns));
        output.json()
    }

    #[test]
    fn later_columns_win_and_the_last_statement_gives_the_rows() {
        let first = || returns(&["a", "b", "a"], &[&["1", "2", "3"], &["4", "5", "6"]]);
        assert_eq!(output([]), "{}");
        assert_eq!(output([first()]), r#"{"a":3,"b":2,"rows":[{"a":3,"b":2},{"a":6,"b":5}]}"#);
        let then = |next| output([first(), next]);
        assert_eq!(then(returns(&["b"], &[&["7"]])), r#"{"a":3,"b":7,"rows":[{"b":7}]}"#);
        assert_eq!(then(returns(&["b"], &[])), r#"{"a":3,"b":2,"rows":[]}"#);
        assert_eq!(then(returns(&["rows"], &[&["7"]])), r#"{"a":3,"b":2,"rows":7}"#);
    }

    #[test]
    fn an_output_is_json_within_the_limit_and_keeps_short_values() {
        for eighths in 1..=9 {
            let long = text(&"x".repeat(RESULT_BYTES_MAX / 8 * eighths - 20));
            let json = output([returns(&["a", "\"id", "b"], &[&[&long, "7", &long]])]);
            assert!(json.len() <= RESULT_BYTES_MAX, "{eighths}");
            let read: Value = serde_json::from_str(&json).unwrap();
            let is_whole = ["a", "b", "rows"].iter().all(|name| read.get(name).is_some());
            assert_eq!(read["\"id"], 7);
            assert_eq!(json.starts_with(OMITTED.trim_end_matches('}')), !is_whole, "{eighths}");
        }
    }

    #[test]
    fn what_is_no_json_becomes_a_text() {
        let as_ = |meant, written: &str| cell(Param::Text(written.into()), meant).unwrap();
        for (written, json) in
            [("0012.50", "12.50"), ("000", "0"), ("-0.10", "-0.10"), ("NaN", "\"NaN\"")]
        {
            assert_eq!(as_(Meant::Number, written), json);
        }
        assert_eq!(as_(Meant::Json, r#""\ud800""#), r#""\"\\ud800\"""#);
        assert_eq!(real(f64::NEG_INFINITY), "\"-Infinity\"");
    }
}
