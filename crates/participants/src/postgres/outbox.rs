//! The statements that drain an outbox table.

use std::{collections::BTreeSet, time::Instant};

use handfast_core::outbox::{ReadFloor, WriterWatch};
use tokio_postgres::{
    Error, Row,
    error::SqlState,
    types::{ToSql, Type},
};

use super::connect::{Connection, Connector, refuse_shared_sessions};
use crate::{
    Settings,
    outbox::{
        COPIES_CHECKS, CopiedPage, OutboxFault, OutboxRow, OutboxSurvey, PAGE_ROWS, PAGES_PER_READ,
        PRUNED_AT_ONCE, RowLimits, SHORT_BYTES, WantedRows, survey_query,
    },
    refusal::with_causes,
};

/// The table's statistics are wrong most of the time, so the planner must always use its index. A
/// deletion that is lost only makes the node read a row again. With `row_security` off, a policy
/// that could hide rows is an error.
const SETTINGS: &str = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off; \
    SET synchronous_commit = off; SET row_security = off; SET statement_timeout = '120s'; \
    SET default_transaction_isolation = 'read committed'";
const BYTES: &str = "octet_length(request)::bigint";
/// `infinity` and times before the year 1 must not make each read fail.
const AGE_MS: &str = "least(greatest((extract(epoch FROM clock_timestamp())::float8 \
    - extract(epoch FROM written_at)::float8) * 1000, 0), 1e15)::bigint";
/// As bytes, because a database with the encoding `SQL_ASCII` takes texts that are no UTF-8.
const REQUEST: &str = "convert_to(request, \
    CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN 'SQL_ASCII' ELSE 'UTF8' END::name)";
/// The numbers have begun again if the last row is so much older than the first.
const RENUMBERED_AFTER_MS: u64 = 1_000;

pub(crate) struct PostgresOutbox {
    connection: Connection,
    writers: WriterWatch<String>,
}

pub(crate) async fn connect(settings: &Settings) -> Result<PostgresOutbox, OutboxFault> {
    let connector = Connector::new(settings).map_err(OutboxFault::Failed)?;
    let failed = |fault: super::Fault| OutboxFault::Failed(fault.message());
    let connection = connector.connect().await.map_err(failed)?;
    refuse_shared_sessions(&connector, &connection.client).await.map_err(failed)?;
    connection.client.batch_execute(SETTINGS).await?;
    Ok(PostgresOutbox { connection, writers: WriterWatch::default() })
}

impl From<Error> for OutboxFault {
    fn from(error: Error) -> Self {
        let why = error.as_db_error().map_or_else(|| with_causes(&error), |it| it.message().into());
        match error.code() {
            Some(&SqlState::UNDEFINED_TABLE) => Self::Missing(why),
            Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Self::Denied(why),
            _ => Self::Failed(why),
        }
    }
}

impl PostgresOutbox {
    /// Returns the owner. The insertion fails on a standby, where no row could be deleted. It also
    /// fails during a restore, which adds the owner of the dump before the primary key.
    pub(crate) async fn claim(&self, cluster: &str) -> Result<String, OutboxFault> {
        const CLAIM: &str = "INSERT INTO handfast_outbox_owner (only_row, cluster) VALUES (1, $1) \
                             ON CONFLICT (only_row) DO NOTHING";
        let client = &self.connection.client;
        client.execute_typed(CLAIM, &[(&cluster, Type::TEXT)]).await?;
        let owner =
            client.query_typed_one("SELECT cluster FROM handfast_outbox_owner", &[]).await?;
        Ok(owner.try_get(0)?)
    }

    /// Returns the roles that may insert, and to which anybody may belong. Default privileges can
    /// have given them that right. The named ones are usual behind an HTTP API of the database.
    pub(crate) async fn check(&self) -> Result<Vec<String>, OutboxFault> {
        const OPEN_ROLES: &str = "SELECT name FROM (SELECT 'public' UNION SELECT rolname::text \
            FROM pg_roles WHERE rolname IN ('anon', 'web_anon', 'authenticated')) AS roles (name) \
            WHERE has_any_column_privilege(name, 'handfast_outbox', 'INSERT') ORDER BY name";
        self.delete(&[]).await?;
        let roles = self.connection.client.query_typed(OPEN_ROLES, &[]).await?;
        roles.iter().map(|role| Ok(role.try_get(0)?)).collect()
    }

