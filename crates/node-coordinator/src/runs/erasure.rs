//! Erases the copies of a deleted stream's events from the log of transactions. Without this, data
//! that a user has deleted from the event store would stay in that log. One background task does
//! the work, whenever the event store reports a deletion.
//!
//! A transaction with a plan records its events, so that it can append them after a restart. Once
//! it has finished, nothing needs that copy.
//!
//! A search walks down the list of transactions, page by page, and misses those that move to its
//! top meanwhile. So a second search follows. It first reads the open ones among them in a single
//! page, which none can leave; the others have finished, and no longer move.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{transaction::Record, work::Work};
use handfast_log::{Entry, Line, LogError, LogReader, Position, sqlite::ListQuery};
use handfast_node_base::template::PUBLISH;
use handfast_node_features::events::{BranchWork, EVENTS, Events};
use handfast_runtime::NotTaken;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

use super::Runs;

/// The pause between two searches, while a transaction with a copy is still open.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a request waits for the log's readers to let its files be overwritten.
const OVERWRITTEN_WITHIN: Duration = Duration::from_secs(8);
/// How many transactions are read at once.
const PAGE_SIZE: usize = 500;
/// Takes the place of an erased append. It is no valid append, so it can never run again.
const ERASED: &str = r#"{"erased":true}"#;

#[derive(Debug, thiserror::Error)]
enum ErasureError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    NotTaken(#[from] NotTaken),
}

/// The copies that are still to be erased.
#[derive(Default)]
struct Erasure {
    /// The deleted streams that are searched for.
    streams: BTreeSet<String>,
    /// The transactions that have a copy, but were open.
    open: BTreeSet<String>,
    /// Every transaction that last changed at or before this position was searched.
    searched_to: Position,
}

impl Runs {
    /// From now on, erases the copies of the streams that are deleted or cut.
    pub(crate) fn erase_deleted_events(self: &Arc<Self>, events: &Events) {
        let runs = Arc::clone(self);
        let deleted = events.report_deletions();
        self.role.tasks().spawn(async move { runs.keep_erasing(deleted).await });
    }

    async fn keep_erasing(&self, mut deleted: mpsc::Receiver<String>) {
        let mut erasure = Erasure::default();
        loop {
            let mut streams = Vec::new();
            let is_waiting = !(erasure.streams.is_empty() && erasure.open.is_empty());
            tokio::select! {
                count = deleted.recv_many(&mut streams, usize::MAX) => if count == 0 { return },
                () = sleep(PAUSE), if is_waiting => {}
            }
            if !streams.is_empty() {
                erasure.streams.extend(streams);
                erasure.searched_to = 0;
            }
            erasure = match self.search_and_erase(erasure).await {
                Ok(left) => left,
                Err(error) => {
                    tracing::error!(%error, "copies of deleted events may be left; delete again");
                    Erasure::default()
                }
            };
        }
    }

    /// Searches the transactions that have changed since the last search, the newest first.
    async fn search_and_erase(&self, mut erasure: Erasure) -> Result<Erasure, ErasureError> {
        let is_second = erasure.searched_to > 0 && !erasure.streams.is_empty();
        if is_second {
            (erasure, ()) = self.search(erasure, Erasure::search_open).await?;
        }
        let head = self.driver.ask(|it| (it.log().can_overwrite(), it.log().last_position()));
        let (true, last) = head.await? else { return Ok(Erasure::default()) };
        let mut before = Some(last + 1);
        while before.is_some() {
            let page = self.search(erasure, move |it, reader| it.search_page(reader, before));
            let records;
            (erasure, (records, before)) = page.await?;
            if !records.is_empty() {
                self.overwrite(records.into()).await?;
            }
        }
        if is_second || last == 0 {
            erasure.streams.clear();
        }
        Ok(Erasure { searched_to: last, ..erasure })
    }

    /// Runs a part of a search on a thread that may block.
    async fn search<T: Send + 'static>(
        &self,
        mut erasure: Erasure,
        part: impl FnOnce(&mut Erasure, &dyn LogReader) -> Result<T, LogError> + Send + 'static,
    ) -> Result<(Erasure, T), ErasureError> {
        let reader = Arc::clone(&self.reader);
        let read = move || part(&mut erasure, &*reader).map(|found| (erasure, found));
        Ok(self.role.tasks().blocking(read).await.ok_or(NotTaken::Stopped)??)
    }

    /// Overwrites the bytes of dropped records in the log's files, if its engine can. Returns false
    /// if some may be left.
    pub(crate) async fn erase_old_bytes(&self) -> bool {
        let erased = async {
            match self.driver.ask(|it| it.log().can_overwrite()).await? {
                true => self.overwrite(Arc::new([])).await,
                false => Ok(()),
            }
        };
        timeout(OVERWRITTEN_WITHIN, erased).await.is_ok_and(|erased| erased.is_ok())
    }

    async fn overwrite(&self, records: Arc<[Entry]>) -> Result<(), ErasureError> {
        loop {
            let records = Arc::clone(&records);
            match self.driver.ask(move |partition| partition.log().overwrite(&records)).await {
                Ok(Ok(true)) => return Ok(()),
                Ok(Ok(false)) | Err(NotTaken::Full) => sleep(PAUSE).await,
                Ok(Err(error)) => return Err(error.into()),
                Err(stopped) => return Err(stopped.into()),
            }
        }
    }
}

