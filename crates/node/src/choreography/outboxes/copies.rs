//! Copies each row into the application's database before the node acts on it. The row is deleted
//! afterwards, so if the node's log loses its end, only the copy tells of the request.
//!
//! Each page of copies names the last loss of the log. If the last page names another, the copies
//! are compared with the log before any row is taken. An empty page then records that.

use std::{collections::BTreeSet, time::Duration};

use handfast_node_base::problem::{Problem, codes};
use handfast_participants::outbox::{CopiedPage, OutboxFault, OutboxTable};
use handfast_runtime::now_ms;
use handfast_wire as wire;
use tokio::time::Instant;

use super::{Outbox, Outboxes, reader::TableReader};
use crate::sagas::outbox::{CopiedRow, RowToStore};

/// A page ends with the request that takes it over so many bytes.
const PAGE_BYTES: usize = 256 * 1024;
/// How many copies are compared with the log at once.
const COMPARED_AT_ONCE: usize = 512;
/// Each attempt that fails is an error in the database's own log.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// Stands for the gids of the empty page with which copying begins, or goes on after a gap.
const BEGINNING: &str = "(beginning)";
const CURE: &str = "create `handfast_outbox_taken` with the SQL of `handfast outbox schema`, and \
    give the node's user SELECT, INSERT, UPDATE and DELETE on it";

/// Whether the task of a table writes copies.
#[derive(Clone, Copy)]
pub(super) enum Copying {
    /// `last_ms` is the time of the last page.
    On { last_ms: i64 },
    /// The table or a right has been missing since then.
    Off { since: Instant },
}