    /// A writer holds its lock on the table from before it gets its number until its end.
    pub(crate) async fn settled(
        &mut self,
        floor: ReadFloor,
        _: RowLimits,
    ) -> Result<i64, OutboxFault> {
        const WRITERS: &str = "SELECT virtualtransaction, pid IS NULL FROM pg_locks \
            WHERE relation = 'handfast_outbox'::regclass AND mode = 'RowExclusiveLock' \
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
        let rows = match self.connection.client.query_typed(WRITERS, &[]).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => return Ok(0),
            rows => rows?,
        };
        let mut writers = BTreeSet::new();
        for row in rows {
            // A writer that has prepared its transaction is listed under another name.
            if row.try_get(1)? {
                return Ok(0);
            }
            writers.insert(row.try_get(0)?);
        }
        Ok(self.writers.settled(floor.highest_seen, writers))
    }

    pub(crate) async fn read(
        &self,
        floor: i64,
        wanted: WantedRows,
    ) -> Result<Vec<OutboxRow>, OutboxFault> {
        self.rows(floor, &format!("{} ORDER BY number LIMIT {PAGE_ROWS}", wanted.condition())).await
    }

    /// The oldest rows, if `page` shows that the numbers have begun again. A migration by logical
    /// replication copies the rows, and not their sequence.
    pub(crate) async fn read_if_renumbered(
        &self,
        floor: i64,
        page: &[OutboxRow],
        RowLimits { bytes_max, age_ms_max }: RowLimits,
    ) -> Result<Option<Vec<OutboxRow>>, OutboxFault> {
        let is_taken = |row: &&OutboxRow| row.bytes <= bytes_max && row.age_ms <= age_ms_max;
        let taken = || format!("AND {BYTES} <= {bytes_max} AND {AGE_MS} <= {age_ms_max}");
        let Some(first) = page.iter().find(is_taken) else { return Ok(None) };
        let began = Instant::now();
        let beyond_page = match page.len() {
            PAGE_ROWS => {
                self.rows(floor, &format!("{} ORDER BY number DESC LIMIT 1", taken())).await?
            }
            _ => Vec::new(),
        };
        let first_ms = u128::from(first.age_ms + RENUMBERED_AFTER_MS) + began.elapsed().as_millis();
        if !page
            .iter()
            .chain(&beyond_page)
            .filter(is_taken)
            .any(|row| u128::from(row.age_ms) > first_ms)
        {
            return Ok(None);
        }
        let oldest = format!("{} ORDER BY written_at, number LIMIT {PAGE_ROWS}", taken());
        self.rows(floor, &oldest).await.map(Some)
    }

    /// `rest` follows the query's first condition.
    async fn rows(&self, floor: i64, rest: &str) -> Result<Vec<OutboxRow>, OutboxFault> {
        let query = format!(
            "SELECT number, id::text, {AGE_MS}, {BYTES}, \
             CASE WHEN {BYTES} <= {SHORT_BYTES} THEN {REQUEST} END \
             FROM handfast_outbox WHERE number > $1 {rest}"
        );
        let mut rows = Vec::new();
        for row in self.connection.client.query_typed(&query, &[(&floor, Type::INT8)]).await? {
            let key = (row.try_get(0)?, row.try_get(1)?);
            rows.push(OutboxRow::new(key, row.try_get(2)?, row.try_get(3)?, row.try_get(4)?));
        }
        Ok(rows)
    }

    pub(crate) async fn requests(
        &self,
        numbers: &[i64],
        bytes_max: usize,
    ) -> Result<Vec<(i64, String, Vec<u8>)>, OutboxFault> {
        let query = format!(
            "SELECT number, id::text, {REQUEST} FROM handfast_outbox \
             WHERE number = ANY($1) AND {BYTES} <= {bytes_max}"
        );
        let rows =
            self.connection.client.query_typed(&query, &[(&numbers, Type::INT8_ARRAY)]).await?;
        rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?))).collect()
    }

    /// By number and id, because a restored table may have other rows under these numbers.
    pub(crate) async fn delete(&self, rows: &[&OutboxRow]) -> Result<(), OutboxFault> {
        const DELETE: &str = "DELETE FROM handfast_outbox \
            WHERE number = ANY($1) AND id::text = ANY($2)";
        let numbers = Vec::from_iter(rows.iter().map(|row| row.number));
        let ids = Vec::from_iter(rows.iter().map(|row| row.id.as_str()));
        let client = &self.connection.client;
        client
            .execute_typed(DELETE, &[(&numbers, Type::INT8_ARRAY), (&ids, Type::TEXT_ARRAY)])
            .await?;
        Ok(())
    }

    pub(crate) async fn survey(
        &self,
        up_to: i64,
        limits: RowLimits,
    ) -> Result<OutboxSurvey, OutboxFault> {
        let query = survey_query(BYTES, AGE_MS, up_to, limits);
        let row = self.connection.client.query_typed_one(&query, &[]).await?;
        let mut numbers = [None; 6];
        for (at, number) in numbers.iter_mut().enumerate() {
            *number = row.try_get(at + 1)?;
        }
        Ok(OutboxSurvey::new(row.try_get(0)?, numbers))
    }
}

