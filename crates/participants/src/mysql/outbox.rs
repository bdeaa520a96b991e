//! The statements that drain an outbox table. The connection has READ COMMITTED, and each statement
//! goes by the primary key, so the node locks no gap and no row of an open transaction.

use std::time::{Duration, Instant};

use handfast_core::outbox::ReadFloor;
use mysql_async::{
    Conn, Error, Row,
    prelude::{FromValue, Queryable as _},
};

use super::errors::{self, NO_SUCH_TABLE};
use crate::{
    Settings,
    outbox::{
        COPIES_CHECKS, CopiedPage, OutboxFault, OutboxRow, OutboxSurvey, PAGE_ROWS, PAGES_PER_READ,
        PRUNED_AT_ONCE, RowLimits, SHORT_BYTES, WantedRows, survey_query,
    },
};

/// With `sql_safe_updates`, MariaDB would refuse the `DELETE`.
const SETTINGS: &str =
    "SET NAMES utf8mb4, sql_select_limit = 18446744073709551615, sql_safe_updates = 0";
const BYTES: &str = "LENGTH(request)";
/// A zero date has no age, and counts as old.
const AGE_MS: &str =
    "COALESCE(TIMESTAMPDIFF(MICROSECOND, written_at, UTC_TIMESTAMP(3)) DIV 1000, 1000000000000000)";
const BY_NUMBER: &str = "handfast_outbox FORCE INDEX (PRIMARY)";
/// The errors for a table and for a column that the user may not use.
const DENIED: [u16; 2] = [1142, 1143];
/// How long a writer may take from getting its number to writing its row. The server tells nothing
/// of that moment without further rights. A slower writer's row is found by the next survey.
const WRITTEN_WITHIN: Duration = Duration::from_millis(500);

pub(crate) struct MysqlOutbox {
    conn: Conn,
    /// A number, and when it was seen.
    candidate: Option<(i64, Instant)>,
    settled: i64,
}

pub(crate) async fn connect(settings: &Settings) -> Result<MysqlOutbox, OutboxFault> {
    let mut conn = super::table::connect(settings).await.map_err(OutboxFault::Failed)?;
    conn.query_drop(SETTINGS).await?;
    Ok(MysqlOutbox { conn, candidate: None, settled: 0 })
}

impl From<Error> for OutboxFault {
    fn from(error: Error) -> Self {
        let why = errors::in_words(&error);
        match errors::number(&error) {
            NO_SUCH_TABLE => Self::Missing(why),
            number if DENIED.contains(&number) => Self::Denied(why),
            _ => Self::Failed(why),
        }
    }
}

impl MysqlOutbox {
    /// Returns the owner. The insertion fails on a replica, where no row could be deleted.
    pub(crate) async fn claim(&mut self, cluster: &str) -> Result<String, OutboxFault> {
        const CLAIM: &str =
            "INSERT IGNORE INTO handfast_outbox_owner (only_row, cluster) VALUES (1, ?)";
        self.conn.exec_drop(CLAIM, (cluster,)).await?;
        column(&mut self.one_row("SELECT cluster FROM handfast_outbox_owner").await?, 0)
    }

    /// With another engine, the row of a transaction that rolls back would stay. Returns no
    /// roles, because these servers have none to which everybody belongs by default.
    pub(crate) async fn check(&mut self) -> Result<Vec<String>, OutboxFault> {
        const ENGINE: &str = "SELECT engine FROM information_schema.tables \
            WHERE table_schema = DATABASE() AND table_name = 'handfast_outbox'";
        self.conn.query_drop("DELETE FROM handfast_outbox WHERE 1 = 0").await?;
        match column::<String>(&mut self.one_row(ENGINE).await?, 0)? {
            engine if engine.eq_ignore_ascii_case("InnoDB") => Ok(Vec::new()),
            engine => Err(OutboxFault::Failed(format!("its engine is {engine}, and not InnoDB"))),
        }
    }

    /// A dirty read shows the rows of open transactions.
    pub(crate) async fn settled(
        &mut self,
        ReadFloor { floor, highest_seen }: ReadFloor,
        RowLimits { bytes_max, age_ms_max }: RowLimits,
    ) -> Result<i64, OutboxFault> {
        let (candidate, seen) = *self.candidate.get_or_insert((highest_seen, Instant::now()));
        if seen.elapsed() < WRITTEN_WITHIN {
            return Ok(self.settled);
        }
        self.conn.query_drop("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED").await?;
        // A query that opens no partition is no transaction, and leaves that level to the next.
        self.conn.query_drop("START TRANSACTION").await?;
        let query = format!(
            "SELECT number FROM {BY_NUMBER} WHERE number > {floor} AND number <= {candidate} \
             AND {BYTES} <= {bytes_max} AND {AGE_MS} <= {age_ms_max} ORDER BY number LIMIT 1"
        );
        let first = self.conn.query_first::<Row, _>(query).await?;
        self.conn.query_drop("COMMIT AND NO CHAIN NO RELEASE").await?;
        self.settled = match first {
            Some(mut row) => column::<i64>(&mut row, 0)? - 1,
            None => candidate,
        };
        self.candidate = Some((highest_seen, Instant::now()));
        Ok(self.settled)
    }

    pub(crate) async fn read(
        &mut self,
        floor: i64,
        wanted: WantedRows,
    ) -> Result<Vec<OutboxRow>, OutboxFault> {
        let condition = wanted.condition();
        let query = format!(
            "SELECT number, id, {AGE_MS}, {BYTES}, \
             CASE WHEN {BYTES} <= {SHORT_BYTES} THEN request END \
             FROM {BY_NUMBER} WHERE number > {floor} {condition} ORDER BY number LIMIT {PAGE_ROWS}"
        );
        let mut rows = Vec::new();
        for row in &mut self.conn.query::<Row, _>(query).await? {
            let key = (column(row, 0)?, column(row, 1)?);
            rows.push(OutboxRow::new(key, column(row, 2)?, column(row, 3)?, column(row, 4)?));
        }
        Ok(rows)
    }

