//! Transaction steps over the pools of sqlx.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use sqlx::{
    AssertSqlSafe, Connection as _, Executor, Row as _, pool::PoolConnection, query, raw_sql,
};

use super::{
    Attempt, BLANKED_OUTPUT, BarrierTable, Driver, Failure, PROBE_TABLE, RowKey, Running, Work,
    behind_barrier, result_of,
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

/// A deadlock in MySQL ends the transaction. If the function catches it, its later statements must
/// not commit by themselves, because the retry would repeat them.
#[cfg(feature = "barrier-sqlx-mysql")]
const MYSQL_GUARD: Guard = Guard {
    set: "SET @handfast_autocommit = @@autocommit, autocommit = 0; ",
    reset: "ROLLBACK; SET autocommit = @handfast_autocommit",
};

/// A setting of the connection that lasts for one attempt.
#[derive(Clone, Copy)]
#[allow(dead_code, reason = "only MySQL has one")]
struct Guard {
    /// It is sent in front of the statement that begins the transaction.
    set: &'static str,
    reset: &'static str,
}

/// A connection that must not return to its pool while it has a [`Guard`].
struct Borrowed<DB: sqlx::Database> {
    connection: PoolConnection<DB>,
    is_guarded: bool,
}

impl<DB: sqlx::Database> Drop for Borrowed<DB> {
    fn drop(&mut self) {
        if self.is_guarded {
            self.connection.close_on_drop();
        }
    }
}

/// A macro, because the compiler knows only for a concrete driver that its futures can be sent.
macro_rules! driver {
    ($database:ty, $create_table:expr, $begin:expr, $begin_at:expr, $guard:expr, $sql:expr) => {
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
                last: RowKey,
                until_ms: i64,
                most: i64,
            ) -> BoxFuture<'_, Result<Vec<RowKey>, Failure>> {
                Box::pin(async move {
                    let select = query($sql.keys_after).bind(last.seen_ms).bind(until_ms);
                    let select = select.bind(last.seen_ms).bind(last.gid).bind(last.branch);
                    let mut keys = Vec::new();
                    for row in select.bind(most).fetch_all(self).await? {
                        let seen_ms = row.try_get::<i64, _>(0_usize)?;
                        // MySQL calls a text with a binary collation binary.
                        let text = |column: usize| row.try_get_unchecked::<String, _>(column);
                        keys.push(RowKey { seen_ms, gid: text(1)?, branch: text(2)? });
                    }
                    Ok(keys)
                })
            }

            fn blank(&self, rows: Vec<RowKey>, seen_ms: i64) -> BoxFuture<'_, Result<(), Failure>> {
                Box::pin(async move {
                    let mut tx = self.begin_with($begin).await?;
                    for RowKey { gid, branch, .. } in rows {
                        let update = query($sql.blank).bind(BLANKED_OUTPUT).bind(seen_ms);
                        update.bind(gid).bind(branch).execute(&mut *tx).await?;
                    }
                    Ok(tx.commit().await?)
                })
            }

            fn remove(&self, rows: Vec<RowKey>) -> BoxFuture<'_, Result<(), Failure>> {
                Box::pin(async move {
                    let mut tx = self.begin_with($begin).await?;
                    for RowKey { gid, branch, .. } in rows {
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
                    let guard: Option<Guard> = $guard;
                    let connection = self.acquire().await?;
                    let mut borrowed = Borrowed { connection, is_guarded: guard.is_some() };
                    let mut begin: String =
                        attempt.functions().isolation.map_or($begin.into(), $begin_at);
                    begin.insert_str(0, guard.map_or("", |guard| guard.set));
                    let transaction = async {
                        let begin = borrowed.connection.begin_with(AssertSqlSafe(begin));
                        // A dropped `begin` could leave the pooled connection in a transaction.
                        let mut tx = attempt.cancel.defer_during(begin).await?;
                        let settled = behind_barrier(&mut tx, &attempt, work).await?;
                        attempt.cancel.defer_during(tx.commit()).await?;
                        result_of(settled)
                    };
                    let result = transaction.await;
                    if let Some(Guard { reset, .. }) = guard {
                        let reset = Executor::execute(&mut *borrowed.connection, raw_sql(reset));
                        borrowed.is_guarded = attempt.cancel.defer_during(reset).await.is_err();
                    }
                    result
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
    None,
    sql::POSTGRES
);
#[cfg(feature = "barrier-sqlx-mysql")]
driver!(
    sqlx::MySql,
    crate::barrier::schema(crate::barrier::Dialect::Mysql),
    "BEGIN",
    |level: Isolation| format!("SET TRANSACTION ISOLATION LEVEL {}; BEGIN", name_of(level)),
    Some(MYSQL_GUARD),
    sql::MYSQL
);
#[cfg(feature = "barrier-sqlx-sqlite")]
driver!(
    sqlx::Sqlite,
    crate::barrier::schema(crate::barrier::Dialect::Sqlite),
    "BEGIN IMMEDIATE",
    |_: Isolation| "BEGIN IMMEDIATE".into(),
    None,
    sql::SQLITE
);
