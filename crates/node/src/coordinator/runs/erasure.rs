//! Erases the copies of a deleted stream's events from the log of transactions.
//!
//! A transaction with a plan records its events, so that it can append them after a restart. Once
//! it has finished, nothing needs that copy.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{transaction::Record, work::Work};
use handfast_log::{Entry, LogError, LogReader, Position, sqlite::ListQuery};
use handfast_runtime::NotTaken;
use tokio::{sync::mpsc, time::sleep};

use super::Runs;
use crate::{
    events::{BranchWork, EVENTS, Events},
    template::PUBLISH,
};

/// The pause between two searches, while a transaction with a copy is still open.
const PAUSE: Duration = Duration::from_secs(1);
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
        let (runs, deleted) = (Arc::clone(self), events.report_deletions());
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
        let head = self.driver.ask(|it| (it.log().can_overwrite(), it.log().last_position()));
        let (true, last) = head.await? else { return Ok(Erasure::default()) };
        let mut before = Some(last + 1);
        while before.is_some() {
            let reader = Arc::clone(&self.reader);
            let read = self.role.tasks().blocking(move || {
                let page = erasure.search_page(&*reader, before);
                (erasure, page)
            });
            let (searched, page) = read.await.ok_or(NotTaken::Stopped)?;
            let (records, next) = page?;
            (erasure, before) = (searched, next);
            if !records.is_empty() {
                self.overwrite(records.into()).await?;
            }
        }
        // A transaction that changed during the first search has escaped it, but not the second.
        if erasure.searched_to > 0 || last == 0 {
            erasure.streams.clear();
        }
        Ok(Erasure { searched_to: last, ..erasure })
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
    /// Returns the records to overwrite, and where the next page begins. Blocks.
    fn search_page(
        &mut self,
        reader: &dyn LogReader,
        before: Option<Position>,
    ) -> Result<(Vec<Entry>, Option<Position>), LogError> {
        let label = Some(EVENTS.into());
        let page =
            reader.list(&ListQuery { label, before, limit: PAGE_SIZE, ..Default::default() })?;
        let mut records = Vec::new();
        for line in page.lines.iter().filter(|line| line.last_position > self.searched_to) {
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
        Ok((records, page.next.filter(|next| *next > self.searched_to)))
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
        Record::Added(branch) => vec![&mut branch.planned.work],
        Record::Edited { work, .. } => vec![work],
        _ => return None,
    };
    let count = works.into_iter().map(|work| erase(work, is_deleted)).filter(|it| *it).count();
    (count > 0).then_some(Entry { body: serde_json::to_string(&record).ok()?, ..entry })
}

/// Returns whether it has changed the work.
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
