//! What the task of one table remembers between its reads, and how it brings a signal or a
//! cancellation to its run. All of it can be learnt again from the table and the log.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures_util::future::join_all;
use handfast_node_base::problem::Problem;
use handfast_node_coordinator::Coordinator;
use handfast_participants::outbox::OutboxRow;
use tokio::time::Instant;

use super::{Outbox, copies::Copying};
use crate::sagas::outbox::{RowOrigin, RowResult, RowToStore};

/// No operator has dropped or mended a younger row, which a restore has then brought back.
const RESTORED_AFTER_MS: u64 = 500;

pub(super) struct TableReader<'a> {
    pub(super) outbox: &'a Outbox,
    /// When the node has begun to drain.
    pub(super) began: Instant,
    /// The signals and cancellations that have reached their runs, and may still be in the table.
    /// The key is the gid that keeps the row.
    pub(super) applied: HashMap<String, RowResult>,
    /// The cancellations whose run did not exist at the last look ahead, by that run's gid.
    pub(super) cancellations_ahead: HashMap<String, RowToStore>,
    /// When that look began, and when the next one is due.
    pub(super) looked_ahead: Option<(Instant, Instant)>,
    /// The gids that the last page has cancelled, if its commit may go on in the next page.
    pub(super) cancelled_before: HashSet<String>,
    /// The stored sagas for which no kept start waits.
    pub(super) sagas_without_waiting: HashSet<String>,
    pub(super) copying: Copying,
    /// The rows that were copied, and have stayed in the table.
    pub(super) copied_ids: HashSet<String>,
    /// After a loss: the time of the last page of copies that was compared with the log.
    pub(super) compared_to_ms: i64,
}

impl<'a> TableReader<'a> {
    pub(super) fn new(outbox: &'a Outbox) -> Self {
        Self {
            outbox,
            began: Instant::now(),
            applied: HashMap::new(),
            cancellations_ahead: HashMap::new(),
            looked_ahead: None,
            cancelled_before: HashSet::new(),
            sagas_without_waiting: HashSet::new(),
            copying: Copying::Off { since: Instant::now() },
            copied_ids: HashSet::new(),
            compared_to_ms: 0,
        }
    }

    /// `read_at_ms` is the time from which the rows' ages count.
    pub(super) fn parse(&self, rows: &[&OutboxRow], read_at_ms: u64) -> Vec<RowToStore> {
        let Outbox { settings, scope, sagas, .. } = self.outbox;
        let parse = |row: &&OutboxRow| {
            let origin = RowOrigin {
                resource: settings.name.clone(),
                id: row.id.clone(),
                number: row.number,
                written_at_ms: read_at_ms.saturating_sub(row.age_ms),
                scope: scope.clone(),
                is_lost: false,
            };
            sagas.read_row(origin, row.request.as_deref().unwrap_or_default())
        };
        rows.iter().map(parse).collect()
    }

    /// For each row, whether the log keeps it already. It must not be carried out then, because an
    /// operator may have dropped or mended it.
    pub(super) async fn find_repeats(
        &self,
        rows: &[&OutboxRow],
        parsed: &[RowToStore],
    ) -> Vec<Result<bool, Problem>> {
        let is_repeat = async |(row, parsed): (&&OutboxRow, &RowToStore)| match row.age_ms
            < RESTORED_AFTER_MS
        {
            true => Ok(false),
            false => Box::pin(self.outbox.sagas.has_gid(&parsed.kept_gid())).await,
        };
        join_all(rows.iter().zip(parsed).map(is_repeat)).await
    }

    /// Brings a signal or a cancellation to its run, unless it has got there.
    pub(super) async fn apply(&self, row: &RowToStore) -> Result<RowResult, Problem> {
        match self.applied.get(&row.kept_gid()) {
            Some(result) => Ok(*result),
            None => self.outbox.sagas.apply_row(row).await,
        }
    }

    /// Whether timers must wait for a signal or a cancellation that has met this problem.
    pub(super) fn holds_timers(&self, row: &OutboxRow, problem: &Problem) -> bool {
        let tried_for = self.began.elapsed().min(Duration::from_millis(row.age_ms));
        problem.wire().status >= 500
            && tried_for < Duration::from_millis(Coordinator::OUTBOX_HOLD_MS_MAX)
    }
}
