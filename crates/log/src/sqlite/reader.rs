//! The read side: lists and timelines. It uses connections of its own, and never the partition's
//! thread.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags, OptionalExtension, Row, ToSql, named_params, params};

use super::{
    BUSY_WAIT, FILE,
    export::{self, Exporting, Snapshot},
    fault::fault,
    from_sql,
    index::Index,
    labels,
    opening::prepare_once,
    records, scan, schema, to_sql,
};
use crate::{
    by_name::{NamePage, NameQuery},
    files::Files,
    log::{Entry, LogError, Position},
    node_log::LogReader,
    scan::{OneAtATime, VisitMark},
    transfer::{Export, LogItem},
};

/// Most records that one page looks at. So a page is cheap, however long the log is.
pub const WALK_MAX: u64 = 20_000;

/// SQL for the newest records before a position.
fn walk() -> String {
    format!(
        "SELECT position, stream FROM record WHERE position < :before
         ORDER BY position DESC LIMIT {WALK_MAX}"
    )
}

/// Reads the database of a log that another thread or process writes. It may lack what was appended
/// in the last moment; [`Readers`] see all of it.
#[derive(Debug)]
pub struct Reader {
    connection: Connection,
    file: PathBuf,
}

/// The read side of a log that is open in this process, for all threads. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Readers(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    dir: PathBuf,
    files: Files,
    index: Arc<Index>,
    /// Connections that are free. `None` once closed.
    idle: Mutex<Option<Vec<Reader>>>,
    /// The snapshots of exports. `None` once closed.
    exports: Mutex<Option<Vec<Weak<Snapshot>>>>,
    scans: OneAtATime,
    visits: OneAtATime,
}

/// Most connections that are kept open for later questions.
const IDLE_MAX: usize = 4;

impl Readers {
    pub(super) fn new(dir: PathBuf, files: Files, index: Arc<Index>) -> Self {
        let (idle, exports) = (Mutex::new(Some(Vec::new())), Mutex::new(Some(Vec::new())));
        let (scans, visits) = Default::default();
        Self(Arc::new(Pool { dir, files, index, idle, exports, scans, visits }))
    }

    /// Asks a reader, which sees everything that was acknowledged. Blocks.
    ///
    /// # Errors
    /// The log could not be read, or its files were replaced: then the answer may be another log's.
    pub fn ask<T>(
        &self,
        question: impl FnOnce(&Reader) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        self.0.index.complete()?;
        self.ask_indexed(question)
    }

    /// As [`Readers::ask`], but the reader may lack what is only in the journal.
    fn ask_indexed<T>(
        &self,
        question: impl FnOnce(&Reader) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let idle = self.0.idle.lock().as_mut().and_then(Vec::pop);
        let reader = idle.map_or_else(|| Reader::open(&self.0.dir), Ok)?;
        let answer = question(&reader)?;
        self.0.files.check()?;
        if let Some(idle) = self.0.idle.lock().as_mut().filter(|idle| idle.len() < IDLE_MAX) {
            idle.push(reader);
        }
        Ok(answer)
    }

    /// Closes the free connections, and keeps none from now on. Exports that are under way fail.
    /// The log can then be closed whole.
    pub fn close(&self) {
        *self.0.idle.lock() = None;
        let exports = self.0.exports.lock().take();
        for snapshot in exports.iter().flatten().filter_map(Weak::upgrade) {
            *snapshot.lock() = None;
        }
    }
}

impl LogReader for Readers {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        self.ask(|reader| reader.list(query))
    }

    fn list_labelled(&self, query: &ListQuery, words: &[String]) -> Result<Page, LogError> {
        if words.is_empty() {
            return self.list(query);
        }
        self.ask(|it| labels::page(&it.connection, query, words).map_err(fault("read", &it.file)))
    }

    fn list_by_name(&self, query: NameQuery<'_>) -> Result<NamePage, LogError> {
        self.ask(|it| scan::page_by_name(&it.connection, query).map_err(fault("read", &it.file)))
    }

    fn find_labelled(&self, word_prefix: &str, limit: usize) -> Result<Vec<Line>, LogError> {
        self.ask(|it| {
            labels::find(&it.connection, word_prefix, limit).map_err(fault("read", &it.file))
        })
    }

    fn has_prefix(&self, prefix: &str) -> Result<bool, LogError> {
        self.ask_indexed(|it| {
            let sql = "SELECT 1 FROM stream WHERE name >= ?1 AND name < ?2";
            let find = || it.connection.prepare_cached(sql)?.exists([prefix, &beyond(prefix)]);
            find().map_err(fault("read", &it.file))
        })
    }

    fn scan(&self, query: &ListQuery) -> Result<Option<Page>, LogError> {
        let Some(_permit) = self.0.scans.enter() else { return Ok(None) };
        self.ask(|it| scan::page(&it.connection, query).map_err(fault("read", &it.file)))
    }

    fn visit_marks(&self, visit: VisitMark<'_>) -> Result<bool, LogError> {
        let Some(_permit) = self.0.visits.enter() else { return Ok(false) };
        self.ask(|it| scan::marks(&it.connection, visit).map_err(fault("read", &it.file)))
    }

    fn count_open(&self, starts: &str) -> Result<BTreeMap<String, u64>, LogError> {
        self.ask(|reader| reader.count_open(starts))
    }

    fn marked(&self, mark: &str) -> Result<Option<String>, LogError> {
        self.ask(|reader| reader.marked(mark))
    }

    fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError> {
        self.ask(|reader| reader.stream(name))
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        self.0.index.complete()?;
        let file = self.0.dir.join(FILE);
        let export = Exporting::begin(file.clone(), self.0.files.clone())?;
        let mut exports = self.0.exports.lock();
        let exports = exports.as_mut().ok_or_else(|| export::closed(&file))?;
        exports.retain(|snapshot| snapshot.strong_count() > 0);
        exports.push(Arc::downgrade(&export.snapshot));
        Ok(Box::new(export))
    }

    fn close(&self) {
        Self::close(self);
    }
}

