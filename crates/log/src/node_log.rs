//! What a node needs of a log besides [`Log`]: identity, ageing, accepted losses and a read side.
//!
//! These are traits of their own so that engines written against [`Log`] alone keep compiling.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use handfast_core::id::Cluster;

use crate::{
    by_name::{self, NamePage, NameQuery},
    lanes::Lanes,
    log::{Batch, Entry, FirstPages, Log, LogError, Position},
    scan::VisitMark,
    sqlite::{AcceptedLoss, Line, ListQuery, Page},
    transfer::{Export, LogItem},
};

/// A log that a node can run on. `Box<dyn NodeLog>` is a [`Log`], too.
pub trait NodeLog: Log + Send {
    /// The cluster that the log belongs to.
    fn cluster(&self) -> &Cluster;

    /// Distinguishes this log from all others of its cluster. Copies of the log have the same id.
    fn id(&self) -> u64;

    /// A random secret, for names that nobody else can make up. Copies of the log have the same.
    ///
    /// # Errors
    /// It could not be read.
    fn secret(&self) -> Result<[u8; 32], LogError>;

    /// How long the log was open, in all openings before this one. After a crash, some seconds may
    /// be missing, but never too many are counted.
    ///
    /// # Errors
    /// It could not be read.
    fn open_before(&self) -> Result<Duration, LogError>;

    /// Adds the time that has passed since the last call, or since the log was opened. Returns the
    /// last position that is older than `kept`, for [`Log::prune`]. Only the time while the log is
    /// open counts; clocks do not matter.
    ///
    /// # Errors
    /// As for [`Log::append`].
    fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError>;

    /// The last loss that was accepted, if there ever was one.
    fn accepted_loss(&self) -> Option<AcceptedLoss>;

    /// Streams that were open at an accepted loss, and were not released since.
    ///
    /// # Errors
    /// They could not be read.
    fn held(&self) -> Result<Vec<String>, LogError>;

    /// Records durably that a stream from [`NodeLog::held`] may continue.
    ///
    /// # Errors
    /// As for [`Log::append`].
    fn release(&mut self, stream: &str) -> Result<(), LogError>;

    /// Whether the engine has [`NodeLog::overwrite`].
    fn can_overwrite(&self) -> bool {
        false
    }

    /// Durably gives the records at these positions other bodies, and erases the old ones from all
    /// files. Only for streams that are not open. Returns false if old bodies are left, as while a
    /// backup reads the log; the call must then be repeated.
    ///
    /// # Errors
    /// As for [`Log::append`].
    fn overwrite(&mut self, _records: &[Entry]) -> Result<bool, LogError> {
        Ok(false)
    }

    /// Visits each of the [`Log::open_streams`] with its line of a list, in any order. An engine
    /// should not hold them all in memory: there may be millions.
    ///
    /// # Errors
    /// They could not be read.
    fn visit_open(&mut self, visit: &mut dyn FnMut(Line)) -> Result<(), LogError> {
        let query = ListQuery { open_only: true, limit: usize::MAX, ..ListQuery::default() };
        self.reader().list(&query)?.lines.into_iter().for_each(visit);
        Ok(())
    }

    /// The read side, for other threads.
    fn reader(&self) -> Arc<dyn LogReader>;

    /// [`Log::close`], for a boxed log.
    ///
    /// # Errors
    /// As for [`Log::close`].
    fn close_boxed(self: Box<Self>) -> Result<(), LogError>;
}

/// The read side of an open log. Its calls block, and see everything that was acknowledged.
///
/// Each fails if the log could not be read, or if the answer might be another log's.
pub trait LogReader: Send + Sync {
    /// A page of streams, the last changed first.
    ///
    /// # Errors
    /// See the trait.
    fn list(&self, query: &ListQuery) -> Result<Page, LogError>;

    /// A page of streams in descending order of their names.
    ///
    /// # Errors
    /// See the trait.
    fn list_by_name(&self, query: NameQuery<'_>) -> Result<NamePage, LogError> {
        by_name::from_whole_list(self, query)
    }

    /// Whether the storage has the index of labels, and no node without it can join. It does no
    /// I/O, and once it is true, it stays true.
    fn is_migrated(&self) -> bool {
        true
    }

    /// Whether nodes that cannot read queued runs may use the storage now. It does no I/O.
    fn has_older_nodes(&self) -> bool {
        false
    }

    /// Whether all nodes that use the storage can read all records of this release. It does no I/O.
    fn takes_new_records(&self) -> bool {
        true
    }

