//! Reads CSV files as spreadsheets and databases export them.
//!
//! The file is read twice. The first pass checks every row and finds the type of each column, so
//! nothing is appended from a file that is broken or ambiguous.

mod column;
mod header;
mod number;
mod records;

use handfast_participants::table;
use handfast_schema::Types;
use serde_json::Value;

use self::{
    column::{Column, Kind, Survey},
    header::Header,
    records::{Cell, Position, record},
};
use super::super::row;
use crate::args::{Decimal, Import};

/// With these words spreadsheets begin a row of sums.
const TOTALS: [&str; 9] =
    ["total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "ergebnis", "totaal"];

pub struct Csv {
    text: String,
    header: Header,
    columns: Vec<Column>,
    /// Texts that mean null, besides empty cells.
    nulls: Vec<String>,
    /// Whether the file has cells without quotes. Only then can `""` differ from a missing value.
    has_bare_cells: bool,
    next: Position,
    /// The line on which the last row began.
    pub line: u64,
}

impl Csv {
    /// `schema` is that of the events, which says the types of columns.
    pub fn open(text: String, import: &Import, schema: Option<&Value>) -> Result<Self, String> {
        let keys: Vec<_> = row::columns(import.stream.as_deref().unwrap_or_default()).collect();
        let header = Header::find(&text, &keys, &import.csv)?;
        let options = &import.csv;
        let mut named = options.text.iter().chain(&options.number).map(|name| name.trim());
        if let Some(name) = named.find(|name| !header.names.iter().any(|known| known == name)) {
            return Err(row::missing(name, header.names.iter()));
        }
        let (next, nulls) = (header.rows, options.null.clone());
        let mut csv =
            Self { text, header, columns: Vec::new(), nulls, has_bare_cells: false, next, line: 0 };
        let types = schema.map(Types::of);
        let columns =
            csv.header.names.iter().map(|name| Column::new(name, import, types.as_ref(), schema));
        csv.columns = columns.collect();
        let surveys = csv.survey(&keys)?;
        let shown = surveys.iter().filter_map(Survey::decimal_of_numbers);
        let only = shown.clone().next().filter(|first| shown.clone().all(|other| other == *first));
        for (column, survey) in csv.columns.iter_mut().zip(&surveys) {
            column.decide(survey, options.decimal, only)?;
        }
        Ok(csv)
    }

    /// How the file is read, for the user to check.
    pub fn description(&self) -> String {
        let Header { delimiter, line, .. } = self.header;
        let mut text = format!("separated by {delimiter:?}");
        if let Some(line) = line {
            text += &format!(", with the header on line {line}");
        }
        for (decimal, word) in [(Decimal::Point, "point"), (Decimal::Comma, "comma")] {
            let numbers = self.columns.iter().filter(|column| column.kind == Kind::Number(decimal));
            let names: Vec<_> = numbers.map(|column| format!("{:?}", column.name)).collect();
            if !names.is_empty() {
                text += &format!("; numbers with a decimal {word}: {}", names.join(", "));
            }
        }
        text
    }

    /// The next row, as a JSON object.
    pub fn next(&mut self) -> Result<Option<String>, String> {
        let mut next = self.next;
        let Some((line, cells)) = self.row(&mut next)? else { return Ok(None) };
        let mut fields = Vec::new();
        for (column, cell) in self.columns.iter().zip(&cells).filter(|(it, _)| !it.name.is_empty())
        {
            let is_empty_text = cell.is_quoted && self.has_bare_cells && cell.text.is_empty();
            let text = self.value(cell).or(is_empty_text.then_some(""));
            let json = column.json(text).map_err(|why| format!("line {line}: {why}"))?;
            fields.extend(json.map(|json| (column.name.clone(), json)));
        }
        (self.next, self.line) = (next, line);
        Ok(Some(table::object(fields)))
    }

    /// The next row with data, and its line.
    fn row(&self, at: &mut Position) -> Result<Option<(u64, Vec<Cell<'_>>)>, String> {
        loop {
            let line = at.line;
            let Some(cells) = record(&self.text, at, self.header.delimiter)? else {
                return Ok(None);
            };
            // SQL Server draws a line under the header.
            let is_rule =
                |cell: &Cell<'_>| cell.text.len() > 1 && cell.text.bytes().all(|b| b == b'-');
            let is_empty = cells.iter().all(|cell| cell.text.trim().is_empty() || is_rule(cell));
            if !is_empty && !self.header.is_repeated(&cells) {
                return Ok(Some((line, cells)));
            }
        }
    }

    /// The text of a cell; `None` if it has no value.
    fn value<'c>(&self, cell: &'c Cell<'_>) -> Option<&'c str> {
        let word = cell.text.trim();
        let is_null = !cell.is_quoted && (word.is_empty() || word == "NULL" || word == "\\N");
        if cell.text.is_empty() || is_null || self.nulls.iter().any(|null| null == word) {
            return None;
        }
        Some(if self.header.is_padded && !cell.is_quoted { word } else { &cell.text })
    }

    /// The first pass.
    fn survey(&mut self, keys: &[&str]) -> Result<Vec<Survey>, String> {
        let mut surveys: Vec<_> = self.columns.iter().map(Survey::new).collect();
        let (mut at, mut width, mut has_bare_cells, mut total) = (self.next, None, false, None);
        while let Some((line, cells)) = self.row(&mut at)? {
            self.header.check(&cells, line, *width.get_or_insert(cells.len()))?;
            has_bare_cells |= cells.iter().take(self.columns.len()).any(|cell| !cell.is_quoted);
            total = None;
            for ((column, survey), cell) in self.columns.iter().zip(&mut surveys).zip(&cells) {
                let (name, value) = (column.name.as_str(), self.value(cell));
                if keys.contains(&name) {
                    let key = value.map(str::trim).filter(|key| !key.is_empty());
                    let key = key.ok_or_else(|| {
                        format!("line {line}: `{name}` is empty, so the row has no stream")
                    })?;
                    let word = key.trim_end_matches(':');
                    total = total
                        .or(TOTALS.iter().any(|it| word.eq_ignore_ascii_case(it)).then_some(line));
                }
                value.into_iter().for_each(|text| survey.add(text, line));
            }
        }
        if let Some(line) = total {
            return Err(format!(
                "line {line} is a row of totals: remove it, or move it up if it is data"
            ));
        }
        self.has_bare_cells = has_bare_cells;
        Ok(surveys)
    }
}