/// The filters of a list of streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// Only these states; all if empty.
    pub states: Vec<String>,
    /// Only with this word in the label.
    pub label: Option<String>,
    /// Only with a word in the label that starts with this.
    pub starts: Option<String>,
    /// Only names that start with this.
    pub prefix: Option<String>,
    /// Only open ones.
    pub open_only: bool,
    /// Only those that last changed before this position: [`Page::next`] of the page before.
    pub before: Option<Position>,
    /// Most lines of a page.
    pub limit: usize,
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The streams. There may be fewer than requested, or none, though more pages follow.
    pub lines: Vec<Line>,
    /// Where the next page begins, for [`ListQuery::before`]; `None` if this is the last one.
    pub next: Option<Position>,
}

/// One stream in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Its name.
    pub name: String,
    /// Its machine's state.
    pub state: String,
    /// Its machine's label.
    pub label: String,
    /// Whether work is left.
    pub open: bool,
    /// When it last changed, in milliseconds since 1970.
    pub changed_at_ms: u64,
    /// The position of its last record.
    pub last_position: Position,
}

impl Reader {
    /// Opens the log in `dir` for reading. It takes no lock: a node may be running there.
    ///
    /// # Errors
    /// There is no log, or not one that this program can read.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        let file = dir.join(FILE);
        let connection = connect(&file).map_err(fault("open", &file))?;
        let (found, known) = (schema::version(&connection, &file)?, schema::MIGRATIONS.len());
        match usize::try_from(found) {
            Ok(found) if found == known => Ok(Self { connection, file }),
            Ok(found) if found < known => Err(LogError::Damaged {
                file,
                what: format!("it has format version {found}; a node must bring it forward first"),
            }),
            _ => Err(LogError::Newer { file, found, known: u32::try_from(known).unwrap_or(0) }),
        }
    }

    /// A page of streams, the last changed first.
    ///
    /// Open streams and rare prefixes are found by an index. Other filters walk back from the
    /// newest record until the page is full, or until they have seen [`WALK_MAX`] records.
    ///
    /// # Errors
    /// The log could not be read.
    pub fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        self.page(query).map_err(fault("read", &self.file))
    }

    fn page(&self, query: &ListQuery) -> rusqlite::Result<Page> {
        // All queries below see the same snapshot of the log.
        let _moment = self.connection.unchecked_transaction()?;
        let walks = !query.open_only && !self.is_rare(query)?;
        let lines = self.lines(query, walks)?;
        let next = match lines.last() {
            Some(last) if lines.len() >= query.limit => Some(last.last_position),
            _ if walks => self.walked_to(query)?,
            _ => None,
        };
        Ok(Page { lines, next })
    }

    /// Whether so few names start with the prefix that they can all be looked at.
    fn is_rare(&self, query: &ListQuery) -> rusqlite::Result<bool> {
        let Some(prefix) = &query.prefix else { return Ok(false) };
        let count = "SELECT count(*) FROM (
            SELECT 1 FROM stream WHERE name >= ?1 AND name < ?2 LIMIT ?3)";
        let mut count = self.connection.prepare_cached(count)?;
        let row = params![prefix, beyond(prefix), to_sql(WALK_MAX)];
        let found: i64 = count.query_row(row, |row| row.get(0))?;
        Ok(from_sql(found) < WALK_MAX)
    }

    fn lines(&self, query: &ListQuery, walks: bool) -> rusqlite::Result<Vec<Line>> {
        let source = match walks {
            // The last record of each stream, in the order of the records: this needs no index for
            // sorting.
            true => {
                format!(
                    "({}) JOIN stream ON id = stream AND last_position = position WHERE",
                    walk()
                )
            }
            false if query.open_only => "stream WHERE open = 1 AND".into(),
            // Without an `OR`, which would keep SQLite from using the index of names.
            false => "stream WHERE name >= :prefix AND name < :beyond AND".into(),
        };
        select(&self.connection, query, &source, if walks { "position" } else { "last_position" })
    }

    /// Where a walk that did not fill its page ended; `None` if it reached the log's first record.
    fn walked_to(&self, query: &ListQuery) -> rusqlite::Result<Option<Position>> {
        let sql = format!("SELECT min(position), count(*) FROM ({})", walk());
        let mut statement = self.connection.prepare_cached(&sql)?;
        let before = to_sql(query.before.unwrap_or(u64::MAX));
        let (first, count): (Option<i64>, i64) = statement
            .query_row(named_params! { ":before": before }, |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(first.map(from_sql).filter(|_| from_sql(count) >= WALK_MAX))
    }

    /// For each word in the labels that begins with `starts`: how many open streams have it. The
    /// keys are the words without `starts`.
    ///
    /// # Errors
    /// The log could not be read.
    pub fn count_open(&self, starts: &str) -> Result<BTreeMap<String, u64>, LogError> {
        self.counted(starts).map_err(fault("read", &self.file))
    }

    fn counted(&self, starts: &str) -> rusqlite::Result<BTreeMap<String, u64>> {
        let labels = "SELECT label FROM stream WHERE open = 1 AND instr(' ' || label, ' ' || ?1)";
        let mut labels = self.connection.prepare_cached(labels)?;
        let mut rows = labels.query([starts])?;
        let mut counts = BTreeMap::new();
        while let Some(row) = rows.next()? {
            let label = row.get_ref(0)?.as_str()?;
            for word in label.split(' ').filter_map(|word| word.strip_prefix(starts)) {
                match counts.get_mut(word) {
                    Some(count) => *count += 1,
                    None => drop(counts.insert(word.to_owned(), 1)),
                }
            }
        }
        Ok(counts)
    }

    /// The name of the stream with this [mark](handfast_core::machine::Summary::mark).
    ///
    /// # Errors
    /// The log could not be read.
    pub fn marked(&self, mark: &str) -> Result<Option<String>, LogError> {
        let find = || {
            let sql = "SELECT name FROM stream WHERE mark = ?1";
            let mut found = self.connection.prepare_cached(sql)?;
            found.query_row([mark], |row| row.get(0)).optional()
        };
        find().map_err(fault("read", &self.file))
    }

    /// A stream's records, from its last snapshot on; empty if there is none.
    ///
    /// # Errors
    /// The log could not be read.
    pub fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError> {
        // One page, so that all records come from the same snapshot.
        Ok(records::stored_page(&self.connection, &self.file, name, None, usize::MAX)?.entries)
    }
}

