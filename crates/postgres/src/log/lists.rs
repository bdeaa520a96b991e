//! The read side of a log, for other threads.

use std::collections::BTreeMap;

use handfast_log::{
    Entry, Line, ListQuery, LogError, LogReader, Page,
    by_name::{NamePage, NameQuery},
    scan::{OneAtATime, SCAN_MAX, VisitMark},
    sqlite::WALK_MAX,
    transfer::{Export, LogItem},
};
use tokio_postgres::Row;

use self::queries::{ANY_NAME, BY_NAME, END_OF_WALK, MARKS, QueryByLayout, SCAN};
use super::{
    export::Exporting,
    rows::{self, Rows, number},
};
use crate::{
    args::{Arg, arg, capped},
    reader::Reader,
    schema::LogLayout,
};

mod queries;

/// Bytes have no function that splits them. Their escaped form is ASCII, with the same spaces.
const COUNT_OPEN: &str = "SELECT decode(word, 'escape') AS label, count(*) \
    FROM {s}.open_streams($1) AS s, \
        unnest(string_to_array(encode(s.label, 'escape') COLLATE \"C\", ' ')) AS word \
    WHERE starts_with(word, encode($2, 'escape')) GROUP BY word";

/// The streams in a page of marks.
const MARKS_PAGE: u64 = 16_384;

/// The streams of all logs, as the planner estimates them. A count would be a scan itself.
const STREAMS: &str = "SELECT sum(greatest(reltuples, 0))::bigint FROM pg_catalog.pg_class \
    WHERE oid IN (to_regclass('{s}.stream'), to_regclass('{s}.finished'))";

/// Is above all names, since UTF-8 does not have this byte.
const ABOVE_NAMES: u8 = 0xFF;

