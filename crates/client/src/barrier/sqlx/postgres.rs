//! PostgreSQL.

use sqlx::{PgConnection, Postgres, query_as};

use super::{failed, row, transaction};
use crate::barrier::{Call, Error, Row, sql::POSTGRES};

transaction!(Postgres, PgConnection, claim, POSTGRES);

async fn claim(on: &mut PgConnection, call: &Call, now_ms: i64) -> Result<Row, Error> {
    let claim = query_as(POSTGRES.claim).bind(call.gid()).bind(call.branch()).bind(now_ms);
    claim.fetch_one(on).await.map(row).map_err(failed)
}
