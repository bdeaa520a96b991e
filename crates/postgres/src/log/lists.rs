//! The read side of a log, for other threads.

use std::collections::BTreeMap;

use handfast_log::{
    Entry, Line, ListQuery, LogError, LogReader, Page,
    sqlite::WALK_MAX,
    transfer::{Export, LogItem},
};
use tokio_postgres::Row;

use super::{
    export::Exporting,
    rows::{self, Rows, number},
};
use crate::{
    args::{arg, capped},
    reader::Reader,
};

/// Bytes have no function that splits them. Their escaped form is ASCII, with the same spaces.
const COUNT_OPEN: &str = "SELECT decode(word, 'escape') AS label, count(*) \
    FROM {s}.open_streams($1) AS s, \
        unnest(string_to_array(encode(s.label, 'escape') COLLATE \"C\", ' ')) AS word \
    WHERE starts_with(word, encode($2, 'escape')) GROUP BY word";

pub(super) struct Lists {
    pub reader: Reader,
    pub kind: i16,
    pub rows: Rows,
}

impl Lists {
    fn line(&self, row: &Row) -> Result<Line, LogError> {
        let text = |column| self.rows.text(row, column).map(String::from);
        Ok(Line {
            name: text(0)?,
            state: text(1)?,
            label: text(2)?,
            open: row.get(3),
            changed_at_ms: number(row, 4),
            last_position: number(row, 5),
        })
    }
}

impl LogReader for Lists {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        // No word has a space.
        let has_space = query.label.iter().chain(&query.starts).any(|word| word.contains(' '));
        let most = if has_space { 0 } else { capped(query.limit) };
        let (before, walk) = (query.before.map_or(i64::MAX, capped), capped(WALK_MAX));
        let states: Vec<_> = query.states.iter().map(String::as_bytes).collect();
        let word = query.label.as_ref().map_or(" ".into(), |word| format!(" {word} ")).into_bytes();
        let start = format!(" {}", query.starts.as_deref().unwrap_or_default()).into_bytes();
        let prefix = query.prefix.as_deref().unwrap_or_default().as_bytes();
        let args = [
            arg(&self.kind),
            arg(&before),
            arg(&most),
            arg(&walk),
            arg(&query.open_only),
            arg(&states),
            arg(&word),
            arg(&start),
            arg(&prefix),
        ];
        let sql = "SELECT * FROM {s}.list($1, $2, $3, $4, $5, $6, $7, $8, $9)";
        let rows = self.reader.read_settled(sql, &args)?;
        let named = rows.iter().filter(|row| row.get::<_, Option<&[u8]>>(0).is_some());
        let lines = named.map(|row| self.line(row)).collect::<Result<Vec<_>, _>>()?;
        let goes_on = lines.len() == query.limit || lines.len() < rows.len();
        Ok(Page { lines, next: rows.last().filter(|_| goes_on).map(|row| number(row, 5)) })
    }

    fn count_open(&self, starts: &str) -> Result<BTreeMap<String, u64>, LogError> {
        let rows = self.reader.read(COUNT_OPEN, &[arg(&self.kind), arg(&starts.as_bytes())])?;
        let count = |row| Ok((self.rows.text(row, 0)?[starts.len()..].into(), number(row, 1)));
        rows.iter().map(count).collect()
    }

    fn marked(&self, mark: &str) -> Result<Option<String>, LogError> {
        let sql = "SELECT * FROM {s}.marked($1, $2) AS name";
        let rows = self.reader.read_settled(sql, &[arg(&self.kind), arg(&mark.as_bytes())])?;
        Ok(self.rows.names(&rows)?.pop_first())
    }

    fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError> {
        let names = vec![name.as_bytes()];
        let args = [arg(&self.kind), arg(&names), arg(&0_i64), arg(&i64::MAX)];
        let rows = self.reader.read_settled(rows::PAGES, &args)?;
        self.rows.pages(&rows, &[name], 0, usize::MAX).pop().expect("each name has a page")
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        Ok(Box::new(Exporting::begin(&self.reader, self.kind, self.rows.clone())?))
    }

    fn close(&self) {
        self.reader.tenure().database().disconnect();
    }
}
