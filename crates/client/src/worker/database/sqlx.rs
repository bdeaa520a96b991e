//! Transaction steps over the pools of sqlx.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use sqlx::{AssertSqlSafe, Connection as _, Executor, Row as _, query, raw_sql};

use super::{
    Attempt, BarrierTable, Driver, Failure, PROBE_TABLE, RowKey, Running, Work, behind_barrier,
    result_of,
};
use crate::{barrier::sql, wire::Isolation};

#[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
fn name_of(level: Isolation) -> &'static str {
    match level {
        Isolation::ReadCommitted => "READ COMMITTED",
        Isolation::RepeatableRead => "REPEATABLE READ",
        Isolation::Serializable => "SERIALIZABLE",
    }
}

/// A macro, because the compiler knows only for a concrete driver that its futures can be sent.
macro_rules! driver {
    ($database:ty, $create_table:expr, $begin:expr, $begin_at:expr, $sql:expr) => {
        impl BarrierTable for sqlx::Pool<$database> {
            fn pool_id(&self) -> usize {
                std::ptr::from_ref(self.options()).addr()
            }

            fn install(&self) -> BoxFuture<'_, Result<(), Failure>> {
                Box::pin(async move {
                    let mut connection = self.acquire().await?;
                    let mut result = Ok(());
                    // The first creation may meet a migration, which takes no lock.
                    for sql in [PROBE_TABLE, $create_table, PROBE_TABLE] {
                        match Executor::execute(&mut *connection, raw_sql(sql)).await {
                            Ok(_) => return Ok(()),
                            Err(error) if sql != PROBE_TABLE => result = Err(error.into()),
                            Err(_) => {}
                        }
                    }
                    result
                })
            }

            fn keys_after(
                &self,
                gid: String,
                most: i64,
            ) -> BoxFuture<'_, Result<Vec<RowKey>, Failure>> {
                Box::pin(async move {
                    let mut keys = Vec::new();
                    for row in query($sql.keys_after).bind(gid).bind(most).fetch_all(self).await? {
                        // MySQL calls a text with a binary collation binary.
                        let text = |column: usize| row.try_get_unchecked::<String, _>(column);
                        keys.push(RowKey { gid: text(0)?, branch: text(1)? });
                    }
                    Ok(keys)
                })
            }

            fn remove(&self, rows: Vec<RowKey>) -> BoxFuture<'_, Result<(), Failure>> {
                Box::pin(async move {
                    let mut tx = self.begin_with($begin).await?;
                    for RowKey { gid, branch } in rows {
                        query($sql.remove).bind(gid).bind(branch).execute(&mut *tx).await?;
                    }
                    Ok(tx.commit().await?)
                })
            }
        }

        impl Driver for sqlx::Pool<$database> {
            type Connection = <$database as sqlx::Database>::Connection;

            fn run(
                self,
                attempt: Arc<Attempt>,
                work: Box<dyn Work<Self::Connection>>,
            ) -> Running<'static> {
                Box::pin(async move {
                    let mut connection = self.acquire().await?;
                    let begin = attempt.functions().isolation.map_or($begin.into(), $begin_at);
                    let begin = connection.begin_with(AssertSqlSafe::<String>(begin));
                    // A dropped `begin` could return the connection to its pool in a transaction.
                    let mut tx = attempt.cancel.defer_during(begin).await?;
                    let settled = behind_barrier(&mut tx, &attempt, work).await?;
                    attempt.cancel.defer_during(tx.commit()).await?;
                    result_of(settled)
                })
            }
        }
    };
}

#[cfg(feature = "barrier-sqlx-postgres")]
driver!(
    sqlx::Postgres,
    super::CREATE_IN_POSTGRES,
    "BEGIN",
    |level: Isolation| format!("BEGIN ISOLATION LEVEL {}", name_of(level)),
    sql::POSTGRES
);
#[cfg(feature = "barrier-sqlx-mysql")]
driver!(
    sqlx::MySql,
    crate::barrier::schema(crate::barrier::Dialect::Mysql),
    "BEGIN",
    |level: Isolation| format!("SET TRANSACTION ISOLATION LEVEL {}; BEGIN", name_of(level)),
    sql::MYSQL
);
#[cfg(feature = "barrier-sqlx-sqlite")]
driver!(
    sqlx::Sqlite,
    crate::barrier::schema(crate::barrier::Dialect::Sqlite),
    "BEGIN IMMEDIATE",
    |_: Isolation| "BEGIN IMMEDIATE".into(),
    sql::SQLITE
);