impl Erasure {
    /// Searches the open transactions that have changed since the last search. Blocks.
    fn search_open(&mut self, reader: &dyn LogReader) -> Result<(), LogError> {
        let label = Some(EVENTS.into());
        let mut query =
            ListQuery { label, open_only: true, limit: PAGE_SIZE, ..Default::default() };
        let mut page = reader.list(&query)?;
        while page.next.is_some_and(|next| next > self.searched_to) {
            query.limit *= 2;
            page = reader.list(&query)?;
        }
        self.search_lines(reader, &page.lines).map(drop)
    }

    /// Returns the records to overwrite, and where the next page begins. Blocks.
    fn search_page(
        &mut self,
        reader: &dyn LogReader,
        before: Option<Position>,
    ) -> Result<(Vec<Entry>, Option<Position>), LogError> {
        let label = Some(EVENTS.into());
        let page =
            reader.list(&ListQuery { label, before, limit: PAGE_SIZE, ..Default::default() })?;
        let records = self.search_lines(reader, &page.lines)?;
        Ok((records, page.next.filter(|next| *next > self.searched_to)))
    }

    /// Notes the open transactions with a copy, and returns the others' records to overwrite.
    fn search_lines(
        &mut self,
        reader: &dyn LogReader,
        lines: &[Line],
    ) -> Result<Vec<Entry>, LogError> {
        let mut records = Vec::new();
        for line in lines.iter().filter(|line| line.last_position > self.searched_to) {
            let is_known = self.open.remove(&line.name);
            if !is_known && self.streams.is_empty() {
                continue;
            }
            let is_deleted = |stream: &str| is_known || self.may_be_deleted(stream);
            let entries = match reader.stream(&line.name) {
                Err(LogError::DamagedStream { .. }) => continue,
                entries => entries?.into_iter(),
            };
            let erased: Vec<_> = entries.filter_map(|entry| erased(entry, &is_deleted)).collect();
            match line.open {
                true if !erased.is_empty() => drop(self.open.insert(line.name.clone())),
                _ => records.extend(erased),
            }
        }
        Ok(records)
    }

    /// The name of a stream in a plan may be a template.
    fn may_be_deleted(&self, stream: &str) -> bool {
        match stream.split_once("{{").zip(stream.rsplit_once("}}")) {
            Some(((start, _), (_, end))) => {
                self.streams.iter().any(|name| name.starts_with(start) && name.ends_with(end))
            }
            None => self.streams.contains(stream),
        }
    }
}

/// The entry without its appends and messages to deleted streams; `None` if it has none.
fn erased(entry: Entry, is_deleted: &dyn Fn(&str) -> bool) -> Option<Entry> {
    let mut record: Record = serde_json::from_str(&entry.body).ok()?;
    let works = match &mut record {
        Record::Begun { plan: Some(plan), .. } => {
            Arc::make_mut(plan).branches.iter_mut().map(|branch| &mut branch.work).collect()
        }
        Record::Added(branch) | Record::AddedWith { branch, .. } => vec![&mut branch.planned.work],
        Record::Edited { work, .. } => vec![work],
        _ => return None,
    };
    let count = works.into_iter().map(|work| erase(work, is_deleted)).filter(|it| *it).count();
    (count > 0).then_some(Entry { body: serde_json::to_string(&record).ok()?, ..entry })
}

/// Erases the work's events for deleted streams. Returns whether it has changed the work.
fn erase(work: &mut Work, is_deleted: &dyn Fn(&str) -> bool) -> bool {
    match work {
        Work::Events(text) => {
            let events = serde_json::from_str::<BranchWork>(text).unwrap_or_default().events;
            let has_copy = events.iter().any(|event| is_deleted(&event.stream));
            if has_copy {
                *text = ERASED.into();
            }
            has_copy
        }
        Work::Calls(calls) if calls.act.method == PUBLISH && is_deleted(&calls.act.path) => {
            !std::mem::take(&mut calls.act.body).is_empty()
        }
        _ => false,
    }
}
