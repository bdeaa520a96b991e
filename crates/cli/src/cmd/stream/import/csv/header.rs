//! Finds the header of a CSV file and its delimiter: the first line that, split by that delimiter,
//! has the columns that `--stream` names. The lines above it are titles.

use std::{collections::BTreeSet, iter::successors};

use super::{
    records::{Cell, Position, record},
    row,
};
use crate::args::CsvOptions;

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];
/// The header is looked for in so many lines, and so many bytes.
const LINES_MAX: usize = 100;
const BYTES_MAX: usize = 1 << 20;

pub struct Header {
    /// The names of the columns. One without a name must be empty in all rows.
    pub names: Vec<String>,
    pub delimiter: char,
    /// `None` if the file has no header.
    pub line: Option<u64>,
    /// Whether there are spaces around the cells, which then belong to no value.
    pub is_padded: bool,
    /// Where the rows begin.
    pub rows: Position,
}

impl Header {
    pub fn find(text: &str, keys: &[&str], options: &CsvOptions) -> Result<Self, String> {
        let text = &text[..text.floor_char_boundary(BYTES_MAX)];
        // Excel's hint.
        let hint =
            text.trim_start_matches('"').strip_prefix("sep=").and_then(|it| it.chars().next());
        let delimiters = options.delimiter.or(hint).map_or(DELIMITERS.into(), |only| vec![only]);
        let lines = successors(Some(Position::START), |at| at.next_line(text));
        let lines = lines.skip(hint.is_some().into());
        let lines = lines.filter(|at| options.header_line.is_none_or(|line| at.line == line));
        let split = |at| Vec::from_iter(delimiters.iter().filter_map(|by| Self::at(text, at, *by)));
        let mut above: Vec<Self> = Vec::new();
        for mut found in lines.take(LINES_MAX).map(split).filter(|found| !found.is_empty()) {
            if !options.columns.is_empty() {
                return Self::with_names(found, text, options)?.checked(keys);
            }
            let has_keys = |one: &Self| keys.iter().all(|key| one.names.iter().any(|it| it == key));
            if !found.iter().any(has_keys) {
                above.append(&mut found);
                continue;
            }
            found.retain(has_keys);
            let mut header = Self::only(found)?;
            header.check_titles(&above)?;
            header.name_index(text);
            return header.checked(keys);
        }
        let widest = above.iter().rev().max_by_key(|one| one.names.len());
        let names = widest.map_or(&[][..], |widest| &widest.names);
        let key = keys.iter().find(|key| !names.iter().any(|name| name == *key));
        let missing = row::missing(key.unwrap_or(&""), names.iter().take(20));
        Err(format!("{missing}. A file without a header needs --columns; see also --delimiter"))
    }

    /// `None` if the line is empty, or is no record with this delimiter.
    fn at(text: &str, start: Position, delimiter: char) -> Option<Self> {
        let mut rows = start;
        let cells = record(text, &mut rows, delimiter).ok()??;
        let is_padded = |cell: &Cell<'_>| !cell.is_quoted && cell.text.trim() != cell.text;
        let names: Vec<String> = cells.iter().map(|cell| cell.text.trim().into()).collect();
        let is_padded = cells.iter().any(is_padded);
        let is_blank = text[start.byte..rows.byte]
            .chars()
            .all(|c| c.is_whitespace() || DELIMITERS.contains(&c));
        (!is_blank).then_some(Self { names, delimiter, line: Some(start.line), is_padded, rows })
    }

    /// One line, split by several delimiters. Those that do not occur in it all give one column.
    fn only(mut found: Vec<Self>) -> Result<Self, String> {
        if found.iter().any(|one| one.names.len() > 1) {
            found.retain(|one| one.names.len() > 1);
            if let [one, other, ..] = &found[..] {
                let (one, other) = (one.delimiter, other.delimiter);
                return Err(format!(
                    "both {one:?} and {other:?} may separate the columns: give --delimiter"
                ));
            }
        }
        Ok(found.swap_remove(0))
    }

