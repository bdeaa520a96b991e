//! Stores the rows of one read, and deletes those that are stored. Rows that share a lane keep
//! their order. Within a read, a row that must stay holds up only its own lanes.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use handfast_core::outbox::waves;
use handfast_node_base::problem::{Problem, codes};
use handfast_participants::outbox::{OutboxFault, OutboxPage, OutboxRow, OutboxTable};
use handfast_runtime::stop_point;

use super::{Outbox, RowAge};
use crate::sagas::outbox::{RowLane, RowOrigin, RowToStore, may_pass};

/// After its start, the node leaves the rows of an unknown saga for so long in the table, where
/// they keep their order. An application that has started without the node stores its sagas then.
const SAGAS_STORED_WITHIN: Duration = Duration::from_secs(10);

/// What has become of a page.
pub(super) struct TakenPage {
    /// How many rows are deleted.
    pub(super) count: usize,
    /// The number of the first row that must be read again.
    pub(super) first_left: Option<i64>,
}

/// For the number of each row, whether it is stored. A row that is missing may be stored or not.
type StoredRows = BTreeMap<i64, Result<(), Problem>>;

impl Outbox {
    /// `uptime` is the time since the node has begun to drain.
    pub(super) async fn take_page(
        &self,
        table: &mut OutboxTable,
        page: &OutboxPage,
        uptime: Duration,
    ) -> Result<TakenPage, OutboxFault> {
        let rows = Vec::from_iter(page.rows.iter().filter(|row| row.request.is_some()));
        let oldest = |rows: &[&OutboxRow]| rows.iter().map(|row| row.age_ms).max().map(RowAge::new);
        self.state.lock().waiting = oldest(&rows);
        let results = self.store_in_order(&rows, page.is_full, uptime).await;
        let is_stored = |row: &&OutboxRow| matches!(results.get(&row.number), Some(Ok(())));
        let (stored, left): (Vec<_>, Vec<_>) = rows.into_iter().partition(is_stored);
        if !stored.is_empty() {
            stop_point::reach("outbox_rows_stored");
            table.delete(&stored).await?;
            stop_point::reach("outbox_rows_deleted");
        }
        if !page.is_full {
            self.state.lock().waiting = oldest(&left);
        }
        self.set_trouble(left.first().map(|row| match results.get(&row.number) {
            Some(Err(problem)) => format!("the row {} waits: {}", row.number, problem.line()),
            _ => {
                format!("the row {} waits: the node that holds its gid does not answer", row.number)
            }
        }));
        Ok(TakenPage { count: stored.len(), first_left: left.first().map(|row| row.number) })
    }

    async fn store_in_order(
        &self,
        rows: &[&OutboxRow],
        mut is_backlog: bool,
        uptime: Duration,
    ) -> StoredRows {
        let now_ms = self.coordinator.transaction_time_ms();
        let read = |row: &&OutboxRow| {
            let origin = RowOrigin {
                resource: self.settings.name.clone(),
                id: row.id.clone(),
                written_at_ms: now_ms.saturating_sub(row.age_ms),
                scope: self.scope.clone(),
            };
            self.sagas.read_row(row.number, origin, row.request.clone().unwrap_or_default())
        };
        let to_store: Vec<RowToStore> = rows.iter().map(read).collect();
        let lanes = Vec::from_iter(to_store.iter().map(RowToStore::lanes));
        // The rows of one gid may be kept, and a kept row takes no turn.
        let has_one_holder = self.coordinator.role().has_one_holder();
        let takes_turns = |lane: &RowLane| has_one_holder && !matches!(lane, RowLane::Gid(_));
        let may_await_saga = |at: usize| {
            uptime < SAGAS_STORED_WITHIN && Duration::from_millis(rows[at].age_ms) > uptime
        };
        let mut results = StoredRows::new();
        let mut blocked = HashSet::<&RowLane>::new();
        for wave in waves(lanes.iter().copied(), takes_turns) {
            let is_free = |at: &&usize| !lanes[**at].iter().any(|lane| blocked.contains(lane));
            let free = wave.iter().filter(is_free).map(|at| to_store[*at].clone()).collect();
            results.extend(self.sagas.store_rows(free, std::mem::take(&mut is_backlog)).await);
            let mut bad = Vec::new();
            for &at in &wave {
                let row = &to_store[at];
                if let Some(Err(problem)) = results.get(&row.number())
                    && !(row.is_kept() || may_pass(problem))
                    && !(problem.wire().code == codes::NO_SUCH_SAGA.name && may_await_saga(at))
                {
                    bad.push(row.clone().kept());
                }
            }
            results.extend(self.sagas.store_rows(bad, false).await);
            let is_left = |at: &&usize| !matches!(results.get(&rows[**at].number), Some(Ok(())));
            blocked.extend(wave.iter().filter(is_left).flat_map(|at| lanes[*at]));
        }
        results
    }
}
