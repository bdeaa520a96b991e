//! MySQL and MariaDB.

use sqlx::{MySql, MySqlConnection, query, query_as};

use super::{failed, row, transaction};
use crate::barrier::{
    Call, Error, Row,
    sql::{MYSQL, MYSQL_READ},
};

transaction!(MySql, MySqlConnection, claim, MYSQL, MYSQL_WRITE);

async fn claim(on: &mut MySqlConnection, call: &Call, now_ms: i64) -> Result<Row, Error> {
    let claim = query(MYSQL.claim).bind(call.gid()).bind(call.branch());
    let claim = claim.bind(now_ms).bind(now_ms).execute(&mut *on).await.map_err(failed)?;
    if claim.rows_affected() == 1 {
        return Ok(Row::default());
    }
    let read = query_as(MYSQL_READ).bind(call.gid()).bind(call.branch());
    read.fetch_one(on).await.map(row).map_err(failed)
}
