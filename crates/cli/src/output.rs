//! Results go to stdout, everything else to stderr.

use std::{
    fmt::Write as _,
    io::{ErrorKind, Write as _},
    time::{SystemTime, UNIX_EPOCH},
};

use chrono::{DateTime, Utc};
use handfast_server::logging::steers;
use serde::Serialize;

use crate::exit::{Exit, Failure};

/// A longer cell pushes the rest of its own row to the right, and leaves the other rows alone.
const COLUMN_CHARS_MAX: usize = 200;

/// Prints results as text or as JSON.
pub struct Output {
    json: bool,
}

impl Output {
    pub fn new(json: bool) -> Self {
        Self { json }
    }

    /// Prints a result: unchanged as JSON, or as text without characters that control the terminal.
    pub fn data<T: Serialize>(&self, value: &T, text: impl FnOnce(&T) -> String) {
        let text = match self.json {
            true => serde_json::to_string_pretty(value).expect("results have string keys only"),
            false => page(&text(value)),
        };
        let text = text.trim_end();
        if !text.is_empty()
            && let Err(e) = print(text)
        {
            self.talk(&format!("failed to write to stdout: {e}"));
        }
    }

    /// Prints one of many results on a line of its own. If that fails, the results are incomplete.
    pub fn line<T: Serialize>(
        &self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        let line = match self.json {
            true => in_line(&serde_json::to_string(value).expect("results have string keys only")),
            false => clean(&text(value)),
        };
        print(&line).map_err(|e| Failure::new(Exit::No, format!("failed to write to stdout: {e}")))
    }

    /// Prints a message to stderr.
    pub fn talk(&self, text: &str) {
        let _ = writeln!(std::io::stderr(), "{}", page(text));
    }

    pub fn failure(&self, failure: &Failure) {
        if self.json {
            let value = serde_json::json!({
                "error": failure.message, "code": failure.code, "cure": failure.cure,
                "exit": failure.exit as u8,
            });
            return self.talk(&value.to_string());
        }
        let code = failure.code.as_ref().map(|code| format!(" [{code}]")).unwrap_or_default();
        self.talk(&format!("error{code}: {}", failure.message));
        if !failure.cure.is_empty() {
            self.talk(&format!("  try: {}", failure.cure));
        }
    }
}

fn print(text: &str) -> std::io::Result<()> {
    match writeln!(std::io::stdout(), "{text}") {
        // The reader, such as `head`, has closed the pipe.
        Err(e) if e.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        written => written,
    }
}

/// Makes text from outside fit into one line: line breaks, and characters that control the
/// terminal, become spaces.
pub fn clean(text: &str) -> String {
    text.replace(steers, " ")
}

/// Makes JSON fit into one line, without changing its meaning: control characters are escaped.
/// Outside of strings, JSON has only those that are spaces.
pub fn in_line(json: &str) -> String {
    let mut line = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '\n' | '\r' | '\t' => line.push(' '),
            // None of them needs more than four digits.
            c if steers(c) => line.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => line.push(c),
        }
    }
    line
}

/// The same for text of several lines: line breaks and tabs stay.
fn page(text: &str) -> String {
    text.replace(|c| steers(c) && c != '\n' && c != '\t', " ")
}

/// A table with a header. Each column is as wide as its widest cell, except for huge ones.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        let cells = cells.filter(|chars| *chars <= COLUMN_CHARS_MAX);
        cells.chain([head[column].chars().count()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let mut text = String::new();
    let mut line = |cells: &mut dyn Iterator<Item = &str>| {
        let mut line = String::new();
        for (cell, width) in cells.zip(&widths) {
            let _ = write!(line, "{:width$}  ", clean(cell));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    };
    line(&mut head.iter().copied());
    for row in rows {
        line(&mut row.iter().map(String::as_str));
    }
    text
}

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// `4 ms`, `1.2 s`, `3 min 5 s`, `2 h 10 min`, `3 d 4 h`.
pub fn span(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms} ms"),
        1..60 => format!("{}.{} s", seconds, ms % 1000 / 100),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// The same for a duration.
#[cfg(feature = "demo")]
pub fn span_of(time: std::time::Duration) -> String {
    span(time.as_millis().try_into().unwrap_or(u64::MAX))
}

/// `3 min 5 s ago`, or `in 4 s`.
pub fn relative(at_ms: u64, now_ms: u64) -> String {
    match now_ms.checked_sub(at_ms) {
        Some(past) => format!("{} ago", span(past)),
        None => format!("in {}", span(at_ms - now_ms)),
    }
}

/// As [`relative`], for a time in the past. After a quick restart, the times of a node can be a
/// little ahead of the clock.
pub fn ago(at_ms: u64, now_ms: u64) -> String {
    relative(at_ms.min(now_ms), now_ms)
}

/// `2026-11-21 14:40:08.123 UTC`.
pub fn utc(at_ms: u64) -> String {
    let at = i64::try_from(at_ms).ok().and_then(DateTime::from_timestamp_millis);
    at.unwrap_or(DateTime::<Utc>::MAX_UTC).format("%F %T%.3f UTC").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(utc(0), "1970-01-01 00:00:00.000 UTC");
        assert_eq!(utc(951_782_400_000), "2000-02-29 00:00:00.000 UTC");
        assert_eq!(utc(951_868_799_999), "2000-02-29 23:59:59.999 UTC");
        assert_eq!(utc(951_868_800_000), "2000-03-01 00:00:00.000 UTC");
        assert_eq!(utc(1_795_272_008_123), "2026-11-21 14:40:08.123 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00.000 UTC");
        assert!(utc(u64::MAX).ends_with("-12-31 23:59:59.999 UTC"));
    }

    #[test]
    fn spans_are_short() {
        let spans = [999, 1_000, 61_500, 3_660_000, 90_000_000].map(span);
        assert_eq!(spans, ["999 ms", "1.0 s", "1 min 1 s", "1 h 1 min", "1 d 1 h"]);
        assert_eq!(relative(1_000, 5_000), "4.0 s ago");
        assert_eq!(relative(5_000, 1_000), "in 4.0 s");
        let far = relative(u64::MAX, 0);
        assert!(far.starts_with("in "), "{far}");
    }

    #[test]
    fn nothing_steers_the_terminal() {
        let written = "a\u{1b}[2J\r\u{202e}b\u{9b}c\td\ne";
        assert_eq!(clean(written), "a [2J  b c d e");
        assert_eq!(page(written), "a [2J  b c\td\ne");
        assert_eq!(table(&["A"], &[vec![written.into()]]), "A\na [2J  b c d e\n");
        assert_eq!(
            in_line("{\r\n\t\"a\u{9b}\": \"\u{202e}é😀\"}"),
            r#"{   "a\u009b": "\u202eé😀"}"#
        );
    }

    #[test]
    fn columns_are_aligned() {
        let text = table(&["A", "LONG"], &[vec!["xyz".into(), "é".into()]]);
        assert_eq!(text, "A    LONG\nxyz  é\n");
    }

    #[test]
    fn a_huge_cell_widens_only_its_own_row() {
        let huge = "x".repeat(70_000);
        let text =
            table(&["A", "B"], &[vec![huge.clone(), "1".into()], vec!["yz".into(), "2".into()]]);
        assert_eq!(text, format!("A   B\n{huge}  1\nyz  2\n"));
    }
}
