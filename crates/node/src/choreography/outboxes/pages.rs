//! Stores the rows of one read, and deletes those that are stored. Rows that share a lane keep
//! their order. Within a read, a row that must stay holds up only its own lanes.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use futures_util::future::{join, join_all};
use handfast_core::outbox::waves;
use handfast_node_base::problem::{Problem, codes};
use handfast_participants::outbox::{OutboxFault, OutboxPage, OutboxRow, OutboxTable};
use handfast_runtime::stop_point;

use super::{RowAge, reader::TableReader};
use crate::sagas::outbox::{KeptBecause, RowKind, RowLane, RowToStore, may_come_later, may_pass};

/// After its start, the node leaves the rows of an unknown saga for so long in the table, from
/// which they are taken much faster. An application that has started without the node stores its
/// sagas then.
const SAGAS_STORED_WITHIN: Duration = Duration::from_secs(10);

/// What has become of a page.
pub(super) struct TakenPage {
    /// How many rows are deleted.
    pub(super) count: usize,
    /// The number of the first row that must be read again.
    pub(super) first_left: Option<i64>,
    /// Whether a signal or a cancellation is among such rows.
    pub(super) has_left_signal: bool,
}

/// For the number of each row, whether it is stored. A row that is missing may be stored or not.
type StoredRows = BTreeMap<i64, Result<(), Problem>>;