    pub(crate) async fn requests(
        &mut self,
        numbers: &[i64],
        bytes_max: usize,
    ) -> Result<Vec<(i64, String, Vec<u8>)>, OutboxFault> {
        let numbers = list(numbers.iter().map(i64::to_string));
        let query = format!(
            "SELECT number, id, request FROM {BY_NUMBER} \
             WHERE number IN ({numbers}) AND {BYTES} <= {bytes_max}"
        );
        let mut rows = self.conn.query::<Row, _>(query).await?;
        rows.iter_mut().map(|row| Ok((column(row, 0)?, column(row, 1)?, column(row, 2)?))).collect()
    }

    /// By number and id, because a restored table may have other rows under these numbers. Only
    /// this form of `DELETE` takes an index hint.
    pub(crate) async fn delete(&mut self, rows: &[&OutboxRow]) -> Result<(), OutboxFault> {
        let numbers = list(rows.iter().map(|row| row.number.to_string()));
        let ids = list(rows.iter().map(|row| format!("x'{}'", crate::hex::hex(row.id.as_bytes()))));
        let statement = format!(
            "DELETE handfast_outbox FROM {BY_NUMBER} WHERE number IN ({numbers}) AND id IN ({ids})"
        );
        Ok(self.conn.query_drop(statement).await?)
    }

    pub(crate) async fn survey(
        &mut self,
        up_to: i64,
        limits: RowLimits,
    ) -> Result<OutboxSurvey, OutboxFault> {
        let mut row = self.one_row(&survey_query(BYTES, AGE_MS, up_to, limits)).await?;
        let mut numbers = [None; 6];
        for (at, number) in numbers.iter_mut().enumerate() {
            *number = column(&mut row, at + 1)?;
        }
        Ok(OutboxSurvey::new(column(&mut row, 0)?, numbers))
    }

    pub(crate) async fn last_copy(&mut self) -> Result<Option<(i64, i64)>, OutboxFault> {
        const LAST: &str =
            "SELECT taken_ms, loss_ms FROM handfast_outbox_taken ORDER BY taken_ms DESC LIMIT 1";
        for check in COPIES_CHECKS {
            self.conn.query_drop(check).await?;
        }
        let last = self.conn.query_first::<Row, _>(LAST).await?;
        last.map(|mut row| Ok((column(&mut row, 0)?, column(&mut row, 1)?))).transpose()
    }

    pub(crate) async fn add_copies(&mut self, page: &CopiedPage) -> Result<(), OutboxFault> {
        const ADD: &str = "INSERT INTO handfast_outbox_taken (taken_ms, loss_ms, gids, requests) \
            VALUES (?, ?, ?, ?)";
        let values = (page.taken_ms, page.loss_ms, &*page.gids, &*page.requests);
        Ok(self.conn.exec_drop(ADD, values).await?)
    }

    pub(crate) async fn copies_after(
        &mut self,
        taken_ms: i64,
        gids: Option<&[&str]>,
    ) -> Result<Vec<CopiedPage>, OutboxFault> {
        let has = |gid: &&str| format!("FIND_IN_SET(x'{}', gids)", crate::hex::hex(gid.as_bytes()));
        let has_any = gids.map(|gids| Vec::from_iter(gids.iter().map(has)).join(" OR "));
        let query = format!(
            "SELECT taken_ms, loss_ms, gids, requests FROM handfast_outbox_taken \
             WHERE taken_ms > {taken_ms} AND ({}) ORDER BY taken_ms LIMIT {PAGES_PER_READ}",
            has_any.as_deref().unwrap_or("TRUE")
        );
        let page = |row: &mut Row| {
            Ok(CopiedPage {
                taken_ms: column(row, 0)?,
                loss_ms: column(row, 1)?,
                gids: column(row, 2)?,
                requests: column(row, 3)?,
            })
        };
        self.conn.query::<Row, _>(query).await?.iter_mut().map(page).collect()
    }

    pub(crate) async fn replace_copies(&mut self, page: &CopiedPage) -> Result<(), OutboxFault> {
        const UPDATE: &str = "UPDATE handfast_outbox_taken SET requests = ? WHERE taken_ms = ?";
        Ok(self.conn.exec_drop(UPDATE, (&*page.requests, page.taken_ms)).await?)
    }

    pub(crate) async fn prune_copies(&mut self, taken_ms: i64) -> Result<(), OutboxFault> {
        let delete = format!(
            "DELETE FROM handfast_outbox_taken WHERE taken_ms < {taken_ms} \
             ORDER BY taken_ms LIMIT {PRUNED_AT_ONCE}"
        );
        Ok(self.conn.query_drop(delete).await?)
    }

    async fn one_row(&mut self, query: &str) -> Result<Row, OutboxFault> {
        let row = self.conn.query_first(query).await?;
        row.ok_or_else(|| OutboxFault::Failed("a query has returned no row".into()))
    }
}

/// The driver's own conversions panic at a value of another type.
fn column<T: FromValue>(row: &mut Row, at: usize) -> Result<T, OutboxFault> {
    let unfit = || OutboxFault::Failed("a column differs from `handfast outbox schema`".into());
    row.take_opt(at).and_then(Result::ok).ok_or_else(unfit)
}

fn list(values: impl Iterator<Item = String>) -> String {
    Vec::from_iter(values).join(",")
}