    /// With `--columns`. The line is a row, unless `--header-line` names it.
    fn with_names(mut found: Vec<Self>, text: &str, options: &CsvOptions) -> Result<Self, String> {
        let names: Vec<String> = options.columns.iter().map(|name| name.trim().into()).collect();
        let line = found[0].line.unwrap_or(1);
        found.retain(|one| one.names.len() == names.len());
        if found.is_empty() {
            return Err(format!(
                "line {line} does not have the {} cells of --columns",
                names.len()
            ));
        }
        let header = Self { names, is_padded: false, ..Self::only(found)? };
        if options.header_line.is_some() {
            return Ok(header);
        }
        let rows =
            successors(Some(Position::START), |at| at.next_line(text)).find(|at| at.line == line);
        Ok(Self { line: None, rows: rows.unwrap_or(Position::START), ..header })
    }

    /// pandas and R write the index of a table as a first column without a name.
    fn name_index(&mut self, text: &str) {
        let first = record(text, &mut { self.rows }, self.delimiter).ok().flatten();
        if self.names[0].is_empty() && first.is_some_and(|cells| !cells[0].text.trim().is_empty()) {
            self.names[0] = "index".into();
        }
    }

    /// A full row above the header may be data, which would be lost.
    fn check_titles(&self, above: &[Self]) -> Result<(), String> {
        let filled = |one: &Self| one.names.iter().filter(|name| !name.is_empty()).count();
        let is_full =
            |one: &&Self| one.delimiter == self.delimiter && filled(one) >= filled(self).max(3);
        match (above.iter().find(is_full).and_then(|row| row.line), self.line) {
            (Some(row), Some(line)) => Err(format!(
                "line {row} looks like a row, and is above the header: if it is a title, give \
                 --header-line {line}"
            )),
            _ => Ok(()),
        }
    }

    fn checked(mut self, keys: &[&str]) -> Result<Self, String> {
        if let Some(key) = keys.iter().find(|key| !self.names.iter().any(|name| name == *key)) {
            return Err(row::missing(key, self.names.iter()));
        }
        let mut seen = BTreeSet::new();
        if let Some(name) = self.names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(format!("two columns are named `{name}`: rename one"));
        }
        while self.names.last().is_some_and(String::is_empty) {
            self.names.pop();
        }
        Ok(self)
    }

    /// Files that were joined have their header more than once.
    pub fn is_repeated(&self, cells: &[Cell<'_>]) -> bool {
        let cells = cells.iter().map(|cell| cell.text.trim_start_matches('\u{feff}').trim());
        let names = self.names.iter().filter(|name| !name.is_empty());
        cells.filter(|cell| !cell.is_empty()).eq(names)
    }

    /// Checks that a row has a cell for each column, and as many as the first row.
    pub fn check(&self, cells: &[Cell<'_>], line: u64, first: usize) -> Result<(), String> {
        let (count, columns) = (cells.len(), self.names.len());
        let is_filled = |cell: &Cell<'_>| !cell.text.trim().is_empty();
        if count < columns || cells[columns..].iter().any(is_filled) {
            let cure = match count > columns {
                true => format!("a value with {:?} in it needs quotes", self.delimiter),
                false => "complete the row, or remove it if it is a note".into(),
            };
            return Err(format!("line {line} has {count} cells for {columns} columns: {cure}"));
        }
        if count != first {
            return Err(format!("line {line} has {count} cells, and the first row has {first}"));
        }
        match self.names.iter().zip(cells).position(|(name, it)| name.is_empty() && is_filled(it)) {
            Some(index) => Err(format!(
                "line {line} has a value in column {}, which has no name: name it in the header, \
                 or name all with --columns and --header-line",
                index + 1
            )),
            None => Ok(()),
        }
    }
}
