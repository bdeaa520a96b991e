//! Reads the signals and cancellations past the rows that wait in the table, and brings them to
//! their runs. So timers need not wait for a backlog, and a start learns of its cancellation.
//!
//! Those rows stay in the table until their own page is stored.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures_util::future::join_all;
use handfast_participants::outbox::{OutboxFault, OutboxPage, OutboxRow, OutboxTable, WantedRows};
use tokio::time::Instant;

use super::reader::TableReader;
use crate::sagas::outbox::{RowKind, RowResult, RowToStore, may_come_later};

/// The time until the next look, as a multiple of a look's duration.
const REST_FACTOR: u32 = 10;

/// What a look has found out.
#[derive(Default)]
struct Look {
    applied: HashMap<String, RowResult>,
    cancellations: HashMap<String, RowToStore>,
    /// The gids with a row that must wait, which the later ones must not overtake.
    waiting_gids: HashSet<String>,
    holds_timers: bool,
}

impl TableReader<'_> {
    /// Looks at the rows above `floor`, if the last look is long ago, or older than a row of the
    /// page.
    pub(super) async fn look_ahead_if_due(
        &mut self,
        table: &mut OutboxTable,
        page: &OutboxPage,
        mut floor: i64,
    ) -> Result<(), OutboxFault> {
        let began = Instant::now();
        let youngest_ms = page.rows.iter().map(|row| u128::from(row.age_ms)).min();
        if self.looked_ahead.is_some_and(|(last, next)| {
            began < next && youngest_ms.is_none_or(|ms| ms > (began - last).as_millis())
        }) {
            return Ok(());
        }
        let began_ms = self.outbox.coordinator.transaction_time_ms();
        let mut look = Look::default();
        loop {
            let page = table.read(floor, WantedRows::SignalsAndCancellations).await?;
            self.apply_page(&page, &mut look).await;
            match page.rows.last().filter(|_| page.is_full) {
                Some(last) => floor = last.number,
                None => break,
            }
        }
        if !look.holds_timers {
            self.outbox.note_read(began_ms);
        }
        self.applied = look.applied;
        self.cancellations_ahead = look.cancellations;
        self.looked_ahead = Some((began, Instant::now() + began.elapsed() * REST_FACTOR));
        Ok(())
    }

    /// No signal or cancellation is left in the table.
    pub(super) fn forget_look_ahead(&mut self) {
        if self.looked_ahead.take().is_some() {
            (self.applied, self.cancellations_ahead) = Default::default();
        }
    }

    async fn apply_page(&self, page: &OutboxPage, look: &mut Look) {
        let rows = Vec::from_iter(page.rows.iter().filter(|row| row.request.is_some()));
        let parsed = self.parse(&rows, self.outbox.coordinator.transaction_time_ms());
        let repeats = self.find_repeats(&rows, &parsed).await;
        let mut by_gid = BTreeMap::<&str, Vec<(&OutboxRow, &RowToStore)>>::new();
        for ((row, parsed), is_repeat) in rows.iter().zip(&parsed).zip(repeats) {
            match is_repeat {
                _ if !parsed.is_signal_or_cancellation() => {}
                Ok(true) => {}
                Ok(false) => by_gid.entry(parsed.about()).or_default().push((row, parsed)),
                Err(_) => {
                    look.holds_timers = true;
                    look.note_waiting(parsed);
                }
            }
        }
        let apply = async |(gid, rows): (&str, Vec<(&OutboxRow, &RowToStore)>)| {
            let mut of_gid = Look::default();
            for (row, parsed) in rows {
                if look.waiting_gids.contains(gid) || !of_gid.waiting_gids.is_empty() {
                    of_gid.note_waiting(parsed);
                    continue;
                }
                match self.apply(parsed).await {
                    Ok(result) => drop(of_gid.applied.insert(parsed.kept_gid(), result)),
                    Err(problem) if may_come_later(&problem) => {
                        of_gid.holds_timers |= self.holds_timers(row, &problem);
                        of_gid.note_waiting(parsed);
                    }
                    // Its own page keeps it for an operator.
                    Err(_) => {}
                }
            }
            of_gid
        };
        for of_gid in join_all(by_gid.into_iter().map(apply)).await {
            look.applied.extend(of_gid.applied);
            look.cancellations.extend(of_gid.cancellations);
            look.waiting_gids.extend(of_gid.waiting_gids);
            look.holds_timers |= of_gid.holds_timers;
        }
    }
}

impl Look {
    fn note_waiting(&mut self, row: &RowToStore) {
        self.waiting_gids.insert(row.about().into());
        if row.kind == RowKind::Cancellation {
            self.cancellations.entry(row.about().into()).or_insert_with(|| row.clone());
        }
    }
}