    /// As [`LogReader::list`], but only transactions with all of these
    /// [words of labels](handfast_core::labels::word).
    ///
    /// # Errors
    /// See the trait.
    fn list_labelled(&self, query: &ListQuery, words: &[String]) -> Result<Page, LogError> {
        let label = query.label.as_ref().or(words.first()).cloned();
        let mut page = self.list(&ListQuery { label, ..query.clone() })?;
        let has = |line: &Line, wanted: &String| line.label.split(' ').any(|word| word == wanted);
        page.lines.retain(|line| words.iter().all(|word| has(line, word)));
        Ok(page)
    }

    /// At most `limit` transactions with a label whose word has this
    /// [prefix](handfast_core::labels::prefix), the last changed first.
    ///
    /// # Errors
    /// See the trait.
    fn find_labelled(&self, word_prefix: &str, limit: usize) -> Result<Vec<Line>, LogError> {
        let mut query = ListQuery { starts: Some(word_prefix.into()), ..ListQuery::default() };
        let mut lines = Vec::new();
        loop {
            query.limit = limit - lines.len();
            let page = self.list(&query)?;
            lines.extend(page.lines);
            if page.next.is_none() || lines.len() >= limit {
                return Ok(lines);
            }
            query.before = page.next;
        }
    }

    /// The index of the first of these streams that has records.
    ///
    /// # Errors
    /// See the trait.
    fn first_stored(&self, names: &[String]) -> Result<Option<usize>, LogError> {
        for (index, name) in names.iter().enumerate() {
            if !self.stream(name)?.is_empty() {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Whether the name of a stream starts with `prefix`. It waits for no write, so it may count a
    /// stream that is not acknowledged, and miss one that is newer than the last
    /// [`LogReader::list`] and the last [`Log::prune`].
    ///
    /// # Errors
    /// See the trait.
    fn has_prefix(&self, prefix: &str) -> Result<bool, LogError> {
        let query = ListQuery { prefix: Some(prefix.into()), limit: 1, ..ListQuery::default() };
        Ok(!self.list(&query)?.lines.is_empty())
    }

    /// As [`LogReader::list`], but looks at all streams, so only the last page is short. `None` if
    /// the engine does not scan, is busy with other scans, or has more streams than
    /// [`SCAN_MAX`](crate::scan::SCAN_MAX).
    ///
    /// # Errors
    /// See the trait.
    fn scan(&self, _query: &ListQuery) -> Result<Option<Page>, LogError> {
        Ok(None)
    }

    /// Visits the streams that have a mark, in any order. Returns false if it left some out that
    /// `visit` wanted, for the reasons of [`LogReader::scan`].
    ///
    /// # Errors
    /// See the trait.
    fn visit_marks(&self, _visit: VisitMark<'_>) -> Result<bool, LogError> {
        Ok(false)
    }

    /// For each word in the labels that begins with `starts`: how many open streams have it. The
    /// keys are the words without `starts`.
    ///
    /// # Errors
    /// See the trait.
    fn count_open(&self, starts: &str) -> Result<BTreeMap<String, u64>, LogError>;

    /// The name of the stream with this [mark](handfast_core::machine::Summary::mark).
    ///
    /// # Errors
    /// See the trait.
    fn marked(&self, mark: &str) -> Result<Option<String>, LogError>;

    /// A stream's records, from its last snapshot on; empty if there is none.
    ///
    /// # Errors
    /// See the trait.
    fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError>;

    /// The whole log as it is at this call. Appends go on while it is read.
    ///
    /// # Errors
    /// See the trait.
    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError>;

    /// Gives back idle connections, and keeps none from now on, so that the log can close whole.
    /// Exports that are under way may fail.
    fn close(&self) {}
}

impl Log for Box<dyn NodeLog> {
    fn epoch(&self) -> u32 {
        (**self).epoch()
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        (**self).append(batch, now_ms)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        (**self).page(stream, after, limit)
    }

    fn first_pages(&mut self, streams: &[Arc<str>], limit: usize) -> Result<FirstPages, LogError> {
        (**self).first_pages(streams, limit)
    }

    fn read_ahead(&mut self, streams: Vec<Arc<str>>) {
        (**self).read_ahead(streams);
    }

    fn needs_round_trip(&self, stream: &str) -> bool {
        (**self).needs_round_trip(stream)
    }

    fn read(&mut self, stream: &str) -> Result<Vec<Entry>, LogError> {
        (**self).read(stream)
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        (**self).tail(after, limit)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        (**self).open_streams()
    }

    fn last_position(&self) -> Position {
        (**self).last_position()
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        (**self).prune(last, limit)
    }

    fn check(&mut self) -> Result<(), LogError> {
        (**self).check()
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        (**self).confirm()
    }

    fn lanes(&mut self) -> Option<&mut dyn Lanes> {
        (**self).lanes()
    }

    fn close(self) -> Result<(), LogError> {
        self.close_boxed()
    }
}