/// [`Reader::read`] or [`Reader::read_settled`].
type Read = fn(&Reader, &str, &[Arg<'_>]) -> Result<Vec<Row>, LogError>;

/// The names or the marks in a page of [`MARKS`].
fn column(page: &[Row], at: usize) -> Vec<&[u8]> {
    page.first().and_then(|row| row.get::<_, Option<Vec<&[u8]>>>(at)).unwrap_or_default()
}

pub(super) struct Lists {
    reader: Reader,
    kind: i16,
    rows: Rows,
    scans: OneAtATime,
    visits: OneAtATime,
}

impl Lists {
    pub(super) fn new(reader: Reader, kind: i16, rows: Rows) -> Self {
        Self { reader, kind, rows, scans: OneAtATime::default(), visits: OneAtATime::default() }
    }

    /// Reads with the query's text for the store's layout.
    fn query(
        &self,
        read: Read,
        query: &QueryByLayout,
        args: &[Arg<'_>],
    ) -> Result<Vec<Row>, LogError> {
        let is_current = || self.reader.tenure().database().layout() >= LogLayout::Generations;
        if !is_current() {
            let rows = read(&self.reader, query.unmigrated, args)?;
            // Only a check afterwards proves that no stream had moved out of its sight.
            if !is_current() && !self.may_others_move_streams()? {
                return Ok(rows);
            }
        }
        read(&self.reader, query.current, args)
    }

    /// Other shares may learn of a migration before this node does.
    fn may_others_move_streams(&self) -> Result<bool, LogError> {
        if !self.reader.has_others() {
            return Ok(false);
        }
        Ok(LogLayout::ask(|sql| self.reader.read(sql, &[]))? >= LogLayout::Generations)
    }

    fn is_too_long(&self) -> Result<bool, LogError> {
        let rows = self.reader.read(STREAMS, &[])?;
        Ok(rows.first().is_none_or(|row| row.get::<_, i64>(0) > capped(SCAN_MAX)))
    }

    /// Gives pages of names and marks to `take` while it wants more. Returns whether it got all.
    fn read_marks(&self, take: impl Fn(Vec<Row>) -> bool) -> Result<bool, LogError> {
        let (mut below, most) = (vec![ABOVE_NAMES], capped(MARKS_PAGE));
        for _ in 0..=SCAN_MAX / MARKS_PAGE {
            let args = [arg(&self.kind), arg(&below), arg(&most)];
            let page = self.query(Reader::read_settled, &MARKS, &args)?;
            let names = column(&page, 0);
            let last = names.iter().min().filter(|_| names.len() as u64 == MARKS_PAGE);
            let next = last.map(|last| last.to_vec());
            match (take(page), next) {
                (true, Some(next)) => below = next,
                (is_taken, _) => return Ok(is_taken),
            }
        }
        Ok(false)
    }
}

pub(super) fn line(rows: &Rows, row: &Row) -> Result<Line, LogError> {
    let text = |column| rows.text(row, column).map(String::from);
    Ok(Line {
        name: text(0)?,
        state: text(1)?,
        label: text(2)?,
        open: row.get(3),
        changed_at_ms: number(row, 4),
        last_position: number(row, 5),
    })
}

impl LogReader for Lists {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        self.list_labelled(query, &[])
    }

    fn is_migrated(&self) -> bool {
        self.reader.tenure().database().is_migrated()
    }

    fn has_older_nodes(&self) -> bool {
        self.reader.tenure().database().oldest_node_format() < crate::schema::QUEUES_FORMAT
    }

    fn takes_new_records(&self) -> bool {
        self.reader.tenure().database().oldest_node_format() >= crate::schema::ANNOUNCED_FORMAT
    }

    fn list_labelled(&self, query: &ListQuery, words: &[String]) -> Result<Page, LogError> {
        if !words.is_empty() && !self.is_migrated() {
            return Ok(Page { lines: Vec::new(), next: None });
        }
        let words: Vec<_> = words.iter().map(String::as_bytes).collect();
        let (function, selector) = match words.is_empty() {
            true => ("list", arg(&self.kind)),
            false => ("list_labelled", arg(&words)),
        };
        // No word has a space.
        let has_space = query.label.iter().chain(&query.starts).any(|word| word.contains(' '));
        let most = if has_space { 0 } else { capped(query.limit) };
        let (before, walk) = (query.before.map_or(i64::MAX, capped), capped(WALK_MAX));
        let states: Vec<_> = query.states.iter().map(String::as_bytes).collect();
        let word = query.label.as_ref().map_or(" ".into(), |word| format!(" {word} ")).into_bytes();
        let start = format!(" {}", query.starts.as_deref().unwrap_or_default()).into_bytes();
        let prefix = query.prefix.as_deref().unwrap_or_default().as_bytes();
        let args = [
            selector,
            arg(&before),
            arg(&most),
            arg(&walk),
            arg(&query.open_only),
            arg(&states),
            arg(&word),
            arg(&start),
            arg(&prefix),
        ];
        let sql = format!("SELECT * FROM {{s}}.{function}($1, $2, $3, $4, $5, $6, $7, $8, $9)");
        let rows = self.reader.read_settled(&sql, &args)?;
        let named = rows.iter().filter(|row| row.get::<_, Option<&[u8]>>(0).is_some());
        let lines = named.map(|row| line(&self.rows, row)).collect::<Result<Vec<_>, _>>()?;
        let goes_on = lines.len() == query.limit || lines.len() < rows.len();
        Ok(Page { lines, next: rows.last().filter(|_| goes_on).map(|row| number(row, 5)) })
    }

    fn list_by_name(&self, query: NameQuery<'_>) -> Result<NamePage, LogError> {
        let filter = query.filter;
        // No word has a space.
        if filter.label.iter().chain(&filter.starts).any(|word| word.contains(' ')) {
            return Ok(NamePage::default());
        }
        let (least, below) = query.bounds();
        let (least, below) = (least.as_bytes(), below.as_bytes());
        let offset = capped(WALK_MAX - 1);
        let args = [arg(&self.kind), arg(&least), arg(&below), arg(&offset)];
        let lowest =
            self.rows.names(&self.query(Reader::read_settled, &END_OF_WALK, &args)?)?.pop_first();
        let from = lowest.as_deref().map_or(least, str::as_bytes);
        let (most, since_ms) = (capped(filter.limit), capped(query.since_ms));
        let states: Vec<_> = filter.states.iter().map(String::as_bytes).collect();
        let word =
            filter.label.as_ref().map_or(" ".into(), |word| format!(" {word} ")).into_bytes();
        let start = format!(" {}", filter.starts.as_deref().unwrap_or_default()).into_bytes();
        let args = [
            arg(&self.kind),
            arg(&from),
            arg(&below),
            arg(&most),
            arg(&since_ms),
            arg(&filter.open_only),
            arg(&states),
            arg(&word),
            arg(&start),
        ];
        let rows = self.query(Reader::read_settled, &BY_NAME, &args)?;
        let lines = rows.iter().map(|row| line(&self.rows, row)).collect::<Result<_, _>>()?;
        Ok(query.page_of_walk(lines, lowest))
    }

    fn find_labelled(&self, word_prefix: &str, limit: usize) -> Result<Vec<Line>, LogError> {
        if !self.is_migrated() {
            return Ok(Vec::new());
        }
        let sql = "SELECT name, state, label, is_open, changed_at_ms, last_position \
                   FROM {s}.find_labelled($1, $2)";
        let rows =
            self.reader.read_settled(sql, &[arg(&word_prefix.as_bytes()), arg(&capped(limit))])?;
        rows.iter().map(|row| line(&self.rows, row)).collect()
    }

    fn has_prefix(&self, prefix: &str) -> Result<bool, LogError> {
        let prefix = prefix.as_bytes();
        let below = [prefix, &[ABOVE_NAMES]].concat();
        let args = [arg(&self.kind), arg(&prefix), arg(&below)];
        Ok(!self.query(Reader::read, &ANY_NAME, &args)?.is_empty())
    }

    fn scan(&self, query: &ListQuery) -> Result<Option<Page>, LogError> {
        let Some(_permit) = self.scans.enter() else { return Ok(None) };
        if self.is_too_long()? {
            return Ok(None);
        }
        let (before, most) = (query.before.map_or(i64::MAX, capped), capped(query.limit));
        let states: Vec<_> = query.states.iter().map(String::as_bytes).collect();
        let [word, start, prefix] = [&query.label, &query.starts, &query.prefix]
            .map(|text| text.as_deref().unwrap_or_default().as_bytes());
        let args = [
            arg(&self.kind),
            arg(&before),
            arg(&most),
            arg(&query.open_only),
            arg(&states),
            arg(&word),
            arg(&start),
            arg(&prefix),
        ];
        // No word is empty or has a space.
        let is_no_word =
            query.label.as_deref() == Some("") || [word, start].concat().contains(&b' ');
        let rows =
            if is_no_word { Vec::new() } else { self.query(Reader::read_settled, &SCAN, &args)? };
        let lines = rows.iter().map(|row| line(&self.rows, row)).collect::<Result<Vec<_>, _>>()?;
        let last = lines.last().filter(|_| lines.len() == query.limit);
        Ok(Some(Page { next: last.map(|line| line.last_position), lines }))
    }

    fn visit_marks(&self, visit: VisitMark<'_>) -> Result<bool, LogError> {
        let Some(_permit) = self.visits.enter() else { return Ok(false) };
        if self.is_too_long()? {
            return Ok(false);
        }
        // The server reads the next page while this one is visited.
        std::thread::scope(|scope| {
            let (to_visit, pages) = std::sync::mpsc::sync_channel(1);
            let reading = scope.spawn(move || self.read_marks(|page| to_visit.send(page).is_ok()));
            let is_found = pages.into_iter().any(|page| {
                let text = String::from_utf8_lossy;
                let all = column(&page, 0).into_iter().zip(column(&page, 1));
                let mut marked = all.filter(|(_, mark)| !mark.is_empty());
                marked.any(|(name, mark)| visit(&text(name), &text(mark)).is_break())
            });
            let is_whole = reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            if is_found { Ok(true) } else { is_whole }
        })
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

    fn first_stored(&self, names: &[String]) -> Result<Option<usize>, LogError> {
        let names: Vec<_> = names.iter().map(String::as_bytes).collect();
        let args = [arg(&self.kind), arg(&names), arg(&0_i64), arg(&1_i64)];
        let rows = self.reader.read_settled(rows::PAGES, &args)?;
        Ok(rows.iter().map(|row| rows::number(row, 0) as usize - 1).min())
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        Ok(Box::new(Exporting::begin(&self.reader, self.kind, self.rows.clone())?))
    }

    fn close(&self) {
        self.reader.tenure().database().disconnect();
    }
}
