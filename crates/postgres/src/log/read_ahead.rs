//! Reads announced streams in round trips that the log makes anyway.
//!
//! A write finds out which of them do not exist, which is the usual case for a caller's own gid. A
//! read takes the others along. The results stay true because only this log writes its streams:
//! they are forgotten when it does, and when blocks have moved. Ownership needs no check here,
//! since the partition confirms it before any answer leaves.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use handfast_log::{Batch, Entry, LogError, log::FirstPages};
use tokio_postgres::Row;

use super::StoreLog;
use crate::{
    args::{Arg, arg, placeholders},
    schema::LogLayout,
    writer::Reached,
};

/// Most streams that one round trip takes along.
const ALONG_MAX: usize = 1_024;
/// Most streams that are remembered as absent.
const ABSENT_MAX: usize = 16_384;

/// Most streams that are remembered as open.
const OPEN_MAX: usize = 16_384;

/// The announced streams, and what was read of them.
#[derive(Default)]
pub(super) struct ReadAhead {
    announced: BTreeSet<Arc<str>>,
    absent: HashSet<Arc<str>>,
    /// Streams that were open after this log's last change of them.
    open: HashSet<Arc<str>>,
    /// All records of streams that exist. They are kept until the next write.
    pages: HashMap<Arc<str>, Vec<Entry>>,
}

impl ReadAhead {
    pub(super) fn announce(&mut self, streams: Vec<Arc<str>>) {
        self.announced = streams.into_iter().collect();
    }

    /// All records of a stream, if it was read.
    pub(super) fn records(&self, stream: &str) -> Option<&[Entry]> {
        match self.absent.contains(stream) {
            true => Some(&[]),
            false => self.pages.get(stream).map(Vec::as_slice),
        }
    }

    /// False saves the store a search of all generations.
    pub(super) fn may_be_finished(&self, stream: &str) -> bool {
        !self.absent.contains(stream) && !self.open.contains(stream)
    }

    /// Must come before the batch is sent. Its statement would find a new stream absent.
    pub(super) fn note_batch(&mut self, batch: &Batch) {
        if self.open.len() >= OPEN_MAX {
            self.open.clear();
        }
        for change in batch.changes() {
            self.announced.remove(&change.stream);
            self.absent.remove(&change.stream);
            if change.open {
                self.open.insert(Arc::clone(&change.stream));
            } else {
                self.open.remove(&change.stream);
            }
        }
    }

    pub(super) fn forget_pages(&mut self) {
        self.pages.clear();
    }

    pub(super) fn forget_all(&mut self) {
        self.absent.clear();
        self.open.clear();
        self.pages.clear();
    }

    fn unread(&self) -> Vec<Arc<str>> {
        let unread = self.announced.iter().filter(|stream| self.records(stream).is_none());
        unread.take(ALONG_MAX).cloned().collect()
    }

    fn remember(&mut self, stream: Arc<str>, records: Vec<Entry>) {
        if !records.is_empty() {
            self.pages.insert(stream, records);
            return;
        }
        if self.absent.len() >= ABSENT_MAX {
            self.absent.clear();
        }
        self.absent.insert(stream);
    }
}

impl StoreLog {
    /// Appends what the expression `call` writes. Column 0 of the row has its result.
    pub(super) fn write_reading_ahead(
        &mut self,
        reached: Reached,
        call: &str,
        args: &[Arg<'_>],
    ) -> Result<Row, LogError> {
        self.ahead.forget_pages();
        let (kind, unread) = (self.kind, self.ahead.unread());
        if unread.is_empty() {
            return self.writer.send(reached, call, args, "").inspect(|_| self.note_pulse());
        }
        let names: Vec<_> = unread.iter().map(|name| name.as_bytes()).collect();
        let asked = placeholders(args.len() + 1, 2);
        let existing = match self.layout() {
            LogLayout::NameSearch => format!(", {{s}}.existing({asked})"),
            LogLayout::Plain | LogLayout::Labels | LogLayout::Generations => {
                format!(", ARRAY(SELECT place FROM {{s}}.pages({asked}, 0, 0))")
            }
        };
        let args = [args, &[arg(&kind), arg(&names)]].concat();
        let row = self.writer.send(reached, call, &args, &existing)?;
        self.note_pulse();
        let existing: HashSet<i64> = row.get::<_, Vec<i64>>(1).into_iter().collect();
        for (_, stream) in (1..).zip(&unread).filter(|(place, _)| !existing.contains(place)) {
            self.ahead.remember(Arc::clone(stream), Vec::new());
        }
        Ok(row)
    }

    /// The first pages of streams. Only those that were not read ahead take a round trip.
    pub(super) fn first_pages_reading_ahead(
        &mut self,
        names: &[&str],
        limit: usize,
    ) -> Result<FirstPages, LogError> {
        self.follow_moves()?;
        let first = |records: &[Entry]| records.iter().take(limit).cloned().collect::<Vec<_>>();
        let known: Vec<_> = names.iter().map(|name| self.ahead.records(name).map(first)).collect();
        let missing = names.iter().zip(&known).filter(|(_, page)| page.is_none());
        let missing: Vec<_> = missing.map(|(name, _)| *name).collect();
        let mut read = self.read_with_announced(&missing, limit)?.into_iter();
        let page = |known: Option<_>| known.map(Ok).or_else(|| read.next());
        Ok(known.into_iter().filter_map(page).collect())
    }

    fn read_with_announced(
        &mut self,
        names: &[&str],
        limit: usize,
    ) -> Result<FirstPages, LogError> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let mut along = self.ahead.unread();
        if !along.is_empty() {
            let named: HashSet<_> = names.iter().copied().collect();
            along.retain(|stream| !named.contains(&**stream));
        }
        let all: Vec<_> = names.iter().copied().chain(along.iter().map(|it| &**it)).collect();
        let mut pages = self.pages(&all, 0, limit)?;
        for (name, page) in all.iter().zip(&pages) {
            let whole = page.as_ref().ok().filter(|page| page.len() < limit);
            if let Some((stream, page)) = self.ahead.announced.get(*name).zip(whole) {
                self.ahead.remember(Arc::clone(stream), page.clone());
            }
        }
        pages.truncate(names.len());
        Ok(pages)
    }
}