/// The lines that fit the query, with the highest `order` first. `source` ends in `WHERE` or `AND`.
pub(super) fn select(
    connection: &Connection,
    query: &ListQuery,
    source: &str,
    order: &str,
) -> rusqlite::Result<Vec<Line>> {
    select_with(connection, query, source, order, &[])
}

/// As [`select`], for a source that has parameters of its own.
pub(super) fn select_with(
    connection: &Connection,
    query: &ListQuery,
    source: &str,
    order: &str,
    source_parameters: &[(&str, &dyn ToSql)],
) -> rusqlite::Result<Vec<Line>> {
    // The first `instr` of each pair copies nothing, and refuses most rows.
    let sql = format!(
        "SELECT name, state, label, open, changed_at_ms, last_position FROM {source}
         last_position < :before
         AND (:states = '[]' OR state IN (SELECT value FROM json_each(:states)))
         AND (:label IS NULL OR instr(label, :label)
             AND instr(' ' || label || ' ', ' ' || :label || ' '))
         AND (:starts IS NULL OR instr(label, :starts) AND instr(' ' || label, ' ' || :starts))
         AND (:prefix IS NULL OR name >= :prefix AND name < :beyond)
         ORDER BY {order} DESC LIMIT :limit"
    );
    let mut statement = connection.prepare_cached(&sql)?;
    let parameters = named_params! {
        ":before": to_sql(query.before.unwrap_or(u64::MAX)),
        ":states": serde_json::Value::from(query.states.as_slice()).to_string(),
        ":label": query.label,
        ":starts": query.starts,
        ":prefix": query.prefix,
        ":beyond": query.prefix.as_deref().map(beyond),
        ":limit": to_sql(query.limit as u64),
    };
    let rows = statement.query_map([parameters, source_parameters].concat().as_slice(), line)?;
    rows.collect()
}

/// A connection that cannot write.
pub(super) fn connect(file: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(file, flags)?;
    prepare_once(&connection)?;
    connection.busy_timeout(BUSY_WAIT)?;
    Ok(connection)
}

/// An upper bound of all texts that start with the prefix.
pub(super) fn beyond(prefix: &str) -> String {
    format!("{prefix}\u{10ffff}")
}

fn line(row: &Row<'_>) -> rusqlite::Result<Line> {
    Ok(Line {
        name: row.get(0)?,
        state: row.get(1)?,
        label: row.get(2)?,
        open: row.get(3)?,
        changed_at_ms: from_sql(row.get(4)?),
        last_position: from_sql(row.get(5)?),
    })
}