impl TableReader<'_> {
    /// Finds out whether copies can be written, and keeps the rows that the log has lost.
    pub(super) async fn open_copies(&mut self, table: &mut OutboxTable) -> Result<(), OutboxFault> {
        let opened = async {
            let last = table.last_copy().await?;
            let loss_ms = self.outbox.loss_ms();
            let is_compared = loss_ms == 0 || last.is_some_and(|(_, of_last)| of_last == loss_ms);
            if !is_compared {
                self.keep_lost_rows(table).await?;
            }
            self.copying = Copying::On { last_ms: last.map_or(0, |(taken_ms, _)| taken_ms) };
            if last.is_none() || self.outbox.state.lock().without_copies.is_some() {
                self.write_page(table, BEGINNING.into(), &[]).await?;
                self.outbox.state.lock().copies_since_ms = now_ms();
            } else if !is_compared {
                self.add_page(table, &[]).await?;
            }
            let mut state = self.outbox.state.lock();
            state.are_copies_compared = true;
            state.without_copies = None;
            Ok(())
        };
        let opened = opened.await;
        self.go_on_without_copies(opened)
    }

    /// Deletes old copies, or looks again whether copies can be written.
    pub(super) async fn maintain_copies(
        &mut self,
        table: &mut OutboxTable,
    ) -> Result<(), OutboxFault> {
        match self.copying {
            Copying::On { last_ms } => {
                // The log knows all rows of younger copies, unless it has lost them.
                let old_ms = to_sql(now_ms().saturating_sub(self.outbox.limits.age_ms_max));
                let pruned = async {
                    // One page must stay, to name the last loss.
                    if last_ms < old_ms {
                        self.add_page(table, &[]).await?;
                    }
                    table.prune_copies(old_ms).await
                };
                let pruned = pruned.await;
                self.go_on_without_copies(pruned)
            }
            Copying::Off { since } if since.elapsed() < TRY_AGAIN_AFTER => Ok(()),
            Copying::Off { .. } => self.open_copies(table).await,
        }
    }

    /// Returns when each row has a copy, or none can be written.
    pub(super) async fn copy_rows(
        &mut self,
        table: &mut OutboxTable,
        rows: &[RowToStore],
    ) -> Result<(), OutboxFault> {
        let new = rows.iter().filter(|row| !self.copied_ids.contains(row.id()));
        let copies = Vec::from_iter(new.map(RowToStore::copy));
        let mut first = 0;
        let mut bytes = 0;
        for (at, copy) in copies.iter().enumerate() {
            bytes += copy.request.as_deref().map_or(0, str::len);
            if bytes > PAGE_BYTES || at + 1 == copies.len() {
                let added = self.add_page(table, &copies[first..=at]).await;
                self.go_on_without_copies(added)?;
                first = at + 1;
                bytes = 0;
            }
        }
        Ok(())
    }

    async fn add_page(
        &mut self,
        table: &mut OutboxTable,
        copies: &[CopiedRow<'_>],
    ) -> Result<(), OutboxFault> {
        let gids = Vec::from_iter(copies.iter().map(|copy| &*copy.gid)).join(",");
        self.write_page(table, gids, copies).await
    }

    async fn write_page(
        &mut self,
        table: &mut OutboxTable,
        gids: String,
        copies: &[CopiedRow<'_>],
    ) -> Result<(), OutboxFault> {
        let Copying::On { last_ms } = &mut self.copying else { return Ok(()) };
        *last_ms = to_sql(now_ms()).max(*last_ms + 1);
        let page = CopiedPage {
            taken_ms: *last_ms,
            loss_ms: self.outbox.loss_ms(),
            gids,
            requests: serde_json::to_vec(copies).expect("text keys only"),
        };
        table.add_copies(&page).await
    }

    async fn keep_lost_rows(&mut self, table: &mut OutboxTable) -> Result<(), OutboxFault> {
        let Outbox { settings, scope, sagas, .. } = self.outbox;
        loop {
            let pages = table.copies_after(self.compared_to_ms, None).await?;
            let Some(last) = pages.last() else { return Ok(()) };
            let mut copies = Vec::new();
            for page in &pages {
                copies.extend(rows_of(page)?);
                if page.gids == BEGINNING {
                    self.outbox.state.lock().copies_since_ms = page.taken_ms.unsigned_abs();
                }
                if copies.len() >= COMPARED_AT_ONCE || page.taken_ms == last.taken_ms {
                    let copies = std::mem::take(&mut copies);
                    let kept =
                        Box::pin(sagas.keep_lost_rows((&settings.name, scope), copies)).await;
                    kept.map_err(|problem| {
                        let why = problem.line();
                        OutboxFault::Failed(format!(
                            "the rows of the lost period come first: {why}"
                        ))
                    })?;
                    self.compared_to_ms = page.taken_ms;
                }
            }
        }
    }

    /// A missing table or right must not stop an application's orders.
    fn go_on_without_copies(&mut self, done: Result<(), OutboxFault>) -> Result<(), OutboxFault> {
        let Err(OutboxFault::Missing(cause) | OutboxFault::Denied(cause)) = done else {
            return done;
        };
        self.copying = Copying::Off { since: Instant::now() };
        let why = format!("{cause}; {CURE}");
        if self.outbox.state.lock().without_copies.replace(why.clone()).is_none() {
            let resource = &self.outbox.settings.name;
            tracing::warn!(
                resource,
                why,
                "a restore of the node would lose the rows that it takes"
            );
        }
        Ok(())
    }
}

impl Outbox {
    fn loss_ms(&self) -> i64 {
        to_sql(self.sagas.lost_at_ms().unwrap_or(0))
    }

    /// Why the lost rows of this table may not all be listed.
    fn doubt(&self, from_ms: Option<u64>, until_ms: u64) -> Option<String> {
        let lost_for_ms = from_ms.map(|from_ms| until_ms.saturating_sub(from_ms));
        let state = self.state.lock();
        let why = match &state.without_copies {
            Some(why) => why,
            None if !state.are_copies_compared => "its copies are not read yet; ask again",
            None if state.copies_since_ms > from_ms.unwrap_or(0) => {
                "it had no table for copies, or no right to it, in a part of the lost period"
            }
            None if lost_for_ms.is_none_or(|ms| ms > self.limits.age_ms_max) => {
                "its copies are kept only for nine tenths of `retention_ms`"
            }
            None => return None,
        };
        Some(format!("the outbox of `{}` may have had more rows: {why}", self.settings.name))
    }

    async fn erase_copies(&self, gids: &[&str]) -> Result<(), OutboxFault> {
        let mut table = OutboxTable::connect(&self.settings, self.limits).await?;
        let mut after_ms = 0;
        loop {
            let pages = table.copies_after(after_ms, Some(gids)).await?;
            let Some(last) = pages.last() else { return Ok(()) };
            after_ms = last.taken_ms;
            for page in pages {
                let mut copies = rows_of(&page)?;
                for copy in copies.iter_mut().filter(|copy| gids.contains(&&*copy.gid)) {
                    copy.request = None;
                }
                let requests = serde_json::to_vec(&copies).expect("text keys only");
                table.replace_copies(&CopiedPage { requests, ..page }).await?;
            }
        }
    }
}

impl Outboxes {
    /// Adds the rows that the log has lost, and says why there may be more.
    pub(crate) async fn add_lost_rows(&self, loss: &mut wire::Loss) -> Result<(), Problem> {
        let Some(Outbox { sagas, .. }) = self.tables.first().map(|it| &**it) else { return Ok(()) };
        if let Some(until_ms) = sagas.lost_at_ms() {
            let doubts = self.tables.iter().filter_map(|it| it.doubt(loss.from_ms, until_ms));
            loss.incomplete.extend(doubts);
        }
        sagas.add_lost_rows(loss).await
    }

    /// Erases the requests of the rows that name these gids. The gids stay, to stop a repeat.
    pub(crate) async fn erase_copies(&self, gids: &BTreeSet<String>) -> Result<(), Problem> {
        if gids.is_empty() {
            return Ok(());
        }
        let gids = Vec::from_iter(gids.iter().map(String::as_str));
        // Two erasures that rewrite one page would each bring back the other's request.
        let _alone = self.erasing.lock().await;
        for outbox in self.tables.iter() {
            let (code, why, cure) = match Box::pin(outbox.erase_copies(&gids)).await {
                Ok(()) | Err(OutboxFault::Missing(_)) => continue,
                Err(OutboxFault::Denied(why)) => {
                    (&codes::WRONG_STATE, why, format!("First {CURE}."))
                }
                Err(fault) => (&codes::NOT_READY, fault.to_string(), "Repeat the command.".into()),
            };
            let resource = &outbox.settings.name;
            let detail = format!("`{resource}` may have copies of outbox rows: {why}");
            return Err(Problem::new(code, detail).cure(cure));
        }
        Ok(())
    }
}

fn rows_of(page: &CopiedPage) -> Result<Vec<CopiedRow<'static>>, OutboxFault> {
    serde_json::from_slice(&page.requests).map_err(|_| {
        let row = format!("the row {} of `handfast_outbox_taken`", page.taken_ms);
        OutboxFault::Failed(format!("{row} is not as the node has written it: delete it"))
    })
}

fn to_sql(ms: u64) -> i64 {
    ms.try_into().unwrap_or(i64::MAX)
}
