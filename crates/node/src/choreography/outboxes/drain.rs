//! The task of one outbox table: when it reads, and from where. [`handfast_core::outbox`] has the
//! rules for that.
//!
//! It polls, because a notification would take a global lock at each commit of the application, and
//! does not pass poolers. A *survey* looks at all rows from time to time: it counts those that are
//! set aside, and finds rows below the floor, as after a restore of the table. Each survey
//! comes with a new connection, because after a switch-over the old one may lead to the old
//! primary.

use std::{sync::Arc, time::Duration};

use handfast_core::outbox::ReadFloor;
use handfast_participants::outbox::{OutboxFault, OutboxSurvey, OutboxTable, WantedRows};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{Outbox, RowAge, reader::TableReader};

/// The pause between two reads is this part of the time since the last row, within these bounds.
const IDLE_TIME_PER_PAUSE: u32 = 16;
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
const CONNECT_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The least time between two surveys, and that as a multiple of a survey's duration.
const SURVEY_EVERY: Duration = Duration::from_secs(5);
const SURVEY_REST_FACTOR: u32 = 20;
/// A read may walk over this many numbers before the floor is worth another query.
const FLOOR_LAG: i64 = 256;

impl Outbox {
    /// Runs until the node stops.
    pub(super) async fn drain(self: Arc<Self>) {
        self.coordinator.ownership().until_active().await;
        if self.ignores_scopes {
            self.state.lock().is_misconfigured = true;
            return self.set_trouble(Some(format!(
                "a token has a scope, which would not apply to the rows: set \
                 `resources.{}.outbox_token` to the token whose rights they have, and restart",
                self.settings.name
            )));
        }
        let mut reader = TableReader::new(&self);
        loop {
            let trouble = match self.coordinator.api().check_may_queue() {
                Err(older_nodes) => older_nodes.line(),
                Ok(()) => {
                    let began_ms = self.coordinator.transaction_time_ms();
                    let Err(fault) = Box::pin(self.drain_until_fault(&mut reader)).await;
                    if matches!(fault, OutboxFault::Missing(_)) {
                        self.note_read(began_ms);
                    }
                    self.state.lock().is_misconfigured = !matches!(fault, OutboxFault::Failed(_));
                    fault.to_string()
                }
            };
            self.set_trouble(Some(trouble));
            sleep(CONNECT_AGAIN_AFTER).await;
        }
    }

    /// A new connection may lead to a restored database, so it begins with the first row.
    async fn drain_until_fault(
        self: &Arc<Self>,
        reader: &mut TableReader<'_>,
    ) -> Result<std::convert::Infallible, OutboxFault> {
        let loaded = self.sagas.load_waiting_rows(&self.resources).await;
        loaded.map_err(|problem| OutboxFault::Failed(problem.line()))?;
        let mut table = OutboxTable::open(&self.settings, self.limits).await?;
        Box::pin(reader.open_copies(&mut table)).await?;
        let mut next_table = JoinSet::new();
        let mut floor = ReadFloor::default();
        let mut has_moved = false;
        let mut has_left_signal = false;
        let mut is_survey_due = true;
        let mut was_full = false;
        let mut last_row_at = reader.began;
        let mut survey_at = Instant::now();
        loop {
            let may_rise = (has_moved || was_full || is_survey_due)
                && floor.highest_seen - floor.floor >= FLOOR_LAG;
            let settled = if may_rise { table.settled(floor).await? } else { 0 };
            let asked_at_ms = self.coordinator.transaction_time_ms();
            let page = table.read(floor.floor, WantedRows::All).await?;
            let read_at_ms = self.coordinator.transaction_time_ms();
            if page.is_full || has_left_signal {
                Box::pin(reader.look_ahead_if_due(&mut table, &page, floor.floor)).await?;
            }
            let taken = reader.take_page(&mut table, &page, read_at_ms).await?;
            self.state.lock().is_misconfigured = false;
            has_left_signal = taken.has_left_signal;
            let before = floor;
            let last_row = page.rows.last().map(|row| row.number);
            let after_page = last_row.filter(|_| page.is_full).map(|number| number + 1);
            if !page.is_by_time {
                floor.note_read(settled, last_row, taken.first_left.or(after_page));
            }
            has_moved = taken.count > 0 || floor != before;
            was_full = page.is_full;
            let mut is_complete = !page.is_full && !has_left_signal;
            if std::mem::take(&mut is_survey_due) {
                let survey_began = Instant::now();
                let survey = table.survey(floor.highest_seen).await?;
                survey_at =
                    Instant::now() + SURVEY_EVERY.max(survey_began.elapsed() * SURVEY_REST_FACTOR);
                let is_below_floor = survey.first_takeable.is_some_and(|it| it <= floor.floor);
                if is_below_floor || survey.owner != Some(self.settings.cluster.to_string()) {
                    table = OutboxTable::open(&self.settings, self.limits).await?;
                    (floor, is_complete) = (ReadFloor::default(), false);
                }
                self.note_set_aside(&survey);
                Box::pin(reader.maintain_copies(&mut table)).await?;
                Box::pin(self.sagas.sweep_waiting_rows()).await;
            }
            if is_complete {
                self.note_read(asked_at_ms);
                reader.forget_look_ahead();
            }
            if next_table.is_empty() && Instant::now() >= survey_at {
                let this = Arc::clone(self);
                next_table
                    .spawn(async move { OutboxTable::open(&this.settings, this.limits).await });
            }
            if let Some(opened) = next_table.try_join_next() {
                is_survey_due = true;
                match opened {
                    Ok(Ok(next)) => table = next,
                    // The server may have no connection left.
                    Ok(Err(OutboxFault::Failed(_))) | Err(_) => {}
                    Ok(Err(fault)) => return Err(fault),
                }
            }
            if taken.count > 0 {
                last_row_at = Instant::now();
            }
            if !(page.is_full && has_moved) {
                sleep((last_row_at.elapsed() / IDLE_TIME_PER_PAUSE).clamp(PAUSE_MIN, PAUSE_MAX))
                    .await;
            }
        }
    }

    fn note_set_aside(&self, survey: &OutboxSurvey) {
        let too_long = survey.too_long.map(|(count, first)| {
            format!(
                "{count} of its rows have more than {} bytes, the first with the number {first}: \
                 shorten or delete them",
                self.limits.bytes_max
            )
        });
        let too_old = survey.too_old.map(|(count, first)| {
            format!(
                "{count} of its rows are too old for `retention_ms`, the first with the number \
                 {first}: delete those that have taken effect before a restore of the database, \
                 and set `written_at` of the others to the present"
            )
        });
        let why = Vec::from_iter(too_long.into_iter().chain(too_old)).join("; ");
        let set_aside = survey.oldest_aside_ms.map(|ms| (RowAge::new(ms), why.clone()));
        let is_any = set_aside.is_some();
        if std::mem::replace(&mut self.state.lock().set_aside, set_aside).is_none() && is_any {
            tracing::warn!(resource = self.settings.name, why, "rows stay in the outbox table");
        }
    }
}