impl TableReader<'_> {
    /// `read_at_ms` is the time from which the rows' ages count.
    pub(super) async fn take_page(
        &mut self,
        table: &mut OutboxTable,
        page: &OutboxPage,
        read_at_ms: u64,
    ) -> Result<TakenPage, OutboxFault> {
        let outbox = self.outbox;
        let rows = Vec::from_iter(page.rows.iter().filter(|row| row.request.is_some()));
        let oldest = |rows: &[&OutboxRow]| rows.iter().map(|row| row.age_ms).max().map(RowAge::new);
        outbox.state.lock().waiting = oldest(&rows);
        let mut parsed = self.parse(&rows, read_at_ms);
        self.copy_rows(table, &parsed).await?;
        let mut results = StoredRows::new();
        for (row, is_repeat) in rows.iter().zip(self.find_repeats(&rows, &parsed).await) {
            if !matches!(is_repeat, Ok(false)) {
                results.insert(row.number, is_repeat.map(drop));
            }
        }
        self.place_starts(&rows, &mut parsed, &mut results).await;
        self.add_cancellations(&mut parsed, &results);
        self.store_in_order(&rows, &parsed, page.is_full, &mut results).await;
        let is_stored = |number: i64| matches!(results.get(&number), Some(Ok(())));
        let mut has_left_signal = false;
        self.cancelled_before.clear();
        for row in parsed.iter().filter(|row| row.is_signal_or_cancellation()) {
            has_left_signal |= !is_stored(row.number());
            if is_stored(row.number()) && row.kind == RowKind::Cancellation {
                self.cancellations_ahead.remove(row.about());
                self.cancelled_before.extend(page.is_full.then(|| row.about().into()));
            }
        }
        let (stored, left): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|row| is_stored(row.number));
        self.copied_ids = left.iter().map(|row| row.id.clone()).collect();
        if !stored.is_empty() {
            stop_point::reach("outbox_rows_stored");
            table.delete(&stored).await?;
            stop_point::reach("outbox_rows_deleted");
        }
        if !page.is_full {
            outbox.state.lock().waiting = oldest(&left);
        }
        outbox.set_trouble(left.first().map(|row| match results.get(&row.number) {
            Some(Err(problem)) => format!("the row {} waits: {}", row.number, problem.line()),
            _ => {
                format!("the row {} waits: the node that holds its gid does not answer", row.number)
            }
        }));
        let first_left = left.first().map(|row| row.number);
        Ok(TakenPage { count: stored.len(), first_left, has_left_signal })
    }

    /// Puts the starts of a saga that is not stored into one order, and with them the later starts
    /// that must not overtake those.
    async fn place_starts(
        &mut self,
        rows: &[&OutboxRow],
        parsed: &mut [RowToStore],
        results: &mut StoredRows,
    ) {
        let mut has_waiting = HashMap::new();
        for (row, parsed) in rows.iter().zip(parsed) {
            let RowKind::Start { saga, is_stored } = &parsed.kind else { continue };
            let keeps_order = parsed.lanes().len() > 1;
            if *is_stored && (!keeps_order || self.sagas_without_waiting.contains(saga)) {
                continue;
            }
            let (saga, is_stored) = (saga.clone(), *is_stored);
            if is_stored && !has_waiting.contains_key(&saga) {
                let found = self.outbox.sagas.has_waiting_starts(&self.outbox.settings.name, &saga);
                has_waiting.insert(saga.clone(), Box::pin(found).await);
            }
            match has_waiting.get(&saga) {
                Some(Ok(false)) if is_stored => drop(self.sagas_without_waiting.insert(saga)),
                Some(Err(problem)) => {
                    results.entry(row.number).or_insert(Err(problem.wire().clone().into()));
                }
                _ => {
                    self.sagas_without_waiting.remove(&saga);
                    has_waiting.insert(saga.clone(), Ok(true));
                    parsed.join_starts_of(&saga);
                    if is_stored || !self.may_await_saga(row) {
                        *parsed = parsed.clone().kept(KeptBecause::AwaitsSaga(saga));
                    }
                }
            }
        }
    }

    fn may_await_saga(&self, row: &OutboxRow) -> bool {
        let uptime = self.began.elapsed();
        uptime < SAGAS_STORED_WITHIN && Duration::from_millis(row.age_ms) > uptime
    }

    /// Gives each start and delivery the cancellation that the table has for its gid.
    fn add_cancellations(&self, parsed: &mut [RowToStore], repeats: &StoredRows) {
        let is_new = |row: &&RowToStore| {
            row.kind == RowKind::Cancellation && !matches!(repeats.get(&row.number()), Some(Ok(())))
        };
        let by_gid = |row: &RowToStore| (row.about().to_owned(), row.clone());
        let in_page: HashMap<_, _> = parsed.iter().rev().filter(is_new).map(by_gid).collect();
        for row in parsed.iter_mut().filter(|row| !row.is_signal_or_cancellation()) {
            if let Some(cancellation) =
                in_page.get(row.about()).or(self.cancellations_ahead.get(row.about()))
            {
                row.set_cancellation(cancellation);
            }
        }
    }

    /// `results` has the rows that need not or cannot be stored.
    async fn store_in_order(
        &self,
        rows: &[&OutboxRow],
        parsed: &[RowToStore],
        mut is_backlog: bool,
        results: &mut StoredRows,
    ) {
        let sagas = &self.outbox.sagas;
        let has_one_holder = self.outbox.coordinator.role().has_one_holder();
        // A later row of a gid depends on what has become of the earlier one.
        let takes_turns = |lane: &RowLane| has_one_holder && !matches!(lane, RowLane::Gid(_));
        let mut cancelled =
            HashSet::<&str>::from_iter(self.cancelled_before.iter().map(String::as_str));
        let mut blocked = HashSet::<&RowLane>::new();
        for wave in waves(parsed.iter().map(RowToStore::lanes), takes_turns) {
            let (mut to_store, mut to_apply) = (Vec::new(), Vec::new());
            for &at in &wave {
                let row = &parsed[at];
                let is_free = !row.lanes().iter().any(|lane| blocked.contains(lane));
                match results.get(&row.number()) {
                    Some(Ok(())) => {}
                    None if is_free && row.is_signal_or_cancellation() => to_apply.push(at),
                    None if is_free => match self.unless_cancelled(row, &cancelled).await {
                        Ok(row) => to_store.push(row),
                        Err(problem) => {
                            results.insert(row.number(), Err(problem));
                            blocked.extend(row.lanes());
                        }
                    },
                    _ => blocked.extend(row.lanes()),
                }
            }
            let tried = HashSet::<i64>::from_iter(
                to_store.iter().filter(|row| !row.is_kept()).map(RowToStore::number),
            );
            let (stored, applied) = join(
                sagas.store_rows(to_store, std::mem::take(&mut is_backlog)),
                join_all(to_apply.iter().map(|at| self.apply(&parsed[*at]))),
            )
            .await;
            results.extend(stored);
            let mut to_keep = Vec::new();
            for &at in wave.iter().filter(|at| tried.contains(&rows[**at].number)) {
                if let Some(Err(problem)) = results.get(&rows[at].number)
                    && !may_pass(problem)
                    && !(problem.wire().code == codes::NO_SUCH_SAGA.name
                        && self.may_await_saga(rows[at]))
                {
                    to_keep.push(parsed[at].clone().kept(KeptBecause::Refused));
                }
            }
            for (at, result) in to_apply.into_iter().zip(applied) {
                let because = match result {
                    Ok(result) => KeptBecause::Done(result),
                    Err(problem) if self.holds_timers(rows[at], &problem) => {
                        results.insert(rows[at].number, Err(problem));
                        continue;
                    }
                    Err(problem) if may_come_later(&problem) => KeptBecause::Untried,
                    Err(_) => KeptBecause::Refused,
                };
                to_keep.push(parsed[at].clone().kept(because));
            }
            let is_waiting = |row: &&RowToStore| matches!(row.because, KeptBecause::Untried);
            let waiting = Vec::from_iter(to_keep.iter().filter(is_waiting).cloned());
            results.extend(sagas.store_rows(to_keep, false).await);
            waiting.iter().for_each(|row| sagas.note_waiting_row(row));
            for row in wave.iter().map(|at| &parsed[*at]) {
                if !matches!(results.get(&row.number()), Some(Ok(()))) {
                    blocked.extend(row.lanes());
                }
                cancelled.extend((row.kind == RowKind::Cancellation).then(|| row.about()));
            }
        }
    }

    /// The row as it is to be stored, given the gids that the rows before it have cancelled.
    async fn unless_cancelled(
        &self,
        row: &RowToStore,
        cancelled: &HashSet<&str>,
    ) -> Result<RowToStore, Problem> {
        let gid = row.about();
        let follows_cancellation =
            matches!(row.kind, RowKind::Start { .. }) && cancelled.contains(gid);
        let sagas = &self.outbox.sagas;
        let mut row = row.clone();
        if follows_cancellation && Box::pin(sagas.has_gid(gid)).await? {
            return Ok(row.kept(KeptBecause::GidIsCancelled(gid.into())));
        }
        if !row.is_kept() {
            sagas.add_waiting_cancellation(&mut row).await?;
        }
        Ok(row)
    }
}
