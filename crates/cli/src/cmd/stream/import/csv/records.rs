//! Splits CSV into records and cells (RFC 4180). The crate `csv` would accept quotes that do not
//! pair up, which swallow the rows after them. Nor does it tell an empty text, `""`, from a missing
//! value.

use std::borrow::Cow;

pub struct Cell<'a> {
    pub text: Cow<'a, str>,
    pub is_quoted: bool,
}

/// The beginning of a line.
#[derive(Clone, Copy)]
pub struct Position {
    pub byte: usize,
    /// From 1.
    pub line: u64,
}

impl Position {
    pub const START: Self = Self { byte: 0, line: 1 };

    /// The next line; `None` after the last one.
    pub fn next_line(self, text: &str) -> Option<Self> {
        let end = self.byte + text[self.byte..].find(['\r', '\n'])?;
        Some(Self {
            byte: end + if text[end..].starts_with("\r\n") { 2 } else { 1 },
            line: self.line + 1,
        })
    }
}

/// Reads the record at a position, and moves on. `None` at the end of the text.
pub fn record<'a>(
    text: &'a str,
    at: &mut Position,
    delimiter: char,
) -> Result<Option<Vec<Cell<'a>>>, String> {
    let (mut rest, mut cells) = (&text[at.byte..], Vec::new());
    if rest.is_empty() {
        return Ok(None);
    }
    let ends = [delimiter, '\r', '\n'];
    let is_padding = |c: char| c == ' ' && delimiter != ' ';
    loop {
        let (cell, after) = match rest.trim_start_matches(is_padding).strip_prefix('"') {
            Some(quoted) => {
                let line = at.line;
                let (inner, after) = closed(quoted)
                    .ok_or_else(|| format!("line {line}: a quote is never closed"))?;
                let after = after.trim_start_matches(is_padding);
                if !after.is_empty() && !after.starts_with(ends) {
                    let cure = "a quote within quotes is written twice";
                    return Err(format!(
                        "line {line}: a cell goes on after its closing quote; {cure}"
                    ));
                }
                at.line +=
                    (inner.matches(['\r', '\n']).count() - inner.matches("\r\n").count()) as u64;
                let text = if inner.contains('"') {
                    inner.replace("\"\"", "\"").into()
                } else {
                    inner.into()
                };
                (Cell { text, is_quoted: true }, after)
            }
            None => {
                let (text, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
                (Cell { text: text.into(), is_quoted: false }, after)
            }
        };
        cells.push(cell);
        match after.strip_prefix(delimiter) {
            Some(more) => rest = more,
            None => {
                let end = Position { byte: text.len() - after.len(), ..*at };
                *at = end.next_line(text).unwrap_or(end);
                return Ok(Some(cells));
            }
        }
    }
}

/// What is before the closing quote, and what is after it.
fn closed(text: &str) -> Option<(&str, &str)> {
    let mut from = 0;
    loop {
        let quote = from + text[from..].find('"')?;
        if !text[quote + 1..].starts_with('"') {
            return Some((&text[..quote], &text[quote + 1..]));
        }
        from = quote + 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_cells_are_read_as_they_were_written() {
        const PIECES: [&str; 10] = ["a", "é", ",", ";", "\"", "\n", "\r\n", "\r", " ", "1"];
        let mut seed = 7_u64;
        let mut below = |end: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) as usize % end
        };
        for _ in 0..2_000 {
            let (delimiter, end) = ([',', ';', '\t'][below(3)], ["\n", "\r\n", "\r"][below(3)]);
            let mut cell = || String::from_iter((0..below(5)).map(|_| PIECES[below(10)]));
            let rows = [[cell(), cell()], [cell(), cell()]];
            let written = |cell: &String| match cell.contains([delimiter, '"', '\r', '\n']) {
                true => format!("\"{}\"", cell.replace('"', "\"\"")),
                false => cell.clone(),
            };
            let lines =
                rows.iter().map(|[a, b]| format!("{}{delimiter}{}{end}", written(a), written(b)));
            let (text, mut at) = (String::from_iter(lines), Position::START);
            for row in &rows {
                let cells = record(&text, &mut at, delimiter).unwrap().unwrap();
                assert_eq!(Vec::from_iter(cells.iter().map(|cell| &*cell.text)), row, "{text:?}");
            }
            assert!(record(&text, &mut at, delimiter).unwrap().is_none(), "{text:?}");
        }
    }
}
