//! PostgreSQL.

use sqlx::{Executor, PgConnection, Postgres, Row as _, query, query_as, raw_sql};

use super::{failed, row};
use crate::{
    barrier::{
        Call, Connection, Error, PRUNE_MAX, Row, Transaction,
        sql::POSTGRES,
        table_locks::{
            AFTER_FAILURE, CHECK, CHECK_AND_TAKE_BACK, CONFLICT, MARK, MAY_HAVE_CONFLICTED, WATCH,
            WRITE,
        },
    },
    session::table_locks::has_one_snapshot,
};

impl Connection for PgConnection {
    type Ref<'t> = &'t mut Self;
}

impl Transaction for sqlx::Transaction<'_, Postgres> {
    type Connection = PgConnection;

    fn connection(&mut self) -> &mut PgConnection {
        self
    }

    async fn claim(&mut self, call: &Call, now_ms: i64) -> Result<Row, Error> {
        claim(self, call, now_ms).await
    }

    async fn write(&mut self, call: &Call, row: &Row) -> Result<(), Error> {
        write(self, call, row).await
    }

    async fn mark(&mut self) -> Result<(), Error> {
        mark(self).await
    }

    async fn take_back(&mut self) -> Result<(), Error> {
        take_back(self).await
    }

    async fn prune(&mut self, before_ms: i64) -> Result<u64, Error> {
        let prune = query(POSTGRES.prune).bind(before_ms).bind(PRUNE_MAX as i64);
        Ok(prune.execute(&mut **self).await.map_err(failed)?.rows_affected())
    }
}

async fn claim(on: &mut PgConnection, call: &Call, now_ms: i64) -> Result<Row, Error> {
    let claim = query_as(POSTGRES.claim).bind(call.gid()).bind(call.branch()).bind(now_ms);
    claim.fetch_one(on).await.map(row).map_err(failed)
}

async fn write(on: &mut PgConnection, call: &Call, row: &Row) -> Result<(), Error> {
    let write = query(WRITE.as_str()).bind(&row.begun).bind(&row.begun_answer);
    let write = write.bind(&row.ended).bind(&row.ended_answer);
    let write = write.bind(call.gid()).bind(call.branch()).bind(call.claim_ms);
    let written = write.fetch_optional(&mut *on).await.map_err(failed)?;
    let is_watched = written.ok_or(Error::Ended)?.try_get::<bool, _>(1).map_err(failed)?;
    if is_watched {
        send(on, CHECK.as_str()).await.map_err(failed)?;
    }
    Ok(())
}

async fn mark(on: &mut PgConnection) -> Result<(), Error> {
    let rows = Executor::fetch_all(&mut *on, raw_sql(MARK.as_str())).await.map_err(failed)?;
    let level = rows.last().and_then(|row| row.try_get::<&str, _>(0).ok());
    let has_snapshot = level.is_some_and(has_one_snapshot);
    if has_snapshot {
        send(on, WATCH.as_str()).await.map_err(failed)?;
    }
    Ok(())
}

async fn take_back(on: &mut PgConnection) -> Result<(), Error> {
    let Err(error) = send(on, CHECK_AND_TAKE_BACK.as_str()).await else { return Ok(()) };
    send(on, POSTGRES.take_back).await.map_err(failed)?;
    let state = error.as_database_error().and_then(|error| error.code());
    match state.as_deref() {
        Some(CONFLICT) => Err(failed(error)),
        Some(AFTER_FAILURE) => {
            let row =
                Executor::fetch_one(on, raw_sql(MAY_HAVE_CONFLICTED)).await.map_err(failed)?;
            if row.try_get(0).map_err(failed)? { Err(Error::PossibleConflict) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}

async fn send(on: &mut PgConnection, sql: &'static str) -> Result<(), sqlx::Error> {
    Executor::execute(on, raw_sql(sql)).await.map(drop)
}