impl PostgresOutbox {
    pub(crate) async fn last_copy(&self) -> Result<Option<(i64, i64)>, OutboxFault> {
        const LAST: &str =
            "SELECT taken_ms, loss_ms FROM handfast_outbox_taken ORDER BY taken_ms DESC LIMIT 1";
        let client = &self.connection.client;
        client.batch_execute(&COPIES_CHECKS.join("; ")).await?;
        let last = client.query_typed(LAST, &[]).await?.pop();
        last.map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).transpose()
    }

    pub(crate) async fn add_copies(&self, page: &CopiedPage) -> Result<(), OutboxFault> {
        const ADD: &str = "INSERT INTO handfast_outbox_taken (taken_ms, loss_ms, gids, requests) \
            VALUES ($1, $2, $3, $4)";
        let values: [(&(dyn ToSql + Sync), _); 4] = [
            (&page.taken_ms, Type::INT8),
            (&page.loss_ms, Type::INT8),
            (&page.gids, Type::TEXT),
            (&page.requests, Type::BYTEA),
        ];
        self.connection.client.execute_typed(ADD, &values).await?;
        Ok(())
    }

    pub(crate) async fn copies_after(
        &self,
        taken_ms: i64,
        gids: Option<&[&str]>,
    ) -> Result<Vec<CopiedPage>, OutboxFault> {
        let query = format!(
            "SELECT taken_ms, loss_ms, gids, requests FROM handfast_outbox_taken \
             WHERE taken_ms > {taken_ms} AND ($1 IS NULL OR string_to_array(gids, ',') && $1) \
             ORDER BY taken_ms LIMIT {PAGES_PER_READ}"
        );
        let rows = self.connection.client.query_typed(&query, &[(&gids, Type::TEXT_ARRAY)]).await?;
        let page = |row: &Row| {
            Ok(CopiedPage {
                taken_ms: row.try_get(0)?,
                loss_ms: row.try_get(1)?,
                gids: row.try_get(2)?,
                requests: row.try_get(3)?,
            })
        };
        rows.iter().map(page).collect()
    }

    /// An erasure is reported as done, so its commit must be durable.
    pub(crate) async fn replace_copies(&self, page: &CopiedPage) -> Result<(), OutboxFault> {
        let client = &self.connection.client;
        let update = format!(
            "UPDATE handfast_outbox_taken SET requests = $1 WHERE taken_ms = {}",
            page.taken_ms
        );
        client.batch_execute("RESET synchronous_commit").await?;
        client.execute_typed(&update, &[(&page.requests, Type::BYTEA)]).await?;
        Ok(())
    }

    pub(crate) async fn prune_copies(&self, taken_ms: i64) -> Result<(), OutboxFault> {
        let delete = format!(
            "DELETE FROM handfast_outbox_taken WHERE taken_ms = ANY(ARRAY(\
             SELECT taken_ms FROM handfast_outbox_taken WHERE taken_ms < {taken_ms} \
             ORDER BY taken_ms LIMIT {PRUNED_AT_ONCE}))"
        );
        Ok(self.connection.client.batch_execute(&delete).await?)
    }
}
